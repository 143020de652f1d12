//! The bytes on the wire and on disk. Every release must be able to read them.

pub mod attempts;
pub mod attribution;
pub mod bookmark;
pub mod census;
pub mod codec;
pub mod epochs;
pub mod fields;
pub mod greeting;
pub mod identity;
pub mod meaning;
pub mod member;
pub mod packet;
pub mod reader;
pub mod record;
pub mod source;
pub mod survey;
#[cfg(test)]
mod tests;
pub mod topic_filter;
pub mod values;
pub mod zone;

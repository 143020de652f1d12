//! Large values: their trees, and their way over slow links. The course's values are too small for any of this.

pub(crate) mod bulk;
pub(crate) mod notice;
pub(crate) mod relief;
mod trees;

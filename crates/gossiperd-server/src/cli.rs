//! The flags of a node.

mod redis;
mod serve;
pub mod values;

pub(crate) use self::redis::RedisArgs;
pub use self::serve::{DevArgs, LogFormat, ServeArgs};

//! The flags of a node.

mod redis;
mod retention;
mod serve;
pub mod values;

pub(crate) use self::redis::RedisArgs;
pub use self::serve::{DevArgs, LogFormat, ServeArgs};

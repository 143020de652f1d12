//! Subscriptions and queries.

pub(super) mod cursor;
pub(super) mod export;
pub(super) mod feed;
pub(super) mod history;
mod holdings;
pub(super) mod scan;
pub(super) mod values;

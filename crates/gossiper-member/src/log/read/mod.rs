//! Subscriptions and queries.

pub(super) mod cursor;
mod holdings;
pub(super) mod scan;
pub(super) mod values;

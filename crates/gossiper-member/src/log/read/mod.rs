//! Subscriptions and queries.

mod attribute;
pub(super) mod cursor;
mod doubt;
mod elsewhere;
pub(super) mod export;
pub(super) mod feed;
mod frontier;
pub(super) mod history;
pub(super) mod holdings;
mod lag;
mod notices;
mod passed_losses;
pub(super) mod readers;
pub(super) mod scan;
pub(super) mod values;
mod window;

#[cfg(test)]
mod tests;

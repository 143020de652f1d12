//! The parts that only a node of a real network uses: zones, direct copies, and payloads that the host keeps on its disk.

pub(crate) mod catch_up;
mod copies;
mod crossings;
mod kept;
mod route;
pub(crate) mod zones;

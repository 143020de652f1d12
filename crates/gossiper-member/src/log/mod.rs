//! All messages that this node keeps, in the order in which they were stored.
//!
//! Every entry has an offset. Offsets increase and are never reused. The newest messages are also
//! in memory, which serves nearly all reads. Without a folder, messages are only in memory.

mod index;
mod read;
#[cfg(test)]
mod tests;
pub mod write;

pub(crate) use self::read::holdings::Removable;
pub use index::attempts::blocks::AttemptsUsage;
pub use index::budget::{MemoryUsage, OverBudget};
pub use index::damage::Damage;
pub use index::entry::{Entry, Head};
pub use index::journal::Ending;
pub use index::keys::EndReason;
pub use index::load::{Expiry, Loader};
pub use index::losses::gaps::Gap;
pub use index::messages::{Form, Found, Freed, Stored};
pub use index::room::RoomFull;
pub use index::sources::Sources;
pub use index::space::{Pinned, Quota, Usage};
pub use index::tail::{Affected, Lagged, Live, News, Tail, Taken};
pub use index::topic::Discarded;
pub use index::{Log, Next};
pub use read::cursor::{Begin, Cursor, MergeKey, Step, Yield};
pub use read::export::{Checkpoint, Export};
pub use read::feed::resumption::digest_of;
pub use read::feed::{Known, Watch};
pub use read::history::{Rank, Revision};
pub use read::readers::{PATTERN_BYTES_MAX, READERS_MAX, Reader, ReaderChange, ReaderRefusal};
pub use read::scan::Look;
pub use read::values::{Seen, Summary};

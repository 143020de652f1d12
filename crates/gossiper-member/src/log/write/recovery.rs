//! Opens a folder, and brings the log back to the state that it had.

use std::collections::BTreeSet;
use std::io;
use std::time::Instant;

use super::reorder::{Pending, ReorderBuffer};
use super::{Writer, attempts, notes, previews};
use crate::log::index::entry::is_short_lived;
use crate::log::{Loader, Log, Sources, Stored};
use crate::model::memory_limit::MemoryLimit;
use crate::model::numbers::Offset;
use crate::model::random::Random;
use crate::model::retention::Retentions;
use crate::model::time::Now;
use crate::store::{Disk, Location, Store};

impl Writer {
    /// Opens the log in a folder, or creates it.
    pub fn open(
        disk: Box<dyn Disk + Send>,
        file_bytes: u32,
        retentions: Retentions,
        seed: u64,
        now: Now,
    ) -> io::Result<Self> {
        Self::open_within(MemoryLimit::default(), disk, file_bytes, retentions, seed, now)
    }

    /// The same for a node whose memory is limited.
    pub fn open_within(
        limit: MemoryLimit,
        disk: Box<dyn Disk + Send>,
        file_bytes: u32,
        retentions: Retentions,
        seed: u64,
        now: Now,
    ) -> io::Result<Self> {
        let (mut loader, mut order, mut random) =
            (Loader::new(limit), ReorderBuffer::default(), Random(seed));
        let (mut blocks, mut transient) = (Vec::new(), BTreeSet::new());
        let load = &mut |location: Location, kind, head: &[u8]| match kind {
            attempts::BLOCK => blocks.push(location),
            _ => {
                transient.extend(is_short_lived(kind, head).then_some(location.file));
                loader.add(location, kind, head);
            }
        };
        let mut store = Store::open(disk, random.bits(), file_bytes, load)?;
        store.purge(is_short_lived, transient, now.at);
        let (expiry, sources) = (notes::expiry(&store)?, Sources::load(Some(&store), now));
        loader.attempts = attempts::load(&mut store, blocks, sources.log_time())?;
        let committed = previews::Committed::load(&store)?;
        let previews = loader.keep_previews(&committed.offsets);
        let (log, hidden) =
            Log::open(store.reader(), loader, expiry, sources, |id| order.restore(id));
        let mut writer = Self::new(log, Some(store), order, retentions);
        writer.is_restoring = true;
        writer.load_notes(&mut random)?;
        writer.load_previews(previews, committed);
        writer.log.restore_previous_values();
        writer.expire();
        writer.load_hidden(hidden, now.at)?;
        writer.log.number();
        writer.load_coverage();
        writer.note_gaps();
        writer.end_notices();
        writer.unsettled = writer.log.lock().losses.noticed();
        writer.settle_losses();
        writer.set_quota();
        writer.is_restoring = false;
        Ok(writer)
    }

    /// Sentences about the damage that the start has found.
    pub fn damage(&self) -> &[String] {
        self.store.as_ref().map_or(&[], Store::damage)
    }

    fn load_hidden(&mut self, offsets: Vec<Offset>, since: Instant) -> io::Result<()> {
        let mut hidden = Vec::new();
        for offset in offsets {
            let stored = match self.log.stored(offset) {
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    // Later messages wait for its copy.
                    self.repairs.await_copy(offset);
                    if let Some(id) = self.log.id(offset) {
                        self.order.lose(id);
                    }
                    continue;
                }
                stored => stored?,
            };
            let Some(Stored { id, record }) = stored else { continue };
            if let Some(attempt) = record.meaning().and_then(|it| it.attempt(record.topic())) {
                let now = self.log.sources().log_time();
                self.log.claim(attempt, id, now);
            }
            // No tail exists yet, so none will get a short-lived message from before the start.
            self.log.on_hidden(id, &record);
            hidden.push(Pending::new(id, offset, &record, since));
        }
        // After a crash, some may have nothing left to wait for. They become visible in their order.
        hidden.sort_unstable_by_key(|pending| pending.id);
        for pending in hidden {
            if self.order.arrive(&pending) {
                self.show(pending);
            }
            self.show_ready();
        }
        // They are on disk already.
        self.order.take_unstored();
        Ok(())
    }
}

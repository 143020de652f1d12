//! Keeps the [`State`] on disk.
//!
//! The file is one JSON object, which each change replaces. For a large folder, that would cost megabytes, so there
//! a change appends a line with its [`Edit`]. Releases up to 0.5.0 refuse a file with such lines, which is why an
//! agent that stops folds them in.

use std::io;

use super::START_OVER;
use super::state::{Edit, State};
use crate::client::sync::disk::Disk;
use crate::client::sync::tree::PRIVATE;

const STATE: &str = "state";
/// Up to this many records, the file never has edits. It then has about 130 kB.
const WHOLE_MAX: usize = 500;

#[derive(Default)]
pub(super) struct Store {
    /// How many more bytes of edits the file may get. They never outgrow the object, and never follow a torn line.
    room: usize,
    has_edits: bool,
}

impl Store {
    pub(super) fn load(disk: &dyn Disk) -> io::Result<(Self, State)> {
        let Some(text) = disk.read_private(STATE)? else { return Ok(Default::default()) };
        let damaged = |error: serde_json::Error| {
            io::Error::other(format!("{PRIVATE}/{STATE} is damaged: {error}. {START_OVER}"))
        };
        let mut objects = serde_json::Deserializer::from_slice(&text).into_iter::<State>();
        let mut state =
            objects.next().unwrap_or_else(|| serde_json::from_slice(&text)).map_err(damaged)?;
        let (object, edits) = text.split_at(objects.byte_offset());
        let mut room = object.len().saturating_sub(edits.len());
        let mut lines =
            edits.split(|&byte| byte == b'\n').filter(|it| !it.trim_ascii().is_empty()).peekable();
        while let Some(line) = lines.next() {
            match serde_json::from_slice(line) {
                Ok(edit) => state.apply(edit),
                // A crash has interrupted this edit, so nothing has relied on it.
                Err(_) if lines.peek().is_none() => room = 0,
                Err(error) => return Err(damaged(error)),
            }
        }
        Ok((Self { room, has_edits: !edits.is_empty() }, state))
    }

    /// After an error, the state is as it was.
    pub(super) fn save(
        &mut self,
        disk: &dyn Disk,
        state: &mut State,
        edit: Edit,
    ) -> io::Result<()> {
        if state.records.len() > WHOLE_MAX {
            let mut line = vec![b'\n'];
            serde_json::to_writer(&mut line, &edit)?;
            if let Some(room) = self.room.checked_sub(line.len()) {
                *self = Self { room: 0, has_edits: true };
                disk.append_private(STATE, &line)?;
                self.room = room;
                state.apply(edit);
                return Ok(());
            }
        }
        let mut next = state.clone();
        next.apply(edit);
        self.replace(disk, &next).map(|()| *state = next)
    }

    pub(super) fn compact(&mut self, disk: &dyn Disk, state: &State) -> io::Result<()> {
        if self.has_edits { self.replace(disk, state) } else { Ok(()) }
    }

    fn replace(&mut self, disk: &dyn Disk, state: &State) -> io::Result<()> {
        let text = serde_json::to_vec(state)?;
        self.room = 0;
        disk.write_private(STATE, &text)?;
        *self = Self { room: text.len(), has_edits: false };
        Ok(())
    }
}

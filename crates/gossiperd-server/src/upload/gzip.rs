//! Decompresses a body, with limits on its size and on the work that yields no bytes.

use std::io::{self, ErrorKind, Write};

use flate2::write::GzDecoder;
use gossiperd_api::changes::BATCH_LINES_MAX;

use crate::refusal::{Refusal, bad, too_large};

/// Each member needs a new decoder, which takes as long as a few kB of data. This allows a member for each line of a batch.
const MEMBERS_MAX: usize = BATCH_LINES_MAX;
/// How far the compressed bytes may be ahead of their result. Each member has a header, and one header can have three fields of
/// 64 KiB. More than this can only be padding, such as empty blocks, which take long to decode.
const OVERHEAD_MAX: usize = 512 << 10;

/// Decodes gzip files that may be concatenated, each of which is a *member* (RFC 1952, section 2.2).
pub(super) struct Decoder {
    member: GzDecoder<Capped>,
    members: usize,
    /// How many compressed bytes it has taken.
    taken: usize,
}

impl Decoder {
    /// The result may have up to `max` bytes.
    pub(super) fn new(max: usize) -> Self {
        let member = GzDecoder::new(Capped { bytes: Vec::with_capacity(max), max });
        Self { member, members: 1, taken: 0 }
    }

    pub(super) fn write(mut self, mut chunk: &[u8]) -> Result<Self, Refusal> {
        while !chunk.is_empty() {
            let taken = self.member.write(chunk).map_err(invalid)?;
            // A member that has ended takes no more bytes.
            if taken == 0 {
                if self.members == MEMBERS_MAX {
                    return Err(too_large(format!(
                        "the body has more than {MEMBERS_MAX} gzip members: compress it as a whole"
                    )));
                }
                self.member = GzDecoder::new(self.member.finish().map_err(invalid)?);
                self.members += 1;
            }
            (chunk, self.taken) = (&chunk[taken..], self.taken + taken);
            let result = self.member.get_ref().bytes.len();
            // Data that doesn't compress grows a little.
            if self.taken > result + result / 64 + OVERHEAD_MAX {
                return Err(too_large("the gzip body is mostly padding: compress it as a whole"));
            }
        }
        Ok(self)
    }

    pub(super) fn finish(self) -> Result<Vec<u8>, Refusal> {
        Ok(self.member.finish().map_err(invalid)?.bytes)
    }
}

fn invalid(error: io::Error) -> Refusal {
    match error.kind() {
        ErrorKind::FileTooLarge => too_large(error),
        _ => bad(format!("the body isn't complete and valid gzip: {error}")),
    }
}

/// Refuses to grow beyond `max`, because gzip can expand a thousand times.
struct Capped {
    bytes: Vec<u8>,
    max: usize,
}

impl Write for Capped {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let max = self.max;
        if self.bytes.len() + bytes.len() > max {
            let reason =
                format!("decompressed, the payload has more than {max} bytes, which is the most");
            return Err(io::Error::new(ErrorKind::FileTooLarge, reason));
        }
        self.bytes.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

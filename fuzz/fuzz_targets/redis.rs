//! Parses a client's commands in the Redis protocol. They must mean the same however the network divides them.
//!
//! The first byte says whether the client has shown a token, and how large the pieces are.

#![no_main]

use libfuzzer_sys::fuzz_target;

// The server doesn't export its parser, so this target compiles the parser's files.
#[path = "../../crates/gossiperd-server/src/redis"]
mod redis {
    #[allow(dead_code, reason = "a connection needs more of the parser than this target")]
    mod parse;
    #[allow(dead_code, reason = "the parser needs only the encoding of arrays")]
    mod reply;

    use parse::{Parsed, Parser};

    /// The words of each command, and then the error that has ended the connection.
    pub fn read<'a>(pieces: impl Iterator<Item = &'a [u8]>, is_stranger: bool) -> Vec<String> {
        let (mut parser, mut results) = (Parser::default(), Vec::new());
        for piece in pieces {
            parser.buffer.extend_from_slice(piece);
            while let Some(parsed) = parser.next(is_stranger).transpose() {
                match parsed {
                    Ok(Parsed::Command(command)) => results.push(format!("{:?}", command.words())),
                    Ok(Parsed::Discarded) => results.push("discarded".into()),
                    Err(invalid) => {
                        results.push(format!("{invalid:?}"));
                        return results;
                    }
                }
            }
            assert!(parser.wanted() > parser.buffer.len(), "the connection would read nothing");
        }
        results
    }
}

fuzz_target!(|input: &[u8]| {
    let Some((&choice, bytes)) = input.split_first() else { return };
    let (is_stranger, piece_bytes) = (choice & 1 == 1, usize::from(choice >> 1) + 1);
    assert_eq!(
        redis::read(bytes.chunks(piece_bytes), is_stranger),
        redis::read([bytes].into_iter(), is_stranger)
    );
});

//! Parses a file for `gossiperd import`. An accepted file must give the same keys after another export.

#![no_main]

use gossiper_net::Export;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|file: &[u8]| {
    if let Ok(export) = Export::parse(file) {
        assert_eq!(Export::parse(export.to_string().as_bytes()), Ok(export));
    }
});

//! Parses a `.play` file. An accepted recording must open again after it is saved.

#![no_main]

use gossiper_lab::recording::Recording;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|file: &[u8]| {
    if let Ok(recording) = Recording::parse(&String::from_utf8_lossy(file)) {
        let saved = Recording::parse(&recording.to_text()).expect("a saved recording opens");
        assert_eq!(saved.head.nodes, recording.head.nodes);
        assert_eq!(saved.entries.len(), recording.entries.len());
    }
});

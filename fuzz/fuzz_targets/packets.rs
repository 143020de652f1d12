//! Decodes a peer's stream of packets. A packet that is accepted must survive being forwarded.

#![no_main]

use bytes::Bytes;
use gossiper_member::format::codec::{Decoder, Encoder};
use gossiper_member::format::greeting::Greeting;
use gossiper_member::format::packet::Packet;
use libfuzzer_sys::fuzz_target;

/// Each packet begins with its length in this many bytes.
const LENGTH_BYTES: usize = 3;

fuzz_target!(|stream: &[u8]| {
    let (mut decoder, mut rest) = (Decoder::default(), stream);
    while let Some((&[low, middle, high], after)) = rest.split_first_chunk::<LENGTH_BYTES>() {
        // A wrong length would only make the node wait, so the last packet ends with the input.
        let len = (u32::from_le_bytes([low, middle, high, 0]) as usize).min(after.len());
        let bytes = Bytes::copy_from_slice(&after[..len]);
        rest = &after[len..];
        _ = Greeting::from_packet(bytes.clone());
        match decoder.decode(bytes) {
            Ok(Some(packet)) => check(packet),
            Ok(None) => {}
            Err(_) => return,
        }
    }
});

fn check(packet: Packet) {
    if let Packet::Frame { records, .. } = &packet {
        for record in records.iter().flatten() {
            _ = (record.topic(), record.payload(), record.previous(), record.lifetime());
            _ = (record.meaning(), record.bare());
        }
    }
    let (mut encoder, mut out) = (Encoder::default(), Vec::new());
    assert!(encoder.encode(&packet, &mut out));
    let forwarded = Bytes::from(encoder.take(&mut out).concat()).slice(LENGTH_BYTES..);
    assert_eq!(Decoder::default().decode(forwarded), Ok(Some(packet)));
}

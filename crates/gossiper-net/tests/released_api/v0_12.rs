//! The items that version 0.12 has added.

use gossiper_net::*;

#[test]
fn direct_copies() {
    types! {
        struct Arrival: Clone { is_copy: bool, .. }
    }
}

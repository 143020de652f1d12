//! Calls functions of the page's worker. The calls go through a file, which needs no `unsafe`.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::sync::LazyLock;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Calls a function, as in `call(("kill", id))`. The program is suspended until the answer is there.
///
/// # Panics
///
/// If the worker comes from another build, and doesn't know the call.
pub fn call<T: DeserializeOwned>(request: impl Serialize) -> T {
    static DEVICE: LazyLock<File> =
        LazyLock::new(|| File::open("/dev/worker").expect("the program runs in the page"));
    let exchange = |mut device: &File| -> io::Result<T> {
        device.write_all(&serde_json::to_vec(&request)?)?;
        device.sync_all()?;
        let mut answer = Vec::new();
        device.read_to_end(&mut answer)?;
        Ok(serde_json::from_slice(&answer)?)
    };
    exchange(&DEVICE).expect("the worker knows the call")
}

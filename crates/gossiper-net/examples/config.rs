//! Feature flags that several processes share. Each process keeps them on disk for its next start.
//!
//! ```sh
//! cargo run -p gossiper-net --example config -- a 127.0.0.1:7001
//! cargo run -p gossiper-net --example config -- b 127.0.0.1:7002 a@127.0.0.1:7001
//! ```
//!
//! Type `dark_mode=on` in one terminal, and `dark_mode` in the other. Stop one, change something, and
//! start it again. A real cluster has a secret of its own: see `Secret::from_file`.
#![allow(clippy::print_stdout, reason = "it answers in a terminal")]

use gossiper_net::{Address, Gossiper};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, name, listen, join @ ..] = &args[..] else { Err("NAME IP:PORT [NAME@IP:PORT]")? };
    let join = join.iter().map(|text| text.parse()).collect::<Result<Vec<Address>, _>>()?;
    let node = Gossiper::builder().name(name).store(format!("flags-{name}"));
    let node = node.start("5e".repeat(32).parse()?, listen.parse()?, join).await?;
    let flags = node.topic("flags");
    node.catch_up().await?;
    for line in std::io::stdin().lines().map_while(Result::ok) {
        match line.split_once('=') {
            Some((flag, value)) => _ = flags.set(flag, value.to_owned()).await?,
            None => println!("{line}: {:?}", flags.get(&line)?),
        }
    }
    node.shutdown().await;
    Ok(())
}

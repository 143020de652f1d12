//! Measures iroh without any protocol. It has gossiper's transport settings.

use bytes::Bytes;
use iroh::endpoint::Connection;
use iroh::{Endpoint, EndpointAddr};
use tokio::task::JoinSet;

use crate::Result;
use crate::life::{host, secret};
use crate::meter::stopwatch;

const ALPN: &[u8] = b"bench";
const BYTES: usize = 10_000;

/// How many messages each stream carries.
const COUNT: usize = 6_000;

pub(crate) async fn endpoints(count: u16) -> Result<Vec<Endpoint>> {
    let mut endpoints = Vec::new();
    for host in (0..count).map(host) {
        let endpoint = gossiper_net::endpoint(secret().key_for(&host), host.parse()?).await?;
        endpoint.set_alpns(vec![ALPN.to_vec()]);
        endpoints.push(endpoint);
    }
    Ok(endpoints)
}

/// Returns both ends of a new connection.
pub(crate) async fn connect(from: &Endpoint, to: &Endpoint) -> Result<(Connection, Connection)> {
    let address = EndpointAddr::new(to.id()).with_ip_addr(to.bound_sockets()[0]);
    let accept = async { to.accept().await.expect("it is open").await };
    let (dialed, accepted) = tokio::join!(from.connect(address, ALPN), accept);
    let accepted = accepted?;
    accepted.set_receive_window((4_u32 << 20).into());
    Ok((dialed?, accepted))
}

fn print(what: &str, count: usize, (seconds, cpu): (f64, f64)) {
    let (rate, cpu_us) = (count as f64 / seconds, cpu * 1e6 / count as f64);
    println!("{what}: {rate:.0} x {BYTES} B per second, {cpu_us:.0} us of CPU each");
}

/// The connections of a full mesh, with nothing on them.
pub(crate) async fn mesh(count: u16) -> Result {
    let (time, endpoints, mut tasks) = (stopwatch(), endpoints(count).await?, JoinSet::new());
    for number in 0..endpoints.len() {
        let (dialer, others) = (endpoints[number].clone(), endpoints[number + 1..].to_vec());
        tasks.spawn(async move {
            let mut connections = Vec::new();
            for other in others {
                connections.push(connect(&dialer, &other).await.expect("it connects"));
            }
            connections
        });
    }
    let (_connections, (seconds, cpu)) = (tasks.join_all().await, time());
    println!(
        "{count} bare iroh endpoints connect to each other: {seconds:.1} s, {cpu:.1} s of CPU"
    );
    std::process::exit(0)
}

/// 16 streams that are always full. The receivers first drop what they get, and then keep it in memory.
pub(crate) async fn full_streams() -> Result {
    let endpoints = endpoints(16).await?;
    for (what, keeps) in [("bare iroh streams", false), ("the same, kept in memory", true)] {
        let (time, mut tasks) = (stopwatch(), JoinSet::<Result<Vec<_>>>::new());
        for (from, to) in endpoints.iter().zip(endpoints.iter().cycle().skip(1)) {
            let (dialed, accepted) = connect(from, to).await?;
            tasks.spawn(async move {
                let mut chunks = vec![Bytes::from_static(&[7; BYTES]); COUNT];
                dialed.open_uni().await?.write_all_chunks(&mut chunks).await?;
                dialed.closed().await;
                Ok(Vec::new())
            });
            tasks.spawn(async move {
                let (mut stream, mut buffer) = (accepted.accept_uni().await?, vec![0; 64 << 10]);
                let mut kept = Vec::new();
                while let Some(len) = stream.read(&mut buffer).await? {
                    kept.extend(keeps.then(|| buffer[..len].to_vec()));
                }
                accepted.close(0_u8.into(), b"");
                Ok(kept)
            });
        }
        let _kept = tasks.join_all().await.into_iter().collect::<Result<Vec<_>>>()?;
        print(what, COUNT * endpoints.len(), time());
    }
    std::process::exit(0)
}

/// A stream with two messages in flight. One would leave a narrow link idle, and three would delay
/// new messages too much.
pub(crate) async fn paced_stream() -> Result {
    let endpoints = endpoints(2).await?;
    let ((dialed, accepted), time) = (connect(&endpoints[0], &endpoints[1]).await?, stopwatch());
    let (mut messages, mut answers) = (dialed.open_uni().await?, accepted.open_uni().await?);
    answers.write_all(&[0; 2]).await?;
    let mut answered = dialed.accept_uni().await?;
    let sending = tokio::spawn(async move {
        while answered.read_exact(&mut [0]).await.is_ok() {
            messages.write_chunk(Bytes::from_static(&[7; BYTES])).await.expect("it is connected");
        }
    });
    let receiving = tokio::spawn(async move {
        let (mut stream, mut buffer) = (accepted.accept_uni().await?, vec![0; BYTES]);
        for _ in 0..COUNT {
            stream.read_exact(&mut buffer).await?;
            answers.write_all(&[0]).await?;
        }
        sending.abort();
        Result::Ok(stream)
    });
    let _stream = receiving.await??;
    print("a bare iroh stream with two in flight", COUNT, time());
    std::process::exit(0)
}

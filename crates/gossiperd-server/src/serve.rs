//! Starts nodes with their HTTP APIs and backplanes.

mod budget;
mod watchdog;

use std::fs;
use std::io::{self, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::sync::Arc;

use futures_util::future::LocalBoxFuture;
use gossiper_net::{Address, Admission, Builder, Gossiper, Secret, Zone};
use gossiperd_process::output::print;
use gossiperd_process::signals::Stop;
use iroh::Endpoint;
use iroh::protocol::Router;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;
use tokio::time::timeout;

pub use self::budget::{blocking_threads_max, fit_allocator};
use self::watchdog::Watchdog;
use crate::cli::{DevArgs, LogFormat, RedisArgs, ServeArgs};
use crate::connections::{GRACE, Server, Settings};
use crate::guard::Guard;
use crate::lifecycle::{self, Lifecycle};
use crate::reload::Reloader;
use crate::tls::Tls;
use crate::{Failure, api, redis, secret, system};

/// The size that iroh requests for the buffers of its sockets.
const UDP_BUFFER: u64 = 7 << 20;

/// `gossiperd serve`.
///
/// The body of an `async fn` is compiled in the crate that polls it. A box that is made here, and not inlined, keeps the
/// server's code in this crate.
#[inline(never)]
pub fn serve(args: ServeArgs) -> LocalBoxFuture<'static, Result<(), Failure>> {
    Box::pin(run_node(args))
}

/// `gossiperd dev`. The future is boxed for the same reason as in [`serve`].
#[inline(never)]
pub fn dev(args: DevArgs) -> LocalBoxFuture<'static, Result<(), Failure>> {
    Box::pin(run_cluster(args))
}

async fn run_node(args: ServeArgs) -> Result<(), Failure> {
    system::log_to_stderr("info", args.log_format);
    system::prepare_for_limits()?;
    let (stop, hangups) = (Stop::listen()?, signal(SignalKind::hangup())?);
    let guard = Guard::new(args.http, args.token_file.as_deref())?;
    let secrets = secret::read(&args.secret_file)?;
    let tls = Option::zip(args.tls_cert.as_deref(), args.tls_key.as_deref());
    let tls = tls.map(|(chain, key)| Tls::new(chain, key)).transpose()?.map(Arc::new);
    let settings = Settings {
        tls: tls.clone(),
        memory: args.http_memory,
        idle_timeout: args.http_idle_timeout,
        ..Settings::plain(args.pages.allow_origin.clone())
    };
    let http = listen(args.http, settings)?;
    if !args.data.as_deref().is_some_and(lifecycle::has_left) {
        let mut redis = listen_for_redis(&args.backplane, 0, &http, &guard)?;
        let (gossiper, router) =
            stop.or_exit(join(&args, secrets.clone(), &http, redis.as_mut())).await?;
        let lifecycle =
            Lifecycle::start(gossiper.clone(), args.data.clone(), !args.join.is_empty());
        let reloader = Reloader {
            gossiper: gossiper.clone(),
            secret_file: args.secret_file,
            secrets,
            tls,
            guard: guard.clone(),
            token_file: args.token_file,
            lifecycle: lifecycle.clone(),
        };
        reloader.spawn(hangups);
        let watchdog = Watchdog::new(&gossiper, &router, &lifecycle, &stop);
        let served = api::serve(&http, gossiper, guard, lifecycle.clone(), stop.signal());
        let outcome = watchdog.watch(served).await;
        if !lifecycle.left.initialized() {
            return close(outcome, http, redis, router).await;
        }
        stop_redis(redis).await;
        router.shutdown().await?;
    }
    http.route(lifecycle::idle(args.data.as_deref()));
    stop.signal().await;
    http.stop().await;
    Ok(())
}

/// Closes the ports of a node that has stopped or failed.
async fn close(
    outcome: Result<(), Failure>,
    http: Server,
    redis: Option<redis::Server>,
    router: Router,
) -> Result<(), Failure> {
    if outcome.is_err() {
        // Without a signal, no timer ends a process whose disk hangs.
        _ = tokio::join!(http.stop(), stop_redis(redis), timeout(GRACE, router.shutdown()));
        return outcome;
    }
    tokio::join!(http.stop(), stop_redis(redis));
    Ok(router.shutdown().await?)
}

/// Starts the node of `gossiperd serve`, and lets it join the others.
async fn join(
    args: &ServeArgs,
    secrets: Vec<Secret>,
    http: &Server,
    redis: Option<&mut redis::Server>,
) -> Result<(Gossiper, Router), Failure> {
    let endpoint = gossiper_net::endpoint(secrets[0].key_for(&args.name), args.listen).await;
    let endpoint = endpoint.map_err(|error| format!("{error}; choose another --listen"))?;
    let bound: Vec<_> = endpoint.bound_sockets().iter().map(ToString::to_string).collect();
    let builder = Gossiper::builder()
        .name(&args.name)
        .admit(Admission::secrets(secrets))
        .advertise(args.advertise.iter().map(|host| host.trim().to_owned()));
    let builder = in_zone(args.retention.apply(builder)?, args.zone.as_ref());
    let (builder, log_memory) =
        budget::apply(builder, args.memory_budget, !args.no_memory_eviction, 1);
    let builder = if args.merge_clusters { builder.merge_clusters() } else { builder };
    // Direct copies would hide a broken tree from the daemon's tests.
    let tests_tree = std::env::var_os("GOSSIPER_TEST_WITHOUT_COPIES").is_some();
    let builder = if tests_tree { builder.without_copies() } else { builder };
    let seeds = Vec::from_iter(args.join.iter().flat_map(|seeds| seeds.0.clone()));
    let started = start(builder, args.data.clone(), endpoint, &seeds, http).await;
    let (gossiper, router) =
        started.map_err(|error| match args.data.as_deref().and_then(system::read_only_hint) {
            Some(hint) => format!("{error}; {hint}").into(),
            None => error,
        })?;
    seeds.iter().for_each(|address| note_mix_up(args, &address.to_string()));
    log_memory();
    note_small_buffers();
    let (name, bound, http) = (&args.name, bound.join(" and "), http.url());
    let mut line = format!("{name} listens for nodes on {bound} and serves {http}");
    if let Some(redis) = redis {
        redis.serve(gossiper.clone());
        line = format!("{line} and {}", redis.url());
    }
    match args.log_format {
        LogFormat::Text => print(line)?,
        // Container runtimes merge stdout into the log.
        LogFormat::Json => tracing::info!("{line}"),
    }
    Ok((gossiper, router))
}

fn in_zone(builder: Builder, zone: Option<&Zone>) -> Builder {
    match zone {
        Some(zone) => builder.zone(zone.as_str()),
        None => builder,
    }
}

/// Explains a `--join` that has this node's address or its name, but not both.
fn note_mix_up(args: &ServeArgs, address: &str) {
    let (name, host) = address.split_once('@').unwrap_or(("", address));
    let Ok(to) = host.parse::<SocketAddr>() else { return };
    // Only the machine's own addresses can be bound.
    let is_local = args.listen.ip().is_unspecified() && UdpSocket::bind((to.ip(), 0)).is_ok();
    let is_own = to == args.listen || (is_local && to.port() == args.listen.port());
    if is_own && name.is_empty() {
        // All nodes may have the same list.
        tracing::info!("--join {address} is this node itself");
    } else if is_own && name != args.name {
        tracing::warn!("--join {address} is this node itself: give the address of {name}");
    } else if !is_own && name == args.name && args.advertise.is_empty() {
        tracing::warn!("--join {address} has this node's name: each node needs its own --name");
    }
}

/// Linux silently gives a socket a smaller buffer than it requests.
fn note_small_buffers() {
    let limit = fs::read_to_string("/proc/sys/net/core/rmem_max").unwrap_or_default();
    if limit.trim().parse().is_ok_and(|limit: u64| limit < UDP_BUFFER) {
        tracing::info!("fast links need larger buffers: sysctl -w net.core.rmem_max={UDP_BUFFER}");
    }
}

/// `dev` has no flag for tokens, so it can't take the advice with which the [`Guard`] refuses an address.
fn require_loopback(args: &DevArgs) -> Result<(), Failure> {
    let (http, redis) = (args.http, args.backplane.redis);
    let Some(open) = [http].into_iter().chain(redis).find(|it| !it.ip().is_loopback()) else {
        return Ok(());
    };
    let redis = redis.map(|address| format!(" --redis {address}")).unwrap_or_default();
    Err(format!(
        "other machines can reach {open}, and dev has no tokens.\n\
         Listen on 127.0.0.1; a container then needs `docker run --network host`.\n\
         Or run one node in a writable folder, and give clients the token in api.token:\n\n  \
         gossiperd secret cluster.key\n  \
         gossiperd secret api.token\n  \
         gossiperd serve --in-memory --secret-file cluster.key \\\n    \
         --token-file api.token --http {http}{redis}"
    )
    .into())
}

async fn run_cluster(args: DevArgs) -> Result<(), Failure> {
    require_loopback(&args)?;
    system::log_to_stderr("warn", LogFormat::Text);
    system::prepare_for_limits()?;
    let secret = match &args.data {
        Some(folder) => {
            // A cluster that keeps its messages must also keep its secret.
            fs::create_dir_all(folder)?;
            secret::read_or_create(&folder.join("cluster.key"))?
        }
        None => Secret::generate(),
    };
    let stop = Stop::listen()?;
    let Started { urls, redis_urls, mut nodes } =
        stop.or_exit(start_all(&args, &secret, &stop)).await?;
    let last = urls.last().expect("there is at least one node");
    // Scripts take the addresses from the first line of stdout.
    _ = writeln!(io::stderr(), "See the cluster in your browser: {}/\n", urls[0]);
    let backplane = match &redis_urls[..] {
        [] => String::new(),
        urls => format!("\nRedis clients connect to: {}", urls.join(" ")),
    };
    print(format!(
        "{} nodes are running: {}{backplane}\n\nTry these in other terminals:\n\n  \
         curl -N {last}/v1/topics/greetings/events\n  \
         curl -d hello '{}/v1/topics/greetings/messages?reach={}'\n  \
         curl {}/v1/members\n\nCtrl+C ends the cluster.",
        args.nodes,
        urls.join(" "),
        urls[0],
        args.nodes,
        urls[0],
    ))?;
    while let Some(ended) = nodes.join_next().await {
        ended??;
    }
    Ok(())
}

/// The nodes of `gossiperd dev`.
struct Started {
    urls: Vec<String>,
    redis_urls: Vec<String>,
    /// These end after a signal. The first one that fails ends the cluster.
    nodes: JoinSet<Result<(), Failure>>,
}

async fn start_all(args: &DevArgs, secret: &Secret, stop: &Stop) -> Result<Started, Failure> {
    let mut first: Option<Address> = None;
    let (mut urls, mut nodes, mut started) = (Vec::new(), JoinSet::new(), Vec::new());
    let mut redis_urls = Vec::new();
    for number in 0..args.nodes {
        let name = format!("n{}", number + 1);
        let port = args.http.port().checked_add(number).ok_or("the ports go beyond 65535")?;
        let address = SocketAddr::new(args.http.ip(), port);
        let guard = Guard::new(address, None)?;
        let http = listen(address, Settings::plain(args.pages.allow_origin.clone()))?;
        urls.push(http.url());
        let mut redis = listen_for_redis(&args.backplane, number, &http, &guard)?;
        let local = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
        let endpoint = gossiper_net::endpoint(secret.key_for(&name), local).await?;
        let bound = endpoint.bound_sockets().first().copied().ok_or("no port for the node")?;
        let builder = Gossiper::builder()
            .name(&name)
            .admit(Admission::secret(secret.clone()))
            .advertise([bound.to_string()]);
        let builder = in_zone(builder, args.zone.iter().cycle().nth(number.into()));
        let (builder, log_memory) = budget::apply(builder, None, true, args.nodes);
        let data = args.data.as_ref().map(|folder| folder.join(&name));
        let (gossiper, router) = start(builder, data.clone(), endpoint, &[], &http).await?;
        log_memory();
        // Views would take a node that names no cluster for one that has lost its data, and keep the last run's values.
        gossiper.settle_cluster();
        let lifecycle = Lifecycle::start(gossiper.clone(), data, number > 0);
        if let Some(redis) = &mut redis {
            redis.serve(gossiper.clone());
            redis_urls.push(redis.url());
        }
        started.push(gossiper.clone());
        first = first.or(format!("{name}@{bound}").parse().ok());
        let (watchdog, stop) = (Watchdog::new(&gossiper, &router, &lifecycle, stop), stop.signal());
        nodes.spawn(async move {
            let outcome = watchdog.watch(api::serve(&http, gossiper, guard, lifecycle, stop)).await;
            close(outcome, http, redis, router).await
        });
    }
    // Any earlier, the handshakes would slow down the start of the remaining nodes.
    for gossiper in started {
        gossiper.join(first.clone())?;
    }
    Ok(Started { urls, redis_urls, nodes })
}

/// Starts a node, and lets others connect to it. Meanwhile, its API says how far it is.
async fn start(
    builder: Builder,
    data: Option<PathBuf>,
    endpoint: Endpoint,
    seeds: &[Address],
    http: &Server,
) -> Result<(Gossiper, Router), Failure> {
    let spawn = async {
        let builder = match data {
            Some(folder) => {
                http.starting().upgrade(folder.clone()).await?;
                builder.store(folder)
            }
            None => builder.in_memory(),
        };
        let gossiper =
            builder.payload_max(gossiperd_api::PAYLOAD_MAX).spawn(endpoint.clone()).await?;
        // Until an empty node has its seeds, it would tell those that connect that it has founded a cluster.
        gossiper.join(seeds.iter().cloned())?;
        Ok::<_, Failure>(gossiper)
    };
    let gossiper = match spawn.await {
        Ok(gossiper) => gossiper,
        Err(error) => {
            endpoint.close().await;
            return Err(error);
        }
    };
    let router = gossiper.router(endpoint).spawn();
    Ok((gossiper, router))
}

fn listen(address: SocketAddr, settings: Settings) -> Result<Server, Failure> {
    Server::start(address, settings).map_err(|error| {
        format!("can't listen on {address}: {error}; choose another --http").into()
    })
}

/// Opens the backplane of the node with this number, if there is to be one.
fn listen_for_redis(
    args: &RedisArgs,
    number: u16,
    http: &Server,
    guard: &Guard,
) -> Result<Option<redis::Server>, Failure> {
    let Some(mut address) = args.redis else { return Ok(None) };
    if address.port() != 0 {
        address.set_port(address.port().checked_add(number).ok_or("the ports go beyond 65535")?);
    }
    guard.allow_listening(address, "--redis")?;
    let server = redis::Server::start(address, args, http, guard.clone());
    let explain = |error| format!("can't listen on {address}: {error}; choose another --redis");
    Ok(Some(server.map_err(explain)?))
}

async fn stop_redis(server: Option<redis::Server>) {
    if let Some(server) = server {
        server.stop().await;
    }
}

//! Clients of the Redis protocol, and a Redis server to compare with.

use bytes::Bytes;
use redis::aio::MultiplexedConnection;
use redis::io::tcp::TcpSettings;
use redis::{AsyncConnectionConfig, Client, IntoConnectionInfo as _};

use super::{PATIENCE, Publisher, Servers, eventually, find_program};
use crate::Result;

pub(super) const PORT: u16 = 26_300;

/// Starts a server that stores nothing.
pub(super) async fn start() -> Result<Option<Servers>> {
    let Some(program) = find_program("redis-server") else {
        println!("Redis is skipped: install the package redis-server to compare with it");
        return Ok(None);
    };
    let mut servers = Servers::default();
    servers
        .spawn(&program, &format!("--bind 127.0.0.1 --port {PORT} --maxclients 11000 --save"))?;
    eventually(async || connect(PORT).await).await?;
    Ok(Some(servers))
}

/// Its clones share the connection, as those of the NATS client do.
pub(super) async fn connect(port: u16) -> Result<MultiplexedConnection> {
    // These settings are the NATS client's defaults.
    let tcp = TcpSettings::default().set_nodelay(true);
    let config = AsyncConnectionConfig::new().set_pipeline_buffer_size(2_048);
    let config = config.set_response_timeout(Some(PATIENCE));
    let client = Client::open(("127.0.0.1", port).into_connection_info()?.set_tcp_settings(tcp))?;
    Ok(client.get_multiplexed_async_connection_with_config(&config).await?)
}

impl Publisher for MultiplexedConnection {
    async fn publish(&mut self, payload: Bytes) -> Result {
        Ok(redis::cmd("PUBLISH").arg("t").arg(&payload[..]).exec_async(self).await?)
    }
}

/// Publishes a message several times in one pipeline.
pub(super) async fn publish_burst(
    connection: &mut MultiplexedConnection,
    payload: &str,
    count: usize,
) -> Result {
    let mut pipeline = redis::pipe();
    for _ in 0..count {
        pipeline.cmd("PUBLISH").arg("t").arg(payload).ignore();
    }
    Ok(pipeline.exec_async(connection).await?)
}

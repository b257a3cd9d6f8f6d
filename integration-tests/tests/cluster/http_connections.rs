//! Tests the connection limit of the HTTP port.

use anyhow::{Result, ensure};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::ports::free_port;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

#[tokio::test(flavor = "multi_thread")]
async fn the_http_port_accepts_as_many_connections_as_the_flag_says() -> Result<()> {
    const LIMIT: usize = 16;
    let address = format!("127.0.0.1:{}", free_port()?);
    let flags = ["--http", &address, "--max-connections", &LIMIT.to_string()];
    let _cluster = Cluster::start(ClusterOptions::single("http_connections").coordinator_flags(&flags)).await?;

    let mut connections = Vec::new();
    for _ in 0..LIMIT {
        connections.push(tokio::net::TcpStream::connect(&address).await?);
    }
    // The response on the newest connection shows that the server has accepted all of them.
    for connection in connections.iter_mut().rev() {
        connection
            .write_all(b"GET /v1/collections HTTP/1.1\r\nhost: localhost\r\n\r\n")
            .await?;
        let mut status_line = [0; 12];
        connection.read_exact(&mut status_line).await?;
        ensure!(&status_line == b"HTTP/1.1 200");
    }
    Ok(())
}

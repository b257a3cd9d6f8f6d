//! `omma-test-object-store FOLDER`: an S3-compatible server that stores each object as a file in the folder.
//! `omma_integration_tests::object_store` starts it, and controls it through these files in the folder:
//!
//! - `server.pem` and `server.key`: if they exist, the server uses HTTPS.
//! - `address`: the loopback address on which the server listens.
//!
//! The server exits when its standard input is closed.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, anyhow};
use hyper_util::rt::TokioIo;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use s3s::auth::SimpleAuth;
use s3s::service::{S3Service, S3ServiceBuilder};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

#[tokio::main]
async fn main() -> Result<()> {
    let folder = PathBuf::from(
        std::env::args_os()
            .nth(1)
            .context("usage: omma-test-object-store FOLDER")?,
    );
    std::thread::spawn(|| {
        let _ = std::io::stdin().read_to_end(&mut Vec::new());
        std::process::exit(0);
    });

    let store = s3s_fs::FileSystem::new(&folder).map_err(|e| anyhow!("{e:?}"))?;
    let mut builder = S3ServiceBuilder::new(store);
    builder.set_auth(SimpleAuth::from_single("test-access", "test-secret"));
    let service = builder.build();
    let tls = if folder.join("server.pem").exists() {
        Some(acceptor(&folder)?)
    } else {
        None
    };
    let listener = TcpListener::bind("127.0.0.1:0").await?;

    // Rename the file into place, so that the test never reads a partial address.
    std::fs::write(folder.join("address.new"), listener.local_addr()?.to_string())?;
    std::fs::rename(folder.join("address.new"), folder.join("address"))?;
    loop {
        let (stream, _) = listener.accept().await?;
        let service = service.clone();
        let tls = tls.clone();
        tokio::spawn(async move {
            match tls {
                None => serve(service, stream).await,
                Some(tls) => {
                    if let Ok(stream) = tls.accept(stream).await {
                        serve(service, stream).await;
                    }
                }
            }
        });
    }
}

fn acceptor(folder: &Path) -> Result<TlsAcceptor> {
    let chain = CertificateDer::pem_file_iter(folder.join("server.pem"))?.collect::<Result<Vec<_>, _>>()?;
    let key = PrivateKeyDer::from_pem_file(folder.join("server.key"))?;
    #[allow(
        deprecated,
        reason = "Omma uses ring too, and a test on loopback needs no post-quantum key exchange"
    )]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain, key)?;
    Ok(TlsAcceptor::from(Arc::new(config)))
}

async fn serve(service: S3Service, stream: impl AsyncRead + AsyncWrite + Unpin) {
    // Clients may disconnect at any time.
    let _ = hyper::server::conn::http1::Builder::new()
        .serve_connection(TokioIo::new(stream), service)
        .await;
}

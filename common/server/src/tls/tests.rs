//! TLS handshakes over real connections, with good and bad certificates.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::issue::{CertificateAuthority, IssuedCertificate};
use super::{PeerRole, PeerTls, PublicTls};

const DAY: Duration = Duration::from_secs(86_400);

struct TempFolder(PathBuf);

impl Drop for TempFolder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

impl TempFolder {
    fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("omma-tls-{}-{name}", std::process::id()));
        std::fs::create_dir_all(&path).unwrap();
        Self(path)
    }

    fn file(&self, name: &str, text: &str) -> PathBuf {
        let path = self.0.join(name);
        std::fs::write(&path, text).unwrap();
        path
    }

    fn peer(&self, name: &str, ca: &CertificateAuthority, issued: &IssuedCertificate) -> PeerTls {
        PeerTls {
            cert: self.file(&format!("{name}.pem"), &issued.cert),
            key: self.file(&format!("{name}.key"), &issued.key),
            ca: self.file(&format!("{name}-ca.pem"), ca.cert()),
        }
    }
}

fn issue(ca: &CertificateAuthority, kind: Option<PeerRole>, host: &str) -> IssuedCertificate {
    ca.issue("x", kind, &[host.into()], SystemTime::now(), DAY).unwrap()
}

/// Opens a mutual TLS connection on 127.0.0.1 with the given certificates, and checks that a byte is echoed.
async fn round_trip(server: &PeerTls, client: &PeerTls) -> Result<(), String> {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let server = server.watch().map_err(|e| e.to_string())?;
    let client = client.watch().map_err(|e| e.to_string())?;

    let echo = tokio::spawn(async move {
        let (tcp, _) = listener.accept().await.unwrap();
        let mut stream = tokio_rustls::TlsAcceptor::from(server.get().server.clone())
            .accept(tcp)
            .await?;
        let byte = stream.read_u8().await?;
        stream.write_u8(byte).await?;
        stream.flush().await
    });

    let dial = async {
        let tcp = tokio::net::TcpStream::connect(("127.0.0.1", port)).await?;
        let name = "127.0.0.1".try_into().unwrap();
        let mut stream = tokio_rustls::TlsConnector::from(client.get().client.clone())
            .connect(name, tcp)
            .await?;
        stream.write_u8(7).await?;
        stream.read_u8().await
    };

    let reply = dial.await;
    echo.await.unwrap().map_err(|e: std::io::Error| e.to_string())?;
    let byte = reply.map_err(|e| e.to_string())?;
    assert_eq!(byte, 7);
    Ok(())
}

#[tokio::test]
async fn peers_are_verified_by_authority_host_and_kind() {
    let folder = TempFolder::new("peers");
    let ca = CertificateAuthority::new(DAY).unwrap();
    let other_ca = CertificateAuthority::new(DAY).unwrap();
    let issue_valid = |kind| issue(&ca, Some(kind), "127.0.0.1");
    let shard = folder.peer("shard", &ca, &issue_valid(PeerRole::Shard));
    let coordinator = folder.peer("coordinator", &ca, &issue_valid(PeerRole::Coordinator));
    round_trip(&shard, &shard).await.unwrap();
    round_trip(&shard, &coordinator).await.unwrap();

    assert!(
        round_trip(&coordinator, &shard).await.is_err(),
        "a coordinator posed as a shard node"
    );

    let wrong_host = folder.peer("elsewhere", &ca, &issue(&ca, Some(PeerRole::Shard), "10.0.0.1"));
    assert!(
        round_trip(&wrong_host, &shard).await.is_err(),
        "the server's certificate is for another host"
    );

    let untrusted = folder.peer(
        "strangers",
        &other_ca,
        &issue(&other_ca, Some(PeerRole::Shard), "127.0.0.1"),
    );
    assert!(
        round_trip(&untrusted, &shard).await.is_err(),
        "the server's certificate is from an untrusted CA"
    );
    assert!(
        round_trip(&shard, &untrusted).await.is_err(),
        "the client's certificate is from an untrusted CA"
    );

    let hour = Duration::from_secs(3600);
    let expired = ca
        .issue(
            "x",
            Some(PeerRole::Shard),
            &["127.0.0.1".into()],
            SystemTime::now() - hour * 2,
            hour,
        )
        .unwrap();
    let expired = folder.peer("old", &ca, &expired);
    assert!(
        round_trip(&expired, &shard).await.is_err() && round_trip(&shard, &expired).await.is_err(),
        "an expired certificate"
    );

    let valid_from = SystemTime::now() + hour * 3;
    let not_yet_valid = ca
        .issue("x", Some(PeerRole::Shard), &["127.0.0.1".into()], valid_from, hour)
        .unwrap();
    let not_yet_valid = folder.peer("early", &ca, &not_yet_valid);
    assert!(
        round_trip(&not_yet_valid, &shard).await.is_err() && round_trip(&shard, &not_yet_valid).await.is_err(),
        "not valid yet"
    );
}

#[tokio::test]
async fn a_client_certificate_without_a_role_is_rejected() {
    let folder = TempFolder::new("client");
    let ca = CertificateAuthority::new(DAY).unwrap();
    let shard = folder.peer("shard", &ca, &issue(&ca, Some(PeerRole::Shard), "127.0.0.1"));
    let without_role = folder.peer("plain", &ca, &issue(&ca, None, "127.0.0.1"));
    // Omma does not start with this certificate, but an attacker could present it, so the client is built by hand.
    assert!(without_role.watch().is_err());
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();

    let server = shard.watch().unwrap();
    let accepted = tokio::spawn(async move {
        let (tcp, _) = listener.accept().await.unwrap();
        tokio_rustls::TlsAcceptor::from(server.get().server.clone())
            .accept(tcp)
            .await
            .map(drop)
    });

    let (chain, key) = omma_common::tls::pem::load_certificate_and_key(&without_role.cert, &without_role.key).unwrap();
    let config = rustls::ClientConfig::builder_with_provider(omma_common::tls::provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(omma_common::tls::pem::load_ca_certificates(&without_role.ca).unwrap())
        .with_client_auth_cert(chain, key)
        .unwrap();
    let tcp = tokio::net::TcpStream::connect(address).await.unwrap();
    let connector = tokio_rustls::TlsConnector::from(std::sync::Arc::new(config));
    let _ = connector.connect("127.0.0.1".try_into().unwrap(), tcp).await;
    assert!(accepted.await.unwrap().is_err());
}

#[test]
fn errors_name_the_invalid_file() {
    let folder = TempFolder::new("files");
    let ca = CertificateAuthority::new(DAY).unwrap();
    let issued = issue(&ca, None, "a.example");
    let unrelated = issue(&ca, None, "a.example");
    let cert = folder.file("cert", &issued.cert);
    let key = folder.file("key", &issued.key);
    let load = |cert: &Path, key: &Path| {
        let files = PublicTls {
            cert: cert.to_owned(),
            key: key.to_owned(),
        };
        files.watch().map(drop).map_err(|e| e.to_string())
    };
    assert_eq!(load(&cert, &key), Ok(()));

    let missing = folder.0.join("gone");
    for (cert, key, expected) in [
        (&missing, &key, "gone"),
        (&cert, &missing, "gone"),
        (&key, &key, "no certificate"),
        (&cert, &folder.file("other", &unrelated.key), "other"),
        (&folder.file("rubbish", "rubbish"), &key, "rubbish"),
    ] {
        let message = load(cert, key).unwrap_err();
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn an_authority_is_restored_from_its_files() {
    let folder = TempFolder::new("authority");
    let ca = CertificateAuthority::new(DAY).unwrap();
    let restored = CertificateAuthority::from_pem(ca.cert().to_owned(), &ca.key()).unwrap();
    let original_cert = issue(&ca, Some(PeerRole::Shard), "127.0.0.1");
    let restored_cert = issue(&restored, Some(PeerRole::Shard), "127.0.0.1");
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let server = folder.peer("old", &ca, &original_cert);
    let client = folder.peer("new", &ca, &restored_cert);

    runtime.block_on(round_trip(&server, &client)).unwrap();
}

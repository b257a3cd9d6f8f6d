//! Certificates and API keys for a secured cluster.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::Result;
use omma_common::tls::{Dialer, ServerTrust};
use omma_coordinator::access::Role;
use omma_coordinator::access::keys::new_key;
use omma_server::tls::issue::{CertificateAuthority, IssuedCertificate};
use omma_server::tls::{PeerRole, PeerTls};
use tonic::transport::Channel;

const DAY: Duration = Duration::from_secs(86_400);

/// The certificates and API keys of a cluster, stored in its run folder.
#[derive(Debug)]
pub struct Secrets {
    folder: PathBuf,
    authority: CertificateAuthority,
    key: String,
    other_key: String,
}

impl Secrets {
    /// Creates all files in `folder`.
    pub fn new(folder: &Path) -> Result<Self> {
        let key = |id: &str| new_key(id, &[Role::Read, Role::Write, Role::Admin], &["*".to_owned()], None);
        let main_key = key("test")?;
        let other_key = key("other")?;
        let folder = folder.to_owned();
        let secrets = Self {
            folder,
            authority: CertificateAuthority::new(DAY)?,
            key: main_key.key,
            other_key: other_key.key,
        };
        std::fs::write(secrets.file("ca.pem"), secrets.authority.cert())?;
        std::fs::write(secrets.file("keys"), format!("{}\n{}\n", main_key.line, other_key.line))?;
        for (name, kind) in [
            ("shard", Some(PeerRole::Shard)),
            ("coordinator", Some(PeerRole::Coordinator)),
            ("public", None),
        ] {
            secrets.issue(name, kind)?;
        }
        secrets.issue("encoder", Some(PeerRole::Encoder))?;
        Ok(secrets)
    }

    /// Returns the path of a file in the folder.
    pub fn file(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// Returns an API key with all permissions.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns a second API key with all permissions.
    pub fn other_key(&self) -> &str {
        &self.other_key
    }

    /// Writes a new certificate for loopback as `NAME.pem` and `NAME.key`.
    pub fn issue(&self, name: &str, kind: Option<PeerRole>) -> Result<()> {
        self.issue_for(name, kind, "127.0.0.1", SystemTime::now())
    }

    /// Creates a certificate authority that no process trusts yet.
    pub fn new_authority() -> Result<CertificateAuthority> {
        Ok(CertificateAuthority::new(DAY)?)
    }

    /// Rewrites `ca.pem` to trust `new`, and also the original authority if `keep_original` is set.
    pub fn trust_authority(&self, keep_original: bool, new: &CertificateAuthority) -> Result<()> {
        let old = if keep_original { self.authority.cert() } else { "" };
        Ok(std::fs::write(self.file("ca.pem"), format!("{old}{}", new.cert()))?)
    }

    /// Writes a new certificate for loopback that is signed by `authority`.
    pub fn issue_by(&self, authority: &CertificateAuthority, name: &str, kind: Option<PeerRole>) -> Result<()> {
        self.write(
            name,
            &authority.issue(name, kind, &["127.0.0.1".to_owned()], SystemTime::now(), DAY)?,
        )
    }

    /// Copies the certificate `name`, its key and the trusted authorities, to simulate leaked credentials.
    pub fn leak_credentials(&self, name: &str) -> Result<PeerTls> {
        let copy_file = |file: String| -> Result<PathBuf> {
            let copy = self.file(&format!("stolen-{file}"));
            std::fs::copy(self.file(&file), &copy)?;
            Ok(copy)
        };
        let cert = copy_file(format!("{name}.pem"))?;
        let key = copy_file(format!("{name}.key"))?;
        Ok(PeerTls {
            cert,
            key,
            ca: copy_file("ca.pem".to_owned())?,
        })
    }

    /// Writes a new certificate for `host` that is valid for one day from `not_before`.
    pub fn issue_for(&self, name: &str, kind: Option<PeerRole>, host: &str, not_before: SystemTime) -> Result<()> {
        self.write(
            name,
            &self.authority.issue(name, kind, &[host.to_owned()], not_before, DAY)?,
        )
    }

    fn write(&self, name: &str, issued: &IssuedCertificate) -> Result<()> {
        std::fs::write(self.file(&format!("{name}.key")), &issued.key)?;
        std::fs::write(self.file(&format!("{name}.pem")), &issued.cert)?;
        Ok(())
    }

    /// Returns the TLS files of a peer with the certificate `name`.
    pub fn peer(&self, name: &str) -> PeerTls {
        let cert = self.file(&format!("{name}.pem"));
        let key = self.file(&format!("{name}.key"));
        PeerTls {
            cert,
            key,
            ca: self.file("ca.pem"),
        }
    }

    /// Returns the flags that make a process use the certificate `name` for peer connections.
    pub fn peer_flags(&self, name: &str) -> Vec<String> {
        let files = self.peer(name);
        let pairs = [
            ("--peer-tls-cert", files.cert),
            ("--peer-tls-key", files.key),
            ("--peer-tls-ca", files.ca),
        ];
        pairs
            .iter()
            .flat_map(|(flag, file)| [(*flag).to_owned(), file.display().to_string()])
            .collect()
    }

    /// Returns the flags that enable TLS and API keys on the public port.
    pub fn public_flags(&self) -> Vec<String> {
        let pairs = [
            ("--tls-cert", "public.pem"),
            ("--tls-key", "public.key"),
            ("--api-keys", "keys"),
        ];
        pairs
            .iter()
            .flat_map(|(flag, name)| [(*flag).to_owned(), self.file(name).display().to_string()])
            .collect()
    }

    /// Creates a channel to a coordinator that trusts the cluster's authority.
    pub fn channel(&self, address: &str) -> Result<Channel> {
        self.channel_with_window(address, None)
    }

    /// Creates a channel to a coordinator with an HTTP/2 stream window of `window` bytes, or the default if it is
    /// `None`.
    pub fn channel_with_window(&self, address: &str, window: Option<u32>) -> Result<Channel> {
        let dialer = Dialer::client(&ServerTrust {
            ca: Some(self.file("ca.pem")),
        })?;
        let endpoint = dialer.endpoint(address)?.initial_stream_window_size(window);
        Ok(endpoint
            .connect_timeout(Duration::from_secs(2))
            .connect_with_connector_lazy(dialer))
    }

    /// Creates a channel to a shard node that authenticates with the certificate `name`.
    pub fn peer_channel(&self, name: &str, address: &str) -> Result<Channel> {
        Self::peer_channel_with(&self.peer(name), address)
    }

    /// Creates a channel to a shard node with the given TLS files.
    pub fn peer_channel_with(files: &PeerTls, address: &str) -> Result<Channel> {
        let dialer = omma_server::rpc::PeerDialer::mutual_tls(files)?;
        Ok(dialer
            .endpoint(address)?
            .connect_timeout(Duration::from_secs(2))
            .connect_with_connector_lazy(dialer))
    }
}

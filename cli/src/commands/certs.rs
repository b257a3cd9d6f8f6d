//! `omma certs`: creates a certificate authority and TLS certificates for clusters without an existing PKI.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::Args;
use omma_server::tls::PeerRole;
use omma_server::tls::issue::{CertificateAuthority, IssueError};
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use serde_json::json;

const CA_LIFETIME_DAYS: u64 = 3650;
/// The Unix file mode for private keys.
const KEY_FILE_MODE: u32 = 0o600;
/// The Unix file mode for certificates.
const CERT_FILE_MODE: u32 = 0o644;

#[derive(Debug, Args)]
pub(crate) struct CertsArgs {
    /// Folder to write the certificates and keys to.
    folder: PathBuf,
    /// Host names and addresses of the servers. Each certificate is valid for all of them.
    #[arg(
        long,
        value_name = "HOST,…",
        value_delimiter = ',',
        default_value = "localhost,127.0.0.1,::1"
    )]
    hosts: Vec<String>,
    /// Lifetime of the certificates.
    #[arg(long, value_name = "DAYS", default_value_t = 90, value_parser = clap::value_parser!(u64).range(1..=3650))]
    days: u64,
}

pub(crate) fn run(context: &Context, args: CertsArgs) -> Result<(), CliError> {
    let to_cli_error = |error: IssueError| CliError::Failed(error.to_string());
    std::fs::create_dir_all(&args.folder).map_err(CliError::write_error(&args.folder))?;
    let ca = open_or_create_ca(&args.folder)?;
    // Each certificate's file name, and the role that it grants within the cluster. The certificate for the public API
    // grants no role. An encoder node only runs models, and stores no data.
    let certificates = [
        ("shard", Some(PeerRole::Shard)),
        ("coordinator", Some(PeerRole::Coordinator)),
        ("encoder", Some(PeerRole::Encoder)),
        ("public", None),
    ];
    let lifetime = Duration::from_hours(24 * args.days);
    for (name, role) in certificates {
        // An encoder node's certificate lists no hosts. These nodes accept no connections, and a certificate with host
        // names would let them impersonate the public endpoint.
        let hosts = if role == Some(PeerRole::Encoder) {
            &[][..]
        } else {
            &args.hosts
        };
        let identity = ca
            .issue(name, role, hosts, SystemTime::now(), lifetime)
            .map_err(to_cli_error)?;
        // The key is written first: a server that watches the files sees a new certificate only after its key.
        write_atomically(&args.folder.join(format!("{name}.key")), &identity.key, KEY_FILE_MODE)?;
        write_atomically(&args.folder.join(format!("{name}.pem")), &identity.cert, CERT_FILE_MODE)?;
    }

    let folder = args.folder.display().to_string();
    let text = || {
        format!(
            "Certificates for {} are in {folder}, valid for {} days. ca.key signs new ones: keep it off the servers.\n\
             Clients: --ca {folder}/ca.pem",
            args.hosts.join(", "),
            args.days
        )
    };
    context.output.print_result(
        || json!({ "folder": folder, "hosts": args.hosts, "days": args.days }),
        text,
    )
}

fn open_or_create_ca(folder: &Path) -> Result<CertificateAuthority, CliError> {
    let to_cli_error = |error: IssueError| CliError::Failed(error.to_string());
    let cert = folder.join("ca.pem");
    let key = folder.join("ca.key");
    match (cert.exists(), key.exists()) {
        (true, true) => {
            let read = |path: &Path| std::fs::read_to_string(path).map_err(CliError::read_error(path));
            CertificateAuthority::from_pem(read(&cert)?, &read(&key)?).map_err(to_cli_error)
        }
        (false, false) => {
            let ca = CertificateAuthority::new(Duration::from_hours(24 * CA_LIFETIME_DAYS)).map_err(to_cli_error)?;
            write_atomically(&key, &ca.key(), KEY_FILE_MODE)?;
            write_atomically(&cert, ca.cert(), CERT_FILE_MODE)?;
            Ok(ca)
        }
        _ => {
            let text = "has only one of ca.pem and ca.key: restore the other, or choose another folder";
            Err(CliError::Usage(format!("{} {text}", folder.display())))
        }
    }
}

/// Writes a temporary file and renames it to `path`, so that a server watching `path` never reads a partial file.
fn write_atomically(path: &Path, text: &str, mode: u32) -> Result<(), CliError> {
    // Each file has its own temporary name. A leftover of a certificate would pass its public mode on to a key.
    let temp_path = path.with_added_extension("new");
    let write = || -> std::io::Result<()> {
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, mode);
        #[cfg(not(unix))]
        let _ = mode;
        options.open(&temp_path)?.write_all(text.as_bytes())?;
        std::fs::rename(&temp_path, path)
    };
    write().map_err(CliError::write_error(path))
}

#[cfg(test)]
mod tests {
    use omma_common::tls::PlaintextPolicy;
    use omma_server::security::{peer_dialer, peer_port_security};
    use omma_server::tls::PeerTls;

    use super::*;
    use omma_terminal::output::Output;

    #[test]
    fn servers_accept_the_files_and_the_ca_is_reused() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        let global = <crate::command_line::Cli as clap::Parser>::parse_from(["omma", "status"]).global;
        let context = Context {
            global,
            output: Output { json: false },
        };
        let args = || CertsArgs {
            folder: folder.path().to_owned(),
            hosts: vec!["localhost".into()],
            days: 1,
        };
        run(&context, args()).unwrap();

        let ca = std::fs::read_to_string(path("ca.pem")).unwrap();
        let first_shard_cert = std::fs::read_to_string(path("shard.pem")).unwrap();
        run(&context, args()).unwrap();
        assert_eq!(std::fs::read_to_string(path("ca.pem")).unwrap(), ca);
        assert_ne!(std::fs::read_to_string(path("shard.pem")).unwrap(), first_shard_cert);
        for name in ["shard", "coordinator"] {
            let cert = path(&format!("{name}.pem"));
            let key = path(&format!("{name}.key"));
            let files = PeerTls {
                cert,
                key,
                ca: path("ca.pem"),
            };
            peer_dialer(Some(&files), PlaintextPolicy::Loopback, &[], None).unwrap();
            peer_port_security(Some(&files), PlaintextPolicy::Loopback, ([0, 0, 0, 0], 1).into()).unwrap();
        }

        #[cfg(unix)]
        {
            use std::os::unix::fs::PermissionsExt;
            let mode = std::fs::metadata(path("ca.key")).unwrap().permissions().mode();
            assert_eq!(mode & 0o077, 0, "{mode:o}");
        }
        std::fs::remove_file(path("ca.key")).unwrap();
        assert!(matches!(run(&context, args()), Err(CliError::Usage(_))));
    }
}

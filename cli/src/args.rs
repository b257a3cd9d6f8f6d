//! The command line.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::commands::{alias, certs, cluster, collection, delete, get, index, keys, list, model, search, serve};
use crate::exit::EXIT_CODES;
use crate::{backup, demo, eval};

/// Omma finds the images that look most like a given picture.
///
/// `omma serve` runs it on this machine; `omma demo` shows what a cluster can do.
#[derive(Debug, Parser)]
#[command(name = "omma", version, after_help = EXIT_CODES, mut_subcommands = hide_client_flags)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Options of every command. They may stand before or after its name.
#[derive(Debug, Clone, Args)]
pub(crate) struct Global {
    /// URL of the coordinator.
    #[arg(long, global = true, value_name = "URL", env = "OMMA_ENDPOINT", default_value = "http://127.0.0.1:7700")]
    pub(crate) endpoint: String,
    /// Certificate authorities to trust for an https endpoint, as a PEM file; those of the system if left out.
    #[arg(long, global = true, value_name = "FILE", env = "OMMA_CA")]
    pub(crate) ca: Option<PathBuf>,
    /// API key or token. Better set the environment variable: other users of this machine can see command lines.
    #[arg(long, global = true, value_name = "KEY", env = "OMMA_API_KEY", hide_env_values = true)]
    pub(crate) api_key: Option<String>,
    /// Print results as JSON on standard output.
    ///
    /// Field names are those of the protocol. Node ids are strings, digests are hexadecimal, durations are in seconds.
    #[arg(long, global = true)]
    pub(crate) json: bool,
    /// Time limit of each request that this command sends, including its retries.
    #[arg(long, global = true, value_name = "DURATION", default_value = "30s", value_parser = parse_timeout)]
    pub(crate) timeout: Duration,
}

/// Commands that run servers, and the ids of the flags that are not for them.
const SERVER_COMMANDS: [&str; 4] = ["serve", "shard", "coordinator", "demo"];
const CLIENT_FLAGS: [&str; 3] = ["endpoint", "ca", "api_key"];

impl Cli {
    /// Parses a command line. Servers refuse the flags of clients: one that accepted `--api-key` would seem to be protected.
    pub(crate) fn read<T: Into<OsString> + Clone>(arguments: impl IntoIterator<Item = T>) -> Result<Self, clap::Error> {
        let matches = Self::command().try_get_matches_from(arguments)?;
        if let Some((name, own)) = matches.subcommand().filter(|(name, _)| SERVER_COMMANDS.contains(name)) {
            let is_given =
                |id: &&str| [&matches, own].iter().any(|at| at.value_source(id) == Some(ValueSource::CommandLine));
            if let Some(flag) = CLIENT_FLAGS.into_iter().find(is_given).map(|id| id.replace('_', "-")) {
                let text = format!("--{flag} is for commands that call a running Omma: see `omma {name} --help`\n");
                return Err(clap::Error::raw(ErrorKind::ArgumentConflict, text));
            }
        }
        Self::from_arg_matches(&matches)
    }
}

/// Keeps the flags of clients out of the help of servers.
fn hide_client_flags(command: clap::Command) -> clap::Command {
    let hidden =
        CLIENT_FLAGS.map(|id| clap::Arg::new(id).long(if id == "api_key" { "api-key" } else { id }).hide(true));
    if SERVER_COMMANDS.contains(&command.get_name()) { command.args(hidden) } else { command }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run Omma on this machine: one process, with all data in one folder
    Serve(Box<serve::ServeArgs>),
    /// Add the pictures of a folder, or single pictures, to a collection
    ///
    /// Run it again after changes or errors: it reads and sends only what is new.
    Index(Box<index::IndexArgs>),
    /// Find the images that look most like a picture, or match words
    Search(search::SearchArgs),
    /// Show what a cluster does: add pictures, search, kill a node, keep searching
    Demo(demo::DemoArgs),
    /// Show nodes, shard groups, their leaders, and whether replicas agree
    Status,
    /// List a collection's images, ordered by id, by age or by an attribute
    List(list::ListArgs),
    /// Count images, in total and for each value of an attribute
    Count(list::CountArgs),
    /// Show stored images
    Get(get::GetArgs),
    /// Delete images, by id or by a filter
    Delete(delete::DeleteArgs),
    /// Back up a collection, or all collections and aliases, to a folder or an object store
    Backup(backup::BackupArgs),
    /// Restore the collections and aliases of a backup
    Restore(backup::RestoreArgs),
    /// Drain and remove nodes, set the number of shard groups, show and pause moves
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Create, show, list, change and delete collections
    #[command(subcommand)]
    Collection(collection::CollectionCommand),
    /// Give collections other names, and switch these in one step
    #[command(subcommand)]
    Alias(alias::AliasCommand),
    /// Measure how well a collection finds images of the same class
    ///
    /// Each labelled image is a query, and is left out of its answer. Precision is the share of the first K hits that
    /// are of its class. Recall is the share of its class that is among them. Average precision also depends on the
    /// order of the first 1,000 hits. Hits without a label are ignored.
    Eval(eval::EvalArgs),
    /// Fetch models that find pictures by descriptions of whole scenes
    #[command(subcommand)]
    Model(model::ModelCommand),
    /// Create API keys
    #[command(subcommand)]
    Keys(keys::KeysCommand),
    /// Create a certificate authority and certificates for a cluster
    ///
    /// The authority is ca.pem and ca.key in FOLDER; existing ones are kept. It signs new certificates for shard nodes
    /// (shard.pem), coordinators (coordinator.pem) and the public port (public.pem), each with a .key file.
    Certs(certs::CertsArgs),
    /// Print the path of the ONNX Runtime library; downloads it if it is missing
    RuntimeLibrary,
    /// Run a shard node, with the flags of omma-shard
    #[command(disable_help_flag = true)]
    Shard(Forwarded),
    /// Run a coordinator, with the flags of omma-coordinator
    #[command(disable_help_flag = true)]
    Coordinator(Forwarded),
}

/// Flags that are passed on to a server.
#[derive(Debug, Args)]
pub(crate) struct Forwarded {
    /// Flags of the server; --help lists them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "FLAGS")]
    pub(crate) flags: Vec<OsString>,
}

/// The collection that a command works on.
#[derive(Debug, Clone, Args)]
pub(crate) struct InCollection {
    /// Name of the collection.
    #[arg(long, short, value_name = "NAME", env = "OMMA_COLLECTION", default_value = "photos")]
    pub(crate) collection: String,
}

pub(crate) fn parse_timeout(text: &str) -> Result<Duration, String> {
    let timeout = humantime::parse_duration(text).map_err(|e| format!("{e}; write 500ms, 30s, 2min"))?;
    match timeout {
        Duration::ZERO => Err("must be longer than nothing".into()),
        _ if timeout.as_secs() > 366 * 24 * 3600 => Err("must be a year at most".into()),
        _ => Ok(timeout),
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn times_have_bounds() {
        assert_eq!(
            ["0s", "1year", "18446744073709551615s"].map(|text| parse_timeout(text).is_ok()),
            [false, true, false]
        );
    }

    #[test]
    fn servers_refuse_the_flags_of_clients() {
        assert!(Cli::read(["omma", "serve"]).is_ok() && Cli::read(["omma", "--api-key", "k", "status"]).is_ok());
        for line in
            ["serve --api-key k", "--api-key k serve", "--ca a.pem demo", "demo --ca a.pem", "--endpoint x serve"]
        {
            let error = Cli::read(["omma"].into_iter().chain(line.split(' '))).unwrap_err().to_string();
            assert!(error.contains("for commands that call a running Omma"), "{line}: {error}");
        }
        let help = Cli::try_parse_from(["omma", "serve", "--help"]).unwrap_err().to_string();
        assert!(help.contains("--api-keys") && !help.contains("--api-key "), "{help}");
    }

    #[test]
    fn global_flags_stand_anywhere() {
        let cli = Cli::parse_from(["omma", "status", "--json", "--endpoint", "http://x:1", "--timeout", "2s"]);
        assert!(cli.global.json && matches!(cli.command, Command::Status));
        assert_eq!((cli.global.endpoint.as_str(), cli.global.timeout), ("http://x:1", Duration::from_secs(2)));
        assert!(Cli::try_parse_from(["omma", "--timeout", "0s", "status"]).is_err());
    }

    #[test]
    fn a_search_needs_a_query() {
        for ok in [
            &["omma", "search", "a.jpg"][..],
            &["omma", "search", "--id", "a"],
            &["omma", "search", "--text", "a red bicycle", "--less-id", "a", "--group-by", "product"],
            &["omma", "search", "a.jpg", "b.jpg", "--id", "a", "--less", "c.jpg", "--less-weight", "2"],
            &["omma", "search", "--text", "a vase", "--text", "flowers", "--only-alike"],
        ] {
            assert!(Cli::try_parse_from(ok).is_ok(), "{ok:?}");
        }
        for bad in [
            &["omma", "search"][..],
            &["omma", "search", "--less-text", "snow"],
            &["omma", "search", "a.jpg", "-k", "0"],
            &["omma", "search", "a.jpg", "-k", "1001"],
            &["omma", "search", "a.jpg", "--min-score", "1.5"],
            &["omma", "search", "a.jpg", "--consistency", "strong"],
        ] {
            assert!(Cli::try_parse_from(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn servers_read_their_own_flags() {
        let cli = Cli::parse_from(["omma", "shard", "--data", "x", "--help"]);
        let Command::Shard(forwarded) = cli.command else { panic!("not a shard") };
        assert_eq!(forwarded.flags, ["--data", "x", "--help"]);
    }
}

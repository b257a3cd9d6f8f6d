//! Parses the command line, and calls the command.

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;

use crate::args::Global;
use crate::commands::{
    Context, alias, certs, cluster, collection, delete, duplicates, embed, get, index, jobs, keys, learn, list, model,
    recommend, search, serve, status, subscription, update,
};
use crate::exit::{CliError, EXIT_CODES};
use crate::output::{Output, print};
use crate::{backup, demo, eval, processes, runtime_library};

/// Omma finds pictures by a sentence, by another picture, or by a detail.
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

/// Commands that run servers, and the ids of the flags that are not for them.
const SERVER_COMMANDS: [&str; 5] = ["serve", "shard", "coordinator", "encoder", "demo"];
const CLIENT_FLAGS: [&str; 3] = ["endpoint", "ca", "api_key"];

impl Cli {
    /// Parses a command line. Servers refuse the flags of clients: one that accepted `--api-key` would seem to be protected.
    pub(crate) fn read<T: Into<OsString> + Clone>(arguments: impl IntoIterator<Item = T>) -> Result<Self, clap::Error> {
        let matches = Self::command().try_get_matches_from(arguments)?;
        if let Some((name, own)) = matches.subcommand().filter(|(name, _)| SERVER_COMMANDS.contains(name)) {
            let is_given = |id: &&str| {
                [&matches, own]
                    .iter()
                    .any(|at| at.value_source(id) == Some(ValueSource::CommandLine))
            };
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
    let hidden = CLIENT_FLAGS.map(|id| {
        clap::Arg::new(id)
            .long(if id == "api_key" { "api-key" } else { id })
            .hide(true)
    });
    if SERVER_COMMANDS.contains(&command.get_name()) {
        command.args(hidden)
    } else {
        command
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run Omma on this machine: one process, with all data in one folder
    Serve(Box<serve::ServeArgs>),
    /// Add the pictures of a folder, or single pictures, to a collection
    ///
    /// Run it again after changes or errors: it reads and sends only what is new.
    Index(Box<omma_sync::Options>),
    /// Find the images that look most like a picture, or match words
    Search(search::SearchArgs),
    /// Find images for somebody who has liked some, and disliked others
    ///
    /// The likes are clustered into interests, and each gets its share of the hits.
    Recommend(recommend::RecommendArgs),
    /// Print the embedding of a picture or a text, without storing it
    Embed(embed::EmbedArgs),
    /// Tune the search of a collection to its labels
    ///
    /// It fits a linear projection to the stored embeddings, and tries it on images and classes that it has held back. If
    /// that is better, it becomes the collection's default field; `omma collection drop-model` undoes that.
    Learn(learn::LearnArgs),
    /// Store a query, and learn of each new image that matches it
    #[command(subcommand)]
    Subscription(subscription::SubscriptionCommand),
    /// Find the duplicates of a collection, decide about them, and free the disk of them
    ///
    /// A job of the cluster puts them into groups, and proposes which to keep. Later runs look only at what is new.
    Duplicates(duplicates::DuplicatesArgs),
    /// Show what a cluster does: add pictures, search, kill a node, keep searching
    Demo(demo::DemoArgs),
    /// Show nodes, models, shard groups, their leaders, and whether replicas agree
    Status,
    /// List a collection's images, ordered by id, by age or by an attribute
    List(list::ListArgs),
    /// Count images, in total and for each value of an attribute
    Count(list::CountArgs),
    /// Show stored images
    Get(get::GetArgs),
    /// Set and remove attributes of images, by id or by a filter
    Update(Box<update::UpdateArgs>),
    /// Delete images, by id or by a filter
    Delete(delete::DeleteArgs),
    /// Back up a collection, or all collections and aliases, to a folder or an object store
    Backup(backup::BackupArgs),
    /// Restore the collections and aliases of a backup
    Restore(backup::RestoreArgs),
    /// Drain and remove nodes, set the number of shard groups, show and pause moves
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Create, show, list, change and delete collections; add and drop their models
    #[command(subcommand)]
    Collection(collection::CollectionCommand),
    /// List long work, such as adding a model; wait for it, pause, resume or cancel it
    Jobs(jobs::JobsArgs),
    /// Give collections other names, and switch these in one step
    #[command(subcommand)]
    Alias(alias::AliasCommand),
    /// Measure how well a collection, with each of its models, finds images of the same class
    ///
    /// Each labeled image is a query, and is left out of its answer. Precision is the share of the first K hits that
    /// are of its class. Recall is the share of its class that is among them. Average precision also depends on the
    /// order of the first 1,000 hits. Hits without a label are ignored.
    Eval(eval::EvalArgs),
    /// List and fetch models; hand them to the cluster, and delete them there
    #[command(subcommand)]
    Model(model::ModelCommand),
    /// Create API keys
    #[command(subcommand)]
    Keys(keys::KeysCommand),
    /// Create a certificate authority and certificates for a cluster
    ///
    /// The authority is ca.pem and ca.key in FOLDER; existing ones are kept. It signs new certificates for shard nodes
    /// (shard.pem), coordinators (coordinator.pem), encoder nodes (encoder.pem) and the public port (public.pem),
    /// each with a .key file.
    Certs(certs::CertsArgs),
    /// Print a script with which a shell completes commands and options
    ///
    /// For bash, add `eval "$(omma completions bash)"` to ~/.bashrc; for zsh, add the same with `zsh` to ~/.zshrc. For fish,
    /// run `omma completions fish > ~/.config/fish/completions/omma.fish`.
    Completions {
        /// The shell that reads the script.
        shell: Shell,
    },
    /// Print the path of the ONNX Runtime library; downloads it if it is missing
    RuntimeLibrary,
    /// Run a shard node, with the flags of omma-shard
    #[command(disable_help_flag = true)]
    Shard(Forwarded),
    /// Run a coordinator, with the flags of omma-coordinator
    #[command(disable_help_flag = true)]
    Coordinator(Forwarded),
    /// Lend this machine's GPU to a cluster: run its models, without data and without a vote
    ///
    /// The node gets the models from the cluster, needs no open port, and can be stopped at any moment.
    Encoder(Box<processes::EncoderCommand>),
}

/// Flags that are passed on to a server.
#[derive(Debug, Args)]
pub(crate) struct Forwarded {
    /// Flags of the server; --help lists them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "FLAGS")]
    pub(crate) flags: Vec<OsString>,
}

pub(crate) async fn run(cli: Cli) -> Result<(), CliError> {
    let context = Context {
        output: Output { json: cli.global.json },
        global: cli.global,
    };
    match cli.command {
        Command::Serve(args) => serve::run(&context, *args).await,
        Command::Demo(args) => demo::run(&context, args).await,
        Command::Index(args) => index::run(&context, *args).await,
        Command::Search(args) => search::run(&context, args).await,
        Command::Recommend(args) => recommend::run(&context, args).await,
        Command::Embed(args) => embed::run(&context, args).await,
        Command::Learn(args) => learn::run(&context, args).await,
        Command::Subscription(command) => subscription::run(&context, command).await,
        Command::Duplicates(args) => duplicates::run(&context, args).await,
        Command::List(args) => list::run(&context, args).await,
        Command::Count(args) => list::count(&context, args).await,
        Command::Get(args) => get::run(&context, args).await,
        Command::Update(args) => update::run(&context, *args).await,
        Command::Delete(args) => delete::run(&context, args).await,
        Command::Backup(args) => backup::run(&context, args).await,
        Command::Restore(args) => backup::run_restore(&context, args).await,
        Command::Status => status::run(&context).await,
        Command::Cluster(command) => cluster::run(&context, command).await,
        Command::Collection(command) => collection::run(&context, command).await,
        Command::Jobs(args) => jobs::run(&context, args).await,
        Command::Model(command) => model::run(&context, command).await,
        Command::Alias(command) => alias::run(&context, command).await,
        Command::Eval(args) => eval::run(&context, args).await,
        Command::Keys(command) => keys::run(&context, command),
        Command::Certs(args) => certs::run(&context, args),
        Command::Completions { shell } => print(&completions(shell)),
        Command::RuntimeLibrary => runtime_library::run(context.output).await,
        Command::Shard(forwarded) => processes::shard_command(forwarded.flags).await,
        Command::Encoder(command) => processes::encoder_command(*command).await,
        Command::Coordinator(forwarded) => processes::coordinator_command(forwarded.flags).await,
    }
}

/// The completion script. It is not written to standard output directly, where the generator would panic at a closed pipe.
fn completions(shell: Shell) -> String {
    let mut script = Vec::new();
    let mut command = Cli::command()
        .mut_subcommand("shard", |_| {
            hide_client_flags(processes::ShardCommand::command().name("shard"))
        })
        .mut_subcommand("coordinator", |_| {
            hide_client_flags(processes::CoordinatorCommand::command().name("coordinator"))
        });
    clap_complete::generate(shell, &mut command, "omma", &mut script);
    String::from_utf8_lossy(&script).into_owned()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn servers_refuse_the_flags_of_clients() {
        assert!(Cli::read(["omma", "serve"]).is_ok() && Cli::read(["omma", "--api-key", "k", "status"]).is_ok());
        for line in [
            "serve --api-key k",
            "--api-key k serve",
            "--ca a.pem demo",
            "demo --ca a.pem",
            "--endpoint x serve",
        ] {
            let error = Cli::read(["omma"].into_iter().chain(line.split(' ')))
                .unwrap_err()
                .to_string();
            assert!(
                error.contains("for commands that call a running Omma"),
                "{line}: {error}"
            );
        }
        let help = Cli::try_parse_from(["omma", "serve", "--help"])
            .unwrap_err()
            .to_string();
        assert!(help.contains("--api-keys") && !help.contains("--api-key "), "{help}");
    }

    #[test]
    fn global_flags_stand_anywhere() {
        let cli = Cli::parse_from([
            "omma",
            "status",
            "--json",
            "--endpoint",
            "http://x:1",
            "--timeout",
            "2s",
        ]);
        assert!(cli.global.json && matches!(cli.command, Command::Status));
        assert_eq!(
            (cli.global.endpoint.as_str(), cli.global.timeout),
            ("http://x:1", Duration::from_secs(2))
        );
        assert!(Cli::try_parse_from(["omma", "--timeout", "0s", "status"]).is_err());
    }

    #[test]
    fn each_help_ends_its_options_with_the_global_ones() {
        let mut commands = vec![Cli::command()];
        commands[0].build();
        while let Some(mut command) = commands.pop() {
            let help = command.render_help().to_string();
            let (own, global) = help.split_once("Global options:").unwrap();
            for option in command.get_arguments().filter(|option| !option.is_hide_set()) {
                let section = if option.is_global_set() { global } else { own };
                assert!(
                    option
                        .get_long()
                        .is_none_or(|long| section.contains(&format!(" --{long}"))),
                    "{option}: {help}"
                );
            }
            commands.extend(
                command
                    .get_subcommands()
                    .filter(|command| command.get_name() != "help")
                    .cloned(),
            );
        }
    }

    #[test]
    fn bash_completes_commands_and_options() {
        let script = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&script, completions(Shell::Bash)).unwrap();
        for (command, begun, whole) in [
            ("collection", "add-m", "add-model"),
            ("search", "--only", "--only-matches"),
            ("shard", "--adv", "--advertise"),
        ] {
            let press_tab = r#". "$0"; COMP_WORDS=(omma $1 $2) COMP_CWORD=2; _omma omma $2 $1; echo "${COMPREPLY[@]}""#;
            let mut bash = std::process::Command::new("bash");
            let output = bash
                .args(["-c", press_tab])
                .arg(script.path())
                .args([command, begun])
                .output()
                .unwrap();
            assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), whole, "{output:?}");
        }
    }

    #[test]
    fn a_search_needs_a_query() {
        for ok in [
            &["omma", "search", "a.jpg"][..],
            &["omma", "search", "--id", "a"],
            &[
                "omma",
                "search",
                "--text",
                "a red bicycle",
                "--less-id",
                "a",
                "--group-by",
                "product",
            ],
            &[
                "omma",
                "search",
                "a.jpg",
                "b.jpg",
                "--id",
                "a",
                "--less",
                "c.jpg",
                "--less-weight",
                "2",
            ],
            &[
                "omma",
                "search",
                "--text",
                "a vase",
                "--text",
                "flowers",
                "--only-matches",
            ],
            &["omma", "search", "--model", "a,b:0.5", "--model", "c", "a.jpg"],
        ] {
            assert!(Cli::try_parse_from(ok).is_ok(), "{ok:?}");
        }
        for bad in [
            &["omma", "search"][..],
            &["omma", "search", "--less-text", "snow"],
            &["omma", "search", "a.jpg", "-k", "0"],
            &["omma", "search", "a.jpg", "--model", "a:0"],
            &["omma", "search", "a.jpg", "--model", "a,"],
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
        let Command::Shard(forwarded) = cli.command else {
            panic!("not a shard")
        };
        assert_eq!(forwarded.flags, ["--data", "x", "--help"]);
    }
}

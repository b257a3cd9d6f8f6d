//! Parses the command line and dispatches to the selected command.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;
use omma_desktop::{demo, serve};
use omma_terminal::Context;
use omma_terminal::args::GlobalArgs;
use omma_terminal::exit::{CliError, EXIT_CODES};
use omma_terminal::output::{Output, print_line};
use omma_terminal::secret_urls::without_secrets;

use crate::commands::{
    alias, certs, cluster, collection, delete, duplicates, embed, erase, eval, get, index, jobs, keys, learn, list,
    model, python, recommend, runtime_library, search, status, subscription, update,
};
use crate::{backup, help};

/// Omma is an image search engine. Search by text, by example image, or by part of an image.
#[derive(Debug, Parser)]
#[command(name = "omma", version, after_help = EXIT_CODES, mut_subcommands = hide_client_flags)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: GlobalArgs,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The commands that run servers.
const SERVER_COMMANDS: [&str; 5] = ["serve", "shard", "coordinator", "encoder", "demo"];
/// The clap IDs of the global flags that only apply to client commands.
const CLIENT_FLAGS: [&str; 3] = ["endpoint", "ca", "api_key"];

impl Cli {
    /// Parses a command line. Server commands reject client flags, because a server that silently accepted `--api-key`
    /// would appear to require authentication.
    pub(crate) fn from_args<T: Into<OsString> + Clone>(
        arguments: impl IntoIterator<Item = T>,
    ) -> Result<Self, clap::Error> {
        let command = help::extend(Self::command());
        let mut arguments: Vec<OsString> = arguments.into_iter().map(Into::into).collect();
        search::expand_exclusions(&command, &mut arguments);
        let matches = command
            .try_get_matches_from(&arguments)
            .map_err(|error| hide_passwords(error, &arguments))
            .map_err(|error| add_collection_tip(error, &arguments))?;
        if let Some((name, subcommand_matches)) = matches.subcommand()
            && SERVER_COMMANDS.contains(&name)
        {
            for id in CLIENT_FLAGS {
                let is_present = [&matches, subcommand_matches]
                    .iter()
                    .any(|matches| matches.value_source(id) == Some(ValueSource::CommandLine));
                if is_present {
                    let flag = id.replace('_', "-");
                    let message = format!("--{flag} only applies to client commands: see `omma {name} --help`\n");
                    return Err(clap::Error::raw(ErrorKind::ArgumentConflict, message));
                }
            }
        }
        Self::from_arg_matches(&matches)
    }
}

/// Removes the secrets of URLs from `error`, which may quote any of the `arguments`.
///
/// An error cannot be edited, so this function parses the arguments again, without the secrets.
fn hide_passwords(error: clap::Error, arguments: &[OsString]) -> clap::Error {
    let mut public_arguments = arguments.to_vec();
    for argument in &mut public_arguments {
        if let Some(text) = argument.to_str() {
            *argument = without_secrets(text).into();
        }
    }
    if public_arguments == arguments {
        return error;
    }

    let command = help::extend(Cli::command());
    match command.try_get_matches_from(public_arguments) {
        Err(public_error) => public_error,
        Ok(_) => clap::Error::raw(
            error.kind(),
            "a URL must not contain a user name, a password or parameters here\n",
        ),
    }
}

/// Points to `--collection` if `error` is about a surplus positional argument, as in `omma collection show shop`.
fn add_collection_tip(mut error: clap::Error, arguments: &[OsString]) -> clap::Error {
    let root = Cli::command();
    let mut command = &root;
    for argument in arguments {
        command = command.find_subcommand(argument).unwrap_or(command);
    }

    let takes_collection = command.get_arguments().any(|option| option.get_id() == "collection");
    let is_positional = matches!(
        error.get(ContextKind::InvalidArg),
        Some(ContextValue::String(argument)) if !argument.starts_with('-')
    );
    if error.kind() == ErrorKind::UnknownArgument && is_positional && takes_collection {
        let tip = "to select a collection, use '-c NAME'";
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

/// Hides client flags from the help of server commands.
fn hide_client_flags(command: clap::Command) -> clap::Command {
    // A subcommand's own argument overrides the global argument with the same ID, so redefine each flag as hidden.
    let hidden_flags = CLIENT_FLAGS.map(|id| {
        clap::Arg::new(id)
            .long(if id == "api_key" { "api-key" } else { id })
            .hide(true)
    });
    if SERVER_COMMANDS.contains(&command.get_name()) {
        command.args(hidden_flags)
    } else {
        command
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a server, and optionally index and watch a folder of images
    Serve(Box<serve::ServeArgs>),
    /// Add images, videos and documents to a collection
    ///
    /// Indexing is incremental. Run the command again after changes or errors to upload only new and changed files.
    Index(Box<omma_sync::Options>),
    /// Search a collection by text or image
    Search(Box<search::SearchArgs>),
    /// Recommend images based on liked and disliked examples
    ///
    /// The liked images are clustered into interests, and the results are divided among the interests.
    Recommend(recommend::RecommendArgs),
    /// Print the embedding of an image or text without storing it
    Embed(embed::EmbedArgs),
    /// Improve a collection's search results by learning from its labels
    ///
    /// Trains a linear projection of the stored embeddings, and evaluates it on held-out images and classes. If it
    /// improves the results, it becomes the collection's default field. Use `omma collection drop-model` to undo this.
    Learn(learn::LearnArgs),
    /// Save a query and get notified when new images match it
    #[command(subcommand)]
    Subscription(subscription::SubscriptionCommand),
    /// Find, review and remove duplicate images
    ///
    /// A background job groups the duplicates and suggests which copy to keep. Later runs only scan new images.
    Duplicates(duplicates::DuplicatesArgs),
    /// Run a local demo cluster: index images, search, kill a node, and keep searching
    Demo(demo::DemoArgs),
    /// Show the cluster's health, nodes, models, shard groups and replicas
    ///
    /// Exits with 0 if the cluster is healthy, 4 if it is degraded, and 3 if it is unavailable.
    Status,
    /// List a collection's images, sorted by ID, time or an attribute
    List(list::ListArgs),
    /// Count images, in total and for each value of an attribute
    Count(list::CountArgs),
    /// Show the attributes and file metadata of images
    Get(get::GetArgs),
    /// Set and remove attributes of images, by ID or by filter
    Update(Box<update::UpdateArgs>),
    /// Delete images by ID or by filter
    Delete(delete::DeleteArgs),
    /// Erase all that has been deleted from the disks of all nodes, and wait until it is gone
    ///
    /// Nodes also do this on their own, within 24 hours of a deletion. Images that have not been deleted are not
    /// affected. Exits with 1 if a node is unreachable; that node erases its disk when it returns.
    EraseDeleted,
    /// Import Parquet files into a collection (needs the Python package)
    #[command(disable_help_flag = true)]
    Import(python::PythonArgs),
    /// Export a collection to Parquet files (needs the Python package)
    #[command(disable_help_flag = true)]
    Export(python::PythonArgs),
    /// Copy data from Qdrant or pgvector into a collection (needs the Python package)
    #[command(disable_help_flag = true)]
    Migrate(python::PythonArgs),
    /// Back up a collection, or all collections and aliases, to a folder or an object store
    Backup(backup::BackupArgs),
    /// Restore the collections and aliases of a backup
    Restore(backup::RestoreArgs),
    /// Manage nodes, shard groups and rebalancing
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Manage collections, and add models, OCR, tags, a map or outlier scores
    #[command(subcommand)]
    Collection(collection::CollectionCommand),
    /// List, wait for, pause, resume and cancel background jobs
    Jobs(jobs::JobsArgs),
    /// Manage collection aliases
    #[command(subcommand)]
    Alias(alias::AliasCommand),
    /// Evaluate the search quality of each model on a labeled collection
    ///
    /// Each labeled image is used as a query and excluded from its own results. Precision is the fraction of the top K
    /// hits that have the query's label. Recall is the fraction of images with that label that are in the top K.
    /// Average precision is computed over the top 1,000 hits. Unlabeled hits are ignored.
    Eval(eval::EvalArgs),
    /// List, download, upload and delete models
    #[command(subcommand)]
    Model(model::ModelCommand),
    /// Create API keys
    #[command(subcommand)]
    Keys(keys::KeysCommand),
    /// Create a certificate authority and certificates for a cluster
    ///
    /// The certificate authority is stored in FOLDER as ca.pem and ca.key, and is reused if it exists. It signs new
    /// certificates for shard nodes (shard.pem), coordinators (coordinator.pem), encoder nodes (encoder.pem) and the
    /// public port (public.pem), each with a .key file.
    Certs(certs::CertsArgs),
    /// Generate a shell completion script
    ///
    /// For bash, add `eval "$(omma completions bash)"` to ~/.bashrc; for zsh, add the same with `zsh` to ~/.zshrc. For
    /// fish, run `omma completions fish > ~/.config/fish/completions/omma.fish`.
    Completions {
        /// Shell to generate the script for.
        shell: Shell,
    },
    /// Print the path of the ONNX Runtime library, downloading it if necessary
    RuntimeLibrary,
    /// Run a shard node (same as omma-shard)
    #[command(disable_help_flag = true)]
    Shard(ForwardedArgs),
    /// Run a coordinator (same as omma-coordinator)
    #[command(disable_help_flag = true)]
    Coordinator(ForwardedArgs),
    /// Run an encoder node, which runs a cluster's models on this machine's GPU
    ///
    /// The node stores no data and does not take part in Raft. It downloads the models from the cluster, needs no open
    /// port, and can be stopped at any time.
    Encoder(Box<omma_processes::EncoderCommand>),
}

/// Flags that are passed on to a server.
#[derive(Debug, Args)]
pub(crate) struct ForwardedArgs {
    /// Server flags. Use --help to list them.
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
        Command::Search(args) => search::run(&context, *args).await,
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
        Command::Import(args) => python::run(&context.global, "import", &args),
        Command::Export(args) => python::run(&context.global, "export", &args),
        Command::Migrate(args) => python::run(&context.global, "migrate", &args),
        Command::Backup(args) => backup::run(&context, args).await,
        Command::Restore(args) => backup::run_restore(&context, args).await,
        Command::EraseDeleted => erase::run(&context).await,
        Command::Status => status::run(&context).await,
        Command::Cluster(command) => cluster::run(&context, command).await,
        Command::Collection(command) => collection::run(&context, command).await,
        Command::Jobs(args) => jobs::run(&context, args).await,
        Command::Model(command) => model::run(&context, command).await,
        Command::Alias(command) => alias::run(&context, command).await,
        Command::Eval(args) => eval::run(&context, args).await,
        Command::Keys(command) => keys::run(&context, command),
        Command::Certs(args) => certs::run(&context, args),
        Command::Completions { shell } => print_line(&completions(shell)),
        Command::RuntimeLibrary => runtime_library::run(context.output).await,
        Command::Shard(forwarded) => omma_processes::shard_command(forwarded.flags).await,
        Command::Encoder(command) => omma_processes::encoder_command(*command).await,
        Command::Coordinator(forwarded) => omma_processes::coordinator_command(forwarded.flags).await,
    }
}

/// Returns the completion script. It is buffered because the generator panics if it writes to a closed pipe.
fn completions(shell: Shell) -> String {
    let mut script = Vec::new();
    // `Cli` forwards the flags of these two commands unparsed. Substitute their real definitions, so that the shell
    // can complete those flags, too.
    let mut command = Cli::command()
        .mut_subcommand("shard", |_| {
            hide_client_flags(omma_processes::ShardCommand::command().name("shard"))
        })
        .mut_subcommand("coordinator", |_| {
            hide_client_flags(omma_processes::CoordinatorCommand::command().name("coordinator"))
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
    fn every_command_takes_the_collection_as_the_same_option() {
        let root = Cli::command();
        let mut commands = vec![&root];
        while let Some(command) = commands.pop() {
            for option in command.get_arguments().filter(|option| option.get_id() == "collection") {
                let names = (option.get_short(), option.get_long());
                assert_eq!(names, (Some('c'), Some("collection")), "{command}");
            }
            commands.extend(command.get_subcommands());
        }

        let error = Cli::from_args(["omma", "collection", "show", "shop"]).unwrap_err();
        assert!(error.to_string().contains("-c NAME"), "{error}");
    }

    #[test]
    fn server_commands_reject_client_flags() {
        assert!(
            Cli::from_args(["omma", "serve"]).is_ok() && Cli::from_args(["omma", "--api-key", "k", "status"]).is_ok()
        );
        for line in [
            "serve --api-key k",
            "--api-key k serve",
            "--ca a.pem demo",
            "demo --ca a.pem",
            "--endpoint x serve",
        ] {
            let error = Cli::from_args(["omma"].into_iter().chain(line.split(' ')))
                .unwrap_err()
                .to_string();
            assert!(error.contains("only applies to client commands"), "{line}: {error}");
        }

        let help = Cli::try_parse_from(["omma", "serve", "--help"])
            .unwrap_err()
            .to_string();
        assert!(help.contains("--api-keys") && !help.contains("--api-key "), "{help}");
    }

    #[test]
    fn global_flags_may_follow_the_command() {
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
    fn help_lists_global_options_last() {
        let mut commands = vec![Cli::command()];
        commands[0].build();
        while let Some(mut command) = commands.pop() {
            let help = command.render_help().to_string();
            let (local, global) = help.split_once("Global options:").unwrap();
            for option in command.get_arguments().filter(|option| !option.is_hide_set()) {
                let section = if option.is_global_set() { global } else { local };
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
        for (command, prefix, expected) in [
            ("collection", "add-m", "add-model"),
            ("search", "--only", "--only-matches"),
            ("shard", "--adv", "--advertise"),
        ] {
            let press_tab = r#". "$0"; COMP_WORDS=(omma $1 $2) COMP_CWORD=2; _omma omma $2 $1; echo "${COMPREPLY[@]}""#;
            let mut bash = std::process::Command::new("bash");
            let output = bash
                .args(["-c", press_tab])
                .arg(script.path())
                .args([command, prefix])
                .output()
                .unwrap();
            assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), expected, "{output:?}");
        }
    }

    #[test]
    fn usage_errors_do_not_quote_passwords() {
        for arguments in [
            &["omma", "serve", "rtsp://user:secret@camera/live"][..],
            &["omma", "serve", "--originals=door=rtsp://user:secret@camera/live?a=b"],
            &["omma", "status", "https://user:secret@camera/live"],
            &["omma", "serve", "rtsp://camera/live?password=secret"],
            &["omma", "serve", "rtsp://camera/user=admin_password=secret"],
            &["omma", "rtsp://user:secret@camera/live"],
            &["omma", "serve", "rtsp://user:#/?@secret@camera/live"],
        ] {
            let message = Cli::from_args(arguments).unwrap_err().to_string();
            assert!(message.contains("://camera"), "{message}");
            assert!(!message.contains("secret"), "{message}");
        }
    }

    #[test]
    fn a_search_needs_a_query() {
        for valid_args in [
            &["omma", "search", "a.jpg"][..],
            &["omma", "search", "--id", "a"],
            &["omma", "search", "--keywords", "boot", "--order-by", "-price"],
            &[
                "omma",
                "search",
                "--text",
                "a red bicycle",
                "--negative-id",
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
                "--negative",
                "c.jpg",
                "--negative-weight",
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
            assert!(Cli::try_parse_from(valid_args).is_ok(), "{valid_args:?}");
        }
        for invalid_args in [
            &["omma", "search"][..],
            &["omma", "search", "--exclude", "snow"],
            &["omma", "search", "a.jpg", "--copies", "--facet", "brand"],
            &["omma", "search", "--negative-text", "snow"],
            &["omma", "search", "a.jpg", "-k", "0"],
            &["omma", "search", "a.jpg", "--model", "a:0"],
            &["omma", "search", "a.jpg", "--model", "a,"],
            &["omma", "search", "a.jpg", "-k", "1001"],
            &["omma", "search", "a.jpg", "--min-score", "1.5"],
            &["omma", "search", "a.jpg", "--consistency", "strong"],
        ] {
            assert!(Cli::try_parse_from(invalid_args).is_err(), "{invalid_args:?}");
        }
    }

    #[test]
    fn server_flags_are_forwarded() {
        let cli = Cli::parse_from(["omma", "shard", "--data", "x", "--help"]);
        let Command::Shard(forwarded) = cli.command else {
            panic!("not a shard")
        };
        assert_eq!(forwarded.flags, ["--data", "x", "--help"]);
    }
}

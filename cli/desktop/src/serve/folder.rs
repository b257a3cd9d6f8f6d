//! The work that `omma serve FOLDER` adds to the servers: it indexes and watches the folder, and upgrades the model.
//!
//! This code is an ordinary client of the public API, like `omma index --watch` and `omma collection add-model`.

use std::error::Error;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use glob::Pattern;
use indicatif::ProgressBar;
use omma_cli_common::flags::CollectionArg;
use omma_client::Omma;
use omma_client::proto::Collection;
use omma_common::ids::check_collection_name;
use omma_common::shutdown::Shutdown;
use omma_desktop_routes::{Activities, ActivityKind};
use omma_sync::{Event, Observer, Options, PruneMode, parse_pattern};
use omma_terminal::Context;
use omma_terminal::args::EncoderArgs;
use omma_terminal::exit::CliError;
use omma_terminal::output::{Output, print_note};
use tokio::sync::Notify;

use super::ServeArgs;
use crate::browser;
use crate::model_upgrade::{UpgradeArgs, UpgradeLock, UpgradeState, follow_earlier_backfill};
use crate::originals::OriginalsFolders;
use crate::web_progress::WebProgress;

#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Options for FOLDER")]
pub(super) struct FolderArgs {
    #[command(flatten)]
    pub(super) target: CollectionArg,
    /// Skip files and folders that match this name ("*.cr2", "drafts") or path ("2019/*/small"). Can be repeated.
    #[arg(long, value_name = "GLOB", value_parser = parse_pattern, requires = "folder")]
    exclude: Vec<Pattern>,
    /// Skip videos.
    #[arg(long, requires = "folder")]
    no_videos: bool,
    /// Which images to remove from the index when their files are missing.
    #[arg(long, value_name = "SCOPE", default_value = "few", requires = "folder")]
    prune: PruneMode,
    /// The previous path of FOLDER. Use it with the old --data to keep the index of a folder that has moved.
    #[arg(long, value_name = "OLD_FOLDER", requires = "folder", requires = "data")]
    moved_from: Option<PathBuf>,
    /// Index expired images again.
    #[arg(long, requires = "folder")]
    include_expired: bool,
    /// Do not open the web UI in a browser.
    #[arg(long, requires = "folder")]
    no_open: bool,
    #[command(flatten)]
    upgrade: UpgradeArgs,
}

/// A folder that is kept indexed while the server runs.
#[derive(Debug)]
pub(super) struct ServedFolder {
    path: PathBuf,
    args: FolderArgs,
    encoder: EncoderArgs,
    /// The settings for connecting to the coordinator in this process.
    context: Context,
    activities: Activities,
    originals: Arc<OriginalsFolders>,
}

impl ServedFolder {
    /// Returns `None` if `args` has no FOLDER. `data_folder` must exist.
    pub(super) fn from_args(
        context: &Context,
        args: &ServeArgs,
        data_folder: &Path,
        activities: &Activities,
        originals: &Arc<OriginalsFolders>,
    ) -> Result<Option<Self>, CliError> {
        let Some(path) = &args.folder else {
            return Ok(None);
        };
        check_collection_name(&args.folder_args.target.collection)
            .map_err(|problem| CliError::Usage(format!("the collection's name {problem}")))?;
        if args.requires_credentials() && context.global.api_key.is_none() {
            return Err(CliError::Usage(
                "to index FOLDER with authentication, set OMMA_API_KEY to a key with the roles read, write and admin"
                    .into(),
            ));
        }

        let mut folder_args = args.folder_args.clone();
        let data_folder = data_folder.canonicalize().map_err(CliError::read_error(data_folder))?;
        if let Some(pattern) = data_folder_pattern(path, &data_folder).map_err(CliError::Usage)? {
            folder_args.exclude.push(pattern);
        }

        let mut context = context.clone();
        context.global.endpoint = format!(
            "{}://{}",
            args.security.public_tls.scheme(),
            local_address(&args.listen)
        );
        Ok(Some(Self {
            path: path.clone(),
            args: folder_args,
            encoder: args.encoder.clone(),
            context,
            activities: activities.clone(),
            originals: Arc::clone(originals),
        }))
    }

    /// Keeps the folder indexed until `stop` fires. Errors are only printed, so that the server continues to serve the
    /// images that it has.
    pub(super) async fn run(self, web_ui_url: Option<&str>, stop: &Shutdown) {
        if let Err(error) = self.index_and_upgrade(web_ui_url, stop).await
            && !stop.has_begun()
        {
            print_note(format!(
                "omma: stopped indexing {}: {error}\nThe server keeps running. To continue indexing, restart it, \
                 or use `omma index --watch`.",
                self.path.display()
            ));
        }
    }

    async fn index_and_upgrade(&self, web_ui_url: Option<&str>, stop: &Shutdown) -> Result<(), CliError> {
        let omma = self.context.connect().await?;
        let mut target = self.args.target.clone();
        let mut observer = IndexObserver {
            output: self.context.output,
            web_progress: WebProgress::default(),
            first_pass_done: Notify::new(),
        };
        let collection = omma_sync::ensure_collection(&omma, &target.collection, &observer).await?;

        // Resolve an alias once, so that indexing, originals, progress and the upgrade all use the same collection.
        if target.collection != collection.name {
            target.collection.clone_from(&collection.name);
            self.originals.set_alias_target(&collection.name, &self.path);
        }
        observer.web_progress = WebProgress::new(&self.activities, &collection.name);
        let observer = Arc::new(observer);

        if let Some(url) = web_ui_url
            && !self.args.no_open
        {
            browser::open(&format!("{url}/?collection={}", collection.name));
        }

        let options = Options {
            exclude: self.args.exclude.clone(),
            no_videos: self.args.no_videos,
            prune: Some(self.args.prune),
            moved_from: self.args.moved_from.clone(),
            include_expired: self.args.include_expired,
            keep_going: true,
            ..Options::watch_folder(self.path.clone(), target)
        };
        self.context
            .output
            .print_status(format!("Indexing {}. You can already search.", self.path.display()))?;
        let stop = Box::new(|| stop.clone());
        let mut indexer = omma_sync::run(&options, self.context.client_builder(), observer.clone(), stop);
        // If the indexer ends first, the upgrade is canceled. The next start resumes it.
        let result = tokio::select! {
            result = &mut indexer => result,
            () = Box::pin(self.upgrade_model(&omma, &collection, &observer)) => indexer.await,
        };
        Ok(result?)
    }

    async fn upgrade_model(&self, omma: &Omma, collection: &Collection, observer: &IndexObserver) {
        let web_progress = &observer.web_progress;
        match UpgradeState::from_collection(collection) {
            UpgradeState::NotNeeded => {}
            UpgradeState::Backfilling => follow_earlier_backfill(omma, &collection.name, web_progress).await,
            UpgradeState::NotStarted => {
                let node_count = 1;
                let Some(upgrade) = self.args.upgrade.plan(&self.encoder, node_count) else {
                    return;
                };
                let _lock = UpgradeLock::try_acquire(collection);
                let Some(model) = upgrade.with_web_progress(web_progress.clone()).download().await else {
                    return;
                };
                // The larger model makes each write several times slower, so first make all images searchable.
                observer.first_pass_done.notified().await;
                model.add_to(omma, &collection.name).await;
            }
        }
    }
}

/// Returns the address at which this machine can reach a server that listens on `listen`.
fn local_address(listen: &str) -> String {
    match listen.parse::<SocketAddr>() {
        Ok(address) if address.ip().is_unspecified() => format!("localhost:{}", address.port()),
        _ => listen.to_owned(),
    }
}

/// Returns the pattern that keeps the server's own files from being indexed, or `None` if they are not listed anyway.
/// Both paths must be canonical.
fn data_folder_pattern(image_folder: &Path, data_folder: &Path) -> Result<Option<Pattern>, String> {
    if data_folder == image_folder {
        return Err("--data is where Omma stores its index, so it must differ from FOLDER".into());
    }
    let Ok(relative_path) = data_folder.strip_prefix(image_folder) else {
        return Ok(None);
    };
    let is_hidden = relative_path
        .iter()
        .any(|name| name.as_encoded_bytes().starts_with(b"."));
    if is_hidden {
        return Ok(None);
    }
    parse_pattern(&Pattern::escape(&data_folder.to_string_lossy())).map(Some)
}

/// Prints the indexer's events as `omma index` does, and also shows its progress in the web UI.
#[derive(Debug)]
struct IndexObserver {
    output: Output,
    web_progress: WebProgress,
    /// Notified when the files that existed at startup have been indexed.
    first_pass_done: Notify,
}

impl Observer for IndexObserver {
    fn event(&self, event: Event<'_>) -> Result<(), Box<dyn Error + Send + Sync>> {
        match event {
            Event::Watching => {
                self.first_pass_done.notify_one();
                Ok(self.output.print_status("Watching the folder for changes.")?)
            }
            Event::CollectionCreated(_) | Event::WatchStopped { .. } => Ok(()),
            _ => self.output.event(event),
        }
    }

    fn note(&self, text: &str) {
        self.output.note(text);
    }

    fn progress(&self, file_count: u64) -> ProgressBar {
        let bar = self.output.progress(file_count);
        self.web_progress.mirror(ActivityKind::Indexing, &bar);
        bar
    }

    /// Declines every question, because a server must not wait for input.
    fn confirm(&self, _question: &str) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_address_is_reached_through_localhost() {
        assert_eq!(local_address("0.0.0.0:7700"), "localhost:7700");
        assert_eq!(local_address("[::]:7700"), "localhost:7700");
        assert_eq!(local_address("omma.test:7700"), "omma.test:7700");
    }

    #[test]
    fn only_a_visible_data_folder_inside_the_served_folder_is_excluded() {
        let pattern = |data_folder| data_folder_pattern(Path::new("/photos"), Path::new(data_folder));
        assert!(pattern("/photos/index").unwrap().is_some());
        assert!(pattern("/photos/.local/share/omma").unwrap().is_none());
        assert!(pattern("/photos-index").unwrap().is_none());
        assert!(pattern("/photos").is_err());
    }
}

//! Chooses how IDs are derived from paths, so that files keep the IDs that they got in earlier runs.
//!
//! An ID is a prefix followed by the file's path within the indexed folder. If a parent of that folder was indexed
//! before, paths are relative to that parent, which is called the base folder.
//!
//! The *sync state* is the local list of the files that earlier runs of `omma index` have indexed.

use std::path::{Path, PathBuf};

use omma_client::proto::Collection;

use crate::error::{SyncError, run_blocking};
use crate::observer::Observer;
use crate::options::Options;
use crate::sources::listing::FileSelection;
use crate::sources::skipped::ExcludePatterns;
use crate::sources::source::Source;
use crate::state::state_files::{find_base_folder, previous_prefix, transfer_sync_states};

/// Determines which files to list, and how to derive their IDs. A subfolder of an indexed folder keeps its existing
/// IDs. Without `--prefix`, the prefix of earlier runs is reused, so that images are not stored twice.
pub(super) async fn select_files(
    options: &Options,
    collection: &Collection,
    source: &Source,
    observer: &dyn Observer,
) -> Result<FileSelection, SyncError> {
    if let Some(from) = &options.moved_from {
        move_sync_states(from, collection, source, observer).await?;
    }

    let mut prefix = options.prefix.clone().unwrap_or_default();
    if prefix.ends_with(char::is_alphanumeric) {
        observer.note(&format!(
            "IDs will look like {prefix}IMG_0001.jpg; use --prefix {prefix}/ to separate the prefix with a slash"
        ));
    }

    let may_reuse_prefix = options.prefix.is_none();
    // Look for a base folder that was indexed with this prefix. If there is none, check whether earlier runs used a
    // different prefix, and look for a base folder with that prefix if it will be reused.
    let find_earlier_runs = {
        let collection = collection.clone();
        let source = source.clone();
        let prefix = prefix.clone();
        move || match find_base_folder(&collection, &source, &prefix) {
            None if collection.image_count() > 0 => {
                let old_prefix = previous_prefix(&collection, &source, &prefix);
                let base = match &old_prefix {
                    Some(old_prefix) if may_reuse_prefix => find_base_folder(&collection, &source, old_prefix),
                    _ => None,
                };
                (base, old_prefix)
            }
            base => (base, None),
        }
    };
    let (base, old_prefix) = run_blocking("looking for earlier runs", find_earlier_runs).await?;

    match old_prefix {
        Some(old_prefix) if may_reuse_prefix => {
            observer.note(&format!(
                "IDs begin with {old_prefix}, as in earlier runs over this folder; --prefix \"\" changes that"
            ));
            prefix = old_prefix;
        }
        Some(old_prefix) => {
            let old_flag = if old_prefix.is_empty() {
                "no --prefix".into()
            } else {
                format!("--prefix {old_prefix}")
            };
            let name = &collection.name;
            observer.note(&format!(
                "earlier runs over this folder had {old_flag}: {name} may now contain each image twice"
            ));
        }
        None => {}
    }
    if let Some(base) = &base {
        observer.note(&format!(
            "IDs are paths in {}, which was indexed before",
            base.display()
        ));
    }

    let folder = options.paths.first().map_or(Path::new(""), PathBuf::as_path);
    let exclude = ExcludePatterns::new(options.exclude.clone(), folder);
    Ok(FileSelection {
        prefix,
        exclude,
        base,
        no_videos: options.no_videos,
    })
}

/// Transfers the sync states of the folder `from` to `source`.
async fn move_sync_states(
    from: &Path,
    collection: &Collection,
    source: &Source,
    observer: &dyn Observer,
) -> Result<(), SyncError> {
    let Some(new_folder) = source.location().filter(|_| source.has_complete_listing()) else {
        return Err(SyncError::Usage(
            "--moved-from needs a folder, a bucket or a file with URLs, not single files or a pipe".into(),
        ));
    };

    let collection = collection.clone();
    let old_folder = from.to_owned();
    let transfer_result = run_blocking("moving the list of indexed files", move || {
        transfer_sync_states(&collection, &old_folder, &new_folder)
    })
    .await?;
    let had_sync_states = transfer_result.map_err(SyncError::io("move the list of indexed files"))?;
    if !had_sync_states {
        observer.note(&format!(
            "this machine has no record of earlier runs over {}",
            from.display()
        ));
    }
    Ok(())
}

//! Chooses the ID prefix and base folder, so that files keep the IDs that they got in earlier runs.

use std::path::{Path, PathBuf};

use omma_client::proto::Collection;

use crate::error::{SyncError, blocking};
use crate::observer::Observer;
use crate::options::Options;
use crate::record::record_folder::{base_folder, previous_prefix, transfer_records};
use crate::sources::listing::FileSelection;
use crate::sources::skipped::Exclude;
use crate::sources::source::Source;

/// Determines which files to list, and how to derive their IDs. A subfolder of an indexed folder keeps its existing
/// IDs. Without `--prefix`, the prefix of earlier runs is reused, so that images are not stored twice.
pub(super) async fn select(
    args: &Options,
    collection: &Collection,
    source: &Source,
    observer: &dyn Observer,
) -> Result<FileSelection, SyncError> {
    if let Some(from) = &args.moved_from {
        move_records(from, collection, source, observer).await?;
    }

    let mut prefix = args.prefix.clone().unwrap_or_default();
    if prefix.ends_with(char::is_alphanumeric) {
        observer.note(&format!(
            "IDs begin like {prefix}IMG_0001.jpg; --prefix {prefix}/ makes it a folder"
        ));
    }

    let may_reuse_prefix = args.prefix.is_none();
    let find_earlier_runs = {
        let collection = collection.clone();
        let source = source.clone();
        let prefix = prefix.clone();
        move || match base_folder(&collection, &source, &prefix) {
            None if collection.image_count() > 0 => {
                let old_prefix = previous_prefix(&collection, &source, &prefix);
                let base = match &old_prefix {
                    Some(old_prefix) if may_reuse_prefix => base_folder(&collection, &source, old_prefix),
                    _ => None,
                };
                (base, old_prefix)
            }
            base => (base, None),
        }
    };
    let (base, old_prefix) = blocking("looking for earlier runs", find_earlier_runs).await?;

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
                "earlier runs over this folder had {old_flag}: {name} may have its images twice now"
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

    let folder = args.paths.first().map_or(Path::new(""), PathBuf::as_path);
    let exclude = Exclude::new(args.exclude.clone(), folder);
    Ok(FileSelection {
        prefix,
        exclude,
        base,
        no_videos: args.no_videos,
    })
}

/// Transfers the records of the folder `from` to `source`.
async fn move_records(
    from: &Path,
    collection: &Collection,
    source: &Source,
    observer: &dyn Observer,
) -> Result<(), SyncError> {
    let Some(to) = source.folder().filter(|_| source.is_exhaustive()) else {
        return Err(SyncError::Usage(
            "--moved-from needs a folder, a bucket or a file with URLs, not single files or a pipe".into(),
        ));
    };

    let collection = collection.clone();
    let old_folder = from.to_owned();
    let moved = blocking("moving the list of indexed files", move || {
        transfer_records(&collection, &old_folder, &to)
    })
    .await?;
    if !moved.map_err(SyncError::io("move the list of indexed files"))? {
        observer.note(&format!(
            "this machine has no record of earlier runs over {}",
            from.display()
        ));
    }
    Ok(())
}

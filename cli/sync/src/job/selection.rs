//! Chooses the ids for `omma index`: those that the same pictures got in earlier runs.

use std::path::{Path, PathBuf};

use omma_client::proto::Collection;

use crate::error::{SyncError, blocking};
use crate::observer::Observer;
use crate::options::Options;
use crate::record::record_folder::{base_folder, former_prefix, take_over};
use crate::sources::left_out::Exclude;
use crate::sources::picture_file::FileSelection;
use crate::sources::source::Source;

/// What to list, and the ids. A part of a folder that was indexed before has the ids that it has there. Without
/// `--prefix`, the prefix of earlier runs holds: the pictures would be stored twice otherwise.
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
            "ids begin like {prefix}IMG_0001.jpg; --prefix {prefix}/ makes it a folder"
        ));
    }
    let made = collection.clone();
    let part = source.clone();
    let start = prefix.clone();
    let is_free = args.prefix.is_none();
    let look = move || match base_folder(&made, &part, &start) {
        None if made.image_count() > 0 => {
            let former = former_prefix(&made, &part, &start);
            let base = former
                .as_ref()
                .filter(|_| is_free)
                .and_then(|former| base_folder(&made, &part, former));
            (base, former)
        }
        base => (base, None),
    };
    let (base, former) = blocking("looking for earlier runs", look).await?;
    match former {
        Some(former) if is_free => {
            observer.note(&format!(
                "ids begin with {former}, as in earlier runs over this folder; --prefix \"\" changes that"
            ));
            prefix = former;
        }
        Some(former) => {
            let before = if former.is_empty() {
                "no --prefix".into()
            } else {
                format!("--prefix {former}")
            };
            let name = &collection.name;
            observer.note(&format!(
                "earlier runs over this folder had {before}: {name} may have its pictures twice now"
            ));
        }
        None => {}
    }
    if let Some(base) = &base {
        observer.note(&format!(
            "ids are paths in {}, which was indexed before",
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

/// Gives what is known of the folder `from` to the source.
async fn move_records(
    from: &Path,
    collection: &Collection,
    source: &Source,
    observer: &dyn Observer,
) -> Result<(), SyncError> {
    let Some(to) = source.folder().filter(|_| source.is_whole()) else {
        return Err(SyncError::Usage(
            "--moved-from needs a folder, a bucket or a file with URLs, not single files or a pipe".into(),
        ));
    };
    let made = collection.clone();
    let former = from.to_owned();
    let moved = blocking("moving the list of indexed files", move || {
        take_over(&made, &former, &to)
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

//! Decides whether a backup may be restored under a collection name, and whether that continues an earlier restore.

use omma_cli_common::text::format_count;
use omma_client::Omma;
use omma_client::proto::Collection;
use omma_cluster::schema;
use omma_common::backup::unfinished_restore;
use omma_common::error::Reason;
use omma_terminal::exit::CliError;

use super::layout::BackupId;
use super::manifest::CollectionManifest;

/// What a restore finds under its collection name.
#[derive(Debug, PartialEq)]
pub(super) enum Target {
    /// No collection, or an empty one with the settings of the backup.
    Unused,
    /// The collection of an earlier restore of the same backup, which may have finished.
    Begun(Box<Collection>),
}

/// Returns the text with which the cluster marks a collection while `manifest` is restored into it.
pub(super) fn restore_id(id: &BackupId, manifest: &CollectionManifest) -> String {
    format!("{id}/{}", manifest.collection().name)
}

/// Looks up the collection `name`. Fails if restoring into it could lose images or settings.
pub(super) async fn inspect(
    omma: &Omma,
    name: &str,
    id: &BackupId,
    manifest: &CollectionManifest,
    resume: bool,
) -> Result<Target, CliError> {
    match omma.get_collection(name).await {
        Ok(existing) => classify(name, existing, id, manifest, resume).map_err(|problem| {
            CliError::Failed(format!(
                "{problem}. Use --as to restore a single collection under another name"
            ))
        }),
        Err(error) if error.reason() == Some(Reason::CollectionNotFound) => Ok(Target::Unused),
        Err(error) => Err(error.into()),
    }
}

fn classify(
    name: &str,
    existing: Collection,
    id: &BackupId,
    manifest: &CollectionManifest,
    resume: bool,
) -> Result<Target, String> {
    if existing.name != name {
        return Err(format!(
            "{name:?} is an alias of the collection {:?}, and a restore does not follow it",
            existing.name
        ));
    }

    let restore_id = restore_id(id, manifest);
    let has_same_backup = existing.restore.iter().any(|restore| restore.backup_id == restore_id);
    match unfinished_restore(&existing) {
        _ if has_same_backup && resume => Ok(Target::Begun(Box::new(existing))),
        Some(_) if has_same_backup && existing.image_count() == 0 => Ok(Target::Begun(Box::new(existing))),
        Some(_) if has_same_backup => Err(format!(
            "the restore of this backup into {name:?} is unfinished: if it was interrupted, continue it with --resume"
        )),
        Some(other_id) => Err(format!(
            "the collection {name:?} has an unfinished restore of another backup, {other_id:?}: continue that with \
             --resume and --backup, or delete the collection"
        )),
        None if has_same_backup && existing.image_count() > 0 => Err(format!(
            "this backup has already been restored into {name:?}, and --resume leaves that collection as it is"
        )),
        None => check_unused(name, &existing, manifest).map(|()| Target::Unused),
    }
}

/// Checks that the `existing` collection is empty, and has the settings of the backup.
fn check_unused(name: &str, existing: &Collection, manifest: &CollectionManifest) -> Result<(), String> {
    let differences = schema::incompatible_settings(existing, manifest.collection());
    if !differences.is_empty() {
        return Err(format!(
            "the collection {name:?} exists with other settings: {}",
            differences.join(", ")
        ));
    }
    if existing.image_count() > 0 {
        return Err(format!(
            "the collection {name:?} exists and has {}, and is not being restored from this backup",
            format_count(existing.image_count(), "image", "images")
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use omma_client::proto::{BackupMetadata, Field, FieldKind, RestoreStatus, VectorSpace};

    use super::*;

    #[test]
    fn only_a_restore_of_the_same_backup_is_continued() {
        let empty = Collection {
            name: "photos".into(),
            ..Collection::default()
        };
        let manifest = CollectionManifest {
            metadata: BackupMetadata {
                collection: Some(empty.clone()),
                subscriptions: Vec::new(),
            },
            images: 1_000,
            ..CollectionManifest::default()
        };
        let id = BackupId::now();
        let same = restore_id(&id, &manifest);
        let sibling = format!("{id}/videos");

        // The outcomes for an empty and a filled collection, each without and with --resume.
        for (mark, expected) in [
            (None, ["unused", "unused", "rejected", "rejected"]),
            (Some((&same, false)), ["begun", "begun", "rejected", "begun"]),
            (Some((&same, true)), ["unused", "begun", "rejected", "begun"]),
            (Some((&sibling, false)), ["rejected"; 4]),
            (Some((&sibling, true)), ["unused", "unused", "rejected", "rejected"]),
        ] {
            let outcome = |(image_count, resume)| {
                let existing = Collection {
                    image_count: Some(image_count),
                    restore: mark.map(|(backup_id, is_finished)| RestoreStatus {
                        backup_id: backup_id.clone(),
                        is_finished,
                    }),
                    ..empty.clone()
                };
                match classify("photos", existing, &id, &manifest, resume) {
                    Ok(Target::Unused) => "unused",
                    Ok(Target::Begun(_)) => "begun",
                    Err(_) => "rejected",
                }
            };
            let outcomes = [(0, false), (0, true), (1, false), (1, true)].map(outcome);
            assert_eq!(outcomes, expected, "{mark:?}");
        }

        let problem = classify("live", empty.clone(), &id, &manifest, true).unwrap_err();
        assert!(problem.contains("is an alias"), "{problem}");
        let other = Collection {
            without_thumbnails: true,
            ..empty
        };
        let problem = classify("photos", other, &id, &manifest, true).unwrap_err();
        assert!(problem.contains("without_thumbnails"), "{problem}");
    }

    #[test]
    fn embeddings_are_never_restored_into_another_field() {
        let with_field = |name: &str, space: &str, dimension| {
            let vector_space = Some(VectorSpace {
                id: space.into(),
                dimension,
            });
            let field = Field {
                name: name.into(),
                kind: FieldKind::Vector.into(),
                vector_space,
                ..Field::default()
            };
            Collection {
                name: "photos".into(),
                fields: vec![field],
                ..Collection::default()
            }
        };

        let metadata = BackupMetadata {
            collection: Some(with_field("own", "s", 2)),
            subscriptions: Vec::new(),
        };
        let manifest = CollectionManifest {
            metadata,
            images: 1,
            ..CollectionManifest::default()
        };
        assert_eq!(check_unused("photos", &with_field("own", "s", 2), &manifest), Ok(()));

        for other in [
            with_field("other", "s", 2),
            with_field("own", "t", 2),
            with_field("own", "s", 3),
        ] {
            assert!(
                check_unused("photos", &other, &manifest)
                    .unwrap_err()
                    .contains("its schema"),
                "{other:?}"
            );
        }
    }
}

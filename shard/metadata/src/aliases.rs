//! Commands that set and delete aliases, which are alternative names for collections.
//!
//! A collection and an alias cannot have the same name. A collection with an alias cannot be deleted, so every alias
//! names an existing collection.

use omma_common::ids::check_collection_name;
use omma_proto::v1::{Alias, Collection};
use omma_proto_internal::v1::{DeleteAlias, Metadata, MetadataRejection, SetAlias};

use crate::effect::{CommandResult, Effect};
use crate::lookup::{collection_position, live_collection};

/// Searches the aliases, which are sorted by name. As in [`slice::binary_search`], `Err` holds the insertion point.
fn alias_position(metadata: &Metadata, name: &str) -> Result<usize, usize> {
    metadata.aliases.binary_search_by(|alias| alias.name.as_str().cmp(name))
}

/// Checks that `name` is not the name of an alias.
///
/// # Errors
/// `IsAlias` if it is.
pub(crate) fn check_not_alias(metadata: &Metadata, name: &str) -> Result<(), MetadataRejection> {
    if alias_position(metadata, name).is_ok() {
        return Err(MetadataRejection::IsAlias);
    }
    Ok(())
}

/// Creates an alias or points it to another collection, as an idempotent compare-and-swap.
///
/// # Errors
/// `StaleEpoch`, the general rejection for outdated commands, if the alias does not point to `previous_collection`. For
/// a new alias, `previous_collection` must be empty. Also fails if the name is invalid or belongs to a collection, or
/// if the target does not exist or is being deleted.
pub(crate) fn set(metadata: &mut Metadata, set: SetAlias) -> CommandResult {
    let SetAlias {
        name,
        collection,
        previous_collection,
    } = set;
    // Alias names follow the same rules as collection names.
    if check_collection_name(&name).is_err() {
        return Err(MetadataRejection::Invalid);
    }
    if collection_position(metadata, &name).is_ok() {
        return Err(MetadataRejection::CollectionExists);
    }

    let target = live_collection(metadata, &collection)?.clone();
    match alias_position(metadata, &name) {
        Ok(position) if metadata.aliases[position].collection == collection => {
            return Ok(Effect::unchanged(target));
        }
        Ok(position) if metadata.aliases[position].collection == previous_collection => {
            metadata.aliases[position].collection = collection;
        }
        Err(position) if previous_collection.is_empty() => {
            metadata.aliases.insert(position, Alias { name, collection });
        }
        _ => return Err(MetadataRejection::StaleEpoch),
    }
    Ok(Effect::changed(target))
}

/// Deletes an alias.
///
/// # Errors
/// Fails if the alias does not exist, or no longer points to the collection that the command expects.
pub(crate) fn delete(metadata: &mut Metadata, delete: &DeleteAlias) -> CommandResult {
    let position = alias_position(metadata, &delete.name).map_err(|_| MetadataRejection::AliasNotFound)?;
    if metadata.aliases[position].collection != delete.collection {
        return Err(MetadataRejection::StaleEpoch);
    }

    metadata.aliases.remove(position);
    Ok(Effect::changed(Collection::default()))
}

#[cfg(test)]
mod tests {
    use omma_proto_internal::v1::DeleteCollection;
    use omma_proto_internal::v1::metadata_command::Command;
    use omma_proto_internal::v1::metadata_outcome::Outcome;

    use super::*;
    use crate::testing;

    fn run(metadata: &mut Metadata, command: Command) -> Result<Collection, MetadataRejection> {
        let index = metadata.version + 1;
        match testing::apply_at(metadata, index, command).outcome.unwrap() {
            Outcome::Done(collection) => Ok(collection),
            Outcome::Rejection(rejection) => Err(MetadataRejection::try_from(rejection).unwrap()),
        }
    }

    fn create(name: &str) -> Command {
        testing::create_collection_command(testing::collection(name))
    }

    fn set(name: &str, collection: &str, previous_collection: &str) -> Command {
        Command::SetAlias(SetAlias {
            name: name.into(),
            collection: collection.into(),
            previous_collection: previous_collection.into(),
        })
    }

    fn delete(name: &str, collection: &str) -> Command {
        Command::DeleteAlias(DeleteAlias {
            name: name.into(),
            collection: collection.into(),
        })
    }

    fn delete_collection(name: &str) -> Command {
        Command::DeleteCollection(DeleteCollection {
            name: name.into(),
            ..Default::default()
        })
    }

    #[test]
    fn an_alias_always_names_a_collection() {
        let mut metadata = testing::empty_cluster();
        for name in ["v1", "v2"] {
            run(&mut metadata, create(name)).unwrap();
        }
        assert_eq!(run(&mut metadata, set("live", "v1", "")).unwrap().uid, 1);
        let version = metadata.version;
        assert_eq!(run(&mut metadata, set("live", "v1", "")).unwrap().uid, 1, "a retry");
        assert_eq!(metadata.version, version);

        for (command, rejection) in [
            (create("live"), MetadataRejection::IsAlias),
            (set("v2", "v1", ""), MetadataRejection::CollectionExists),
            (set("other", "v3", ""), MetadataRejection::CollectionNotFound),
            (set("other", "live", ""), MetadataRejection::CollectionNotFound),
            (set("A b", "v1", ""), MetadataRejection::Invalid),
            (set("live", "v2", ""), MetadataRejection::StaleEpoch),
            (delete_collection("v1"), MetadataRejection::HasAlias),
            (delete_collection("live"), MetadataRejection::IsAlias),
            (delete("live", "v2"), MetadataRejection::StaleEpoch),
            (delete("other", "v1"), MetadataRejection::AliasNotFound),
        ] {
            assert_eq!(run(&mut metadata, command.clone()), Err(rejection), "{command:?}");
        }

        assert_eq!(run(&mut metadata, set("live", "v2", "v1")).unwrap().uid, 2);
        run(&mut metadata, delete_collection("v1")).unwrap();
        assert_eq!(
            run(&mut metadata, set("live", "v1", "v2")),
            Err(MetadataRejection::CollectionNotFound)
        );

        run(&mut metadata, delete("live", "v2")).unwrap();
        run(&mut metadata, delete_collection("v2")).unwrap();
        assert!(metadata.aliases.is_empty());
    }
}

//! Aliases: other names of collections. Pure.
//!
//! A collection and an alias cannot have the same name. A collection with an alias cannot be deleted, so every alias names an
//! existing collection.

use omma_common::ids::check_collection_name;
use omma_proto::internal::v1::{DeleteAlias, Metadata, MetadataRefusal, SetAlias};
use omma_proto::v1::{Alias, Collection};

use super::effect::{Applied, done, live_collection, position};

fn alias_position(metadata: &Metadata, name: &str) -> Result<usize, usize> {
    metadata.aliases.binary_search_by(|alias| alias.name.as_str().cmp(name))
}

/// Refuses a name that is an alias.
pub(super) fn check_free(metadata: &Metadata, name: &str) -> Result<(), MetadataRefusal> {
    if alias_position(metadata, name).is_ok() {
        Err(MetadataRefusal::IsAlias)
    } else {
        Ok(())
    }
}

/// Creates an alias, or gives it another collection. Repeating it has no effect.
pub(super) fn set(metadata: &mut Metadata, set: SetAlias) -> Applied {
    let SetAlias {
        name,
        collection,
        previous_collection,
    } = set;
    if check_collection_name(&name).is_err() {
        return Err(MetadataRefusal::Invalid);
    }
    if position(metadata, &name).is_ok() {
        return Err(MetadataRefusal::CollectionExists);
    }
    let named = live_collection(metadata, &collection)?.clone();
    match alias_position(metadata, &name) {
        Ok(at) if metadata.aliases[at].collection == collection => return done(named, false),
        Ok(at) if metadata.aliases[at].collection == previous_collection => {
            metadata.aliases[at].collection = collection;
        }
        Err(at) if previous_collection.is_empty() => {
            metadata.aliases.insert(at, Alias { name, collection });
        }
        _ => return Err(MetadataRefusal::StaleEpoch),
    }
    done(named, true)
}

pub(super) fn delete(metadata: &mut Metadata, delete: &DeleteAlias) -> Applied {
    let at = alias_position(metadata, &delete.name).map_err(|_| MetadataRefusal::AliasNotFound)?;
    if metadata.aliases[at].collection != delete.collection {
        return Err(MetadataRefusal::StaleEpoch);
    }
    metadata.aliases.remove(at);
    done(Collection::default(), true)
}

#[cfg(test)]
mod tests {
    use omma_proto::internal::v1::metadata_command::Command;
    use omma_proto::internal::v1::metadata_outcome::Outcome;
    use omma_proto::internal::v1::{MarkCollectionDeleting, MetadataCommand};

    use super::*;
    use crate::metadata::state::apply;
    use crate::metadata::testing;

    fn run(metadata: &mut Metadata, command: Command) -> Result<Collection, MetadataRefusal> {
        let index = metadata.version + 1;
        match apply(
            metadata,
            index,
            MetadataCommand {
                command: Some(command),
                request: None,
            },
        )
        .outcome
        .unwrap()
        {
            Outcome::Done(collection) => Ok(collection),
            Outcome::Refusal(why) => Err(MetadataRefusal::try_from(why).unwrap()),
        }
    }

    fn create(name: &str) -> Command {
        testing::create(testing::collection(name))
    }

    fn set(name: &str, collection: &str, previous_collection: &str) -> Command {
        let [name, collection, previous_collection] = [name, collection, previous_collection].map(str::to_owned);
        Command::SetAlias(SetAlias {
            name,
            collection,
            previous_collection,
        })
    }

    fn delete(name: &str, collection: &str) -> Command {
        Command::DeleteAlias(DeleteAlias {
            name: name.into(),
            collection: collection.into(),
        })
    }

    fn drop_collection(name: &str) -> Command {
        Command::MarkCollectionDeleting(MarkCollectionDeleting {
            name: name.into(),
            time: None,
        })
    }

    #[test]
    fn an_alias_always_names_a_collection() {
        let mut m = Metadata {
            cluster_id: "c".into(),
            next_collection_uid: 1,
            ..Metadata::default()
        };
        for name in ["v1", "v2"] {
            run(&mut m, create(name)).unwrap();
        }
        assert_eq!(run(&mut m, set("live", "v1", "")).unwrap().uid, 1);
        let version = m.version;
        assert_eq!(run(&mut m, set("live", "v1", "")).unwrap().uid, 1, "a retry");
        assert_eq!(m.version, version);

        for (command, refusal) in [
            (create("live"), MetadataRefusal::IsAlias),
            (set("v2", "v1", ""), MetadataRefusal::CollectionExists),
            (set("other", "v3", ""), MetadataRefusal::CollectionNotFound),
            (set("other", "live", ""), MetadataRefusal::CollectionNotFound),
            (set("A b", "v1", ""), MetadataRefusal::Invalid),
            (set("live", "v2", ""), MetadataRefusal::StaleEpoch),
            (drop_collection("v1"), MetadataRefusal::HasAlias),
            (drop_collection("live"), MetadataRefusal::IsAlias),
            (delete("live", "v2"), MetadataRefusal::StaleEpoch),
            (delete("other", "v1"), MetadataRefusal::AliasNotFound),
        ] {
            assert_eq!(run(&mut m, command.clone()), Err(refusal), "{command:?}");
        }
        assert_eq!(run(&mut m, set("live", "v2", "v1")).unwrap().uid, 2);
        run(&mut m, drop_collection("v1")).unwrap();
        assert_eq!(
            run(&mut m, set("live", "v1", "v2")),
            Err(MetadataRefusal::CollectionDeleting)
        );
        run(&mut m, delete("live", "v2")).unwrap();
        run(&mut m, drop_collection("v2")).unwrap();
        assert!(m.aliases.is_empty());
    }
}

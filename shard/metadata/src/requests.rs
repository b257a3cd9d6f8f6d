//! Remembers the most recent client requests, which makes retries idempotent.
//!
//! Rejected requests are not remembered, because they had no effect.

use std::collections::BTreeMap;

use omma_cluster::uid::HasUid;
use omma_common::limits::MAX_REMEMBERED_REQUESTS;
use omma_proto::v1::Collection;
use omma_proto_internal::SharedList;
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{
    IdempotencyKey, Metadata, MetadataCommand, MetadataRejection, RememberedRequest, RestoreCollection,
    SubscriptionEntry, UpdateCollection,
};

use crate::effect::Effect;

fn idempotency_key(remembered: &RememberedRequest) -> Option<&IdempotencyKey> {
    remembered.command.as_ref()?.request.as_ref()
}

/// Returns the remembered request that `command` retries, or `None` if the command is new or has no request ID.
///
/// # Errors
/// `RequestIdReused` if the caller has used the same request ID for a different request.
pub(crate) fn find_original(
    metadata: &Metadata,
    command: &MetadataCommand,
) -> Result<Option<RememberedRequest>, MetadataRejection> {
    let Some(request) = &command.request else {
        return Ok(None);
    };
    let has_same_id = |other: &IdempotencyKey| other.caller == request.caller && other.request_id == request.request_id;
    let original = metadata
        .recent_requests
        .iter()
        .find(|remembered| idempotency_key(remembered).is_some_and(has_same_id));

    match original {
        None => Ok(None),
        Some(original) if idempotency_key(original) == Some(request) => {
            Ok(Some(with_current_settings(metadata, original.clone())))
        }
        Some(_) => Err(MetadataRejection::RequestIdReused),
    }
}

/// Adds the current synonyms and attribute types to a remembered collection. They are too large to be stored with each
/// request.
fn with_current_settings(metadata: &Metadata, mut request: RememberedRequest) -> RememberedRequest {
    let mut collections = metadata.collections.iter().flat_map(|entry| &entry.collection);
    if let Some(remembered) = &mut request.collection
        && let Some(current) = collections.find(|collection| collection.uid() == remembered.uid())
    {
        remembered.synonyms.clone_from(&current.synonyms);
        remembered.attribute_types.clone_from(&current.attribute_types);
    }
    request
}

/// Remembers an executed command if it has a request ID. Returns whether it was remembered.
pub(crate) fn remember(metadata: &mut Metadata, mut command: MetadataCommand, effect: &Effect) -> bool {
    if command.request.is_none() {
        return false;
    }

    strip_large_fields(&mut command);
    metadata.recent_requests.push(RememberedRequest {
        command: Some(command),
        collection: Some(Collection {
            synonyms: Vec::new(),
            attribute_types: Vec::new(),
            ..effect.collection.clone()
        }),
        job_id: effect.job_id,
    });
    if metadata.recent_requests.len() > MAX_REMEMBERED_REQUESTS {
        evict_one(&mut metadata.recent_requests);
    }
    true
}

/// Clears the parts of a command that may be large, such as filters and embeddings.
fn strip_large_fields(command: &mut MetadataCommand) {
    match &mut command.command {
        Some(Command::StartDeletion(start)) => start.filter = None,
        Some(Command::StartUpdate(start)) => start.update = Default::default(),
        Some(Command::CreateCollection(create)) => create.collection = None,
        Some(Command::UpdateCollection(update)) => *update = UpdateCollection::default(),
        Some(Command::RestoreCollection(restore)) => *restore = RestoreCollection::default(),
        Some(Command::CreateSubscription(entry)) => {
            let mut subscription = entry.subscription.take();
            if let Some(subscription) = &mut subscription {
                subscription.text = String::new();
                subscription.image_id = String::new();
            }
            *entry = SubscriptionEntry {
                subscription,
                ..Default::default()
            };
        }
        _ => {}
    }
}

/// Evicts the oldest request of the caller with the most requests, so that a busy caller cannot displace the requests
/// of other callers.
fn evict_one(requests: &mut SharedList<RememberedRequest>) {
    let caller = |request: &RememberedRequest| idempotency_key(request).map(|idempotency_key| idempotency_key.caller);
    let mut counts: BTreeMap<Option<u64>, usize> = BTreeMap::new();
    for request in requests.iter() {
        *counts.entry(caller(request)).or_default() += 1;
    }

    let max_count = counts.values().max();
    if let Some(oldest) = requests
        .iter()
        .position(|request| counts.get(&caller(request)) == max_count)
    {
        requests.remove(oldest);
    }
}

#[cfg(test)]
mod tests {
    use omma_common::limits::*;
    use omma_proto::v1::{Field, FieldKind, VectorSpace};
    use omma_proto_internal::v1::metadata_outcome::Outcome;
    use omma_proto_internal::v1::{MetadataOutcome, SetAlias, SetMovesPaused};
    use omma_raft::LogIndex;
    use prost::Message;

    use super::*;
    use crate::state::apply;
    use crate::state_machine::MAX_SNAPSHOT_BYTES;
    use crate::testing;

    fn run(metadata: &mut Metadata, caller: u64, request_id: &str, command: Command) -> MetadataOutcome {
        let command = MetadataCommand {
            command: Some(command),
            request: None,
        };
        let fingerprint = blake3::hash(&command.encode_to_vec()).as_bytes()[..16].to_vec().into();
        let request = Some(IdempotencyKey {
            caller,
            request_id: request_id.to_owned(),
            fingerprint,
        });
        apply(
            metadata,
            LogIndex(metadata.version + 1),
            MetadataCommand { request, ..command },
        )
    }

    fn pause(paused: bool) -> Command {
        Command::SetMovesPaused(SetMovesPaused { paused })
    }

    #[test]
    fn a_request_id_belongs_to_one_request_of_one_caller() {
        let mut metadata = testing::empty_cluster();
        assert_eq!(run(&mut metadata, 1, "a", pause(true)).first_command, None);
        run(&mut metadata, 1, "b", pause(false));

        let before = metadata.clone();
        assert_eq!(
            run(&mut metadata, 1, "a", pause(true)).first_command.unwrap().command,
            Some(pause(true))
        );
        let reused = Outcome::Rejection(MetadataRejection::RequestIdReused.into());
        assert_eq!(run(&mut metadata, 1, "b", pause(true)).outcome, Some(reused));
        assert_eq!(metadata, before);

        run(&mut metadata, 2, "a", pause(true));
        assert!(metadata.moves_paused);
    }

    #[test]
    fn synonyms_are_stored_once_but_returned_to_a_retry() {
        let mut metadata = testing::empty_cluster();
        let create = testing::create_collection_command(Collection {
            synonyms: vec!["sofa, couch".into(); 1000],
            ..testing::collection("c")
        });

        let first_attempt = run(&mut metadata, 1, "a", create.clone());
        assert!(metadata.recent_requests[0].encoded_len() < 1000);
        assert_eq!(run(&mut metadata, 1, "a", create).outcome, first_attempt.outcome);
    }

    #[test]
    fn a_busy_caller_only_displaces_its_own_requests() {
        let mut metadata = testing::empty_cluster();
        run(&mut metadata, 1, "quiet", pause(true));
        for i in 0..MAX_REMEMBERED_REQUESTS + 10 {
            run(&mut metadata, 2, &i.to_string(), pause(false));
        }

        assert_eq!(metadata.recent_requests.len(), MAX_REMEMBERED_REQUESTS);
        assert!(run(&mut metadata, 1, "quiet", pause(true)).first_command.is_some());
        assert!(run(&mut metadata, 2, "0", pause(false)).first_command.is_none());
    }

    /// Returns a name of exactly `bytes` bytes: a one-letter prefix, and `number` padded with zeros.
    fn padded_name(prefix: &str, number: usize, bytes: usize) -> String {
        format!("{prefix}{number:0>width$}", width = bytes - 1)
    }

    /// Returns a collection with the maximum number of fields, in which every setting has its maximum size.
    fn largest_collection(name: &str, number: usize) -> Collection {
        let vector_space = Some(VectorSpace {
            id: padded_name("r", number, MAX_REQUEST_ID_BYTES),
            dimension: MAX_DIMENSION,
        });
        let field = |position| {
            let name = padded_name("v", position, MAX_COLLECTION_NAME_BYTES);
            match position {
                ..MAX_VECTOR_FIELDS => Field {
                    vector_space: vector_space.clone(),
                    ..testing::client_supplied_field(&name)
                },
                _ => Field {
                    source: name.clone(),
                    name,
                    kind: FieldKind::Number.into(),
                    ..Field::default()
                },
            }
        };

        Collection {
            embedding_field: field(0).name,
            create_time: Some(std::time::SystemTime::now().into()),
            tenant: name.to_owned(),
            quantization: 3,
            index: 2,
            without_thumbnails: true,
            keep_gps: true,
            target_recall: Some(0.9),
            tombstone_retention: omma_common::limits::MAX_TOMBSTONE_RETENTION.try_into().ok(),
            text_attributes: vec![padded_name("t", number, MAX_TEXT_ATTRIBUTE_NAME_BYTES); MAX_TEXT_ATTRIBUTES],
            synonyms: vec![padded_name("s", number, (MAX_SETTINGS_KIB << 10) / MAX_COLLECTIONS)],
            image_url: padded_name("u", number, MAX_IMAGE_URL_BYTES),
            expiry_attribute: padded_name("e", number, MAX_ATTRIBUTE_NAME_BYTES),
            ..testing::collection_with_fields(name, (0..MAX_FIELDS).map(field).collect())
        }
    }

    /// The metadata is sent as one message, and its snapshot is a single chunk, so it must stay well below both limits.
    #[test]
    fn the_largest_metadata_that_clients_can_create_is_below_half_the_size_limit() {
        let mut metadata = testing::empty_cluster();
        for number in 0..MAX_COLLECTIONS.max(MAX_ALIASES) {
            let name = padded_name("c", number, MAX_COLLECTION_NAME_BYTES);
            let request_id = padded_name("r", number, MAX_REQUEST_ID_BYTES);
            let create = testing::create_collection_command(largest_collection(&name, number));
            run(&mut metadata, u64::MAX, &request_id, create);

            let set_alias = SetAlias {
                name: padded_name("a", number, MAX_COLLECTION_NAME_BYTES),
                collection: name,
                previous_collection: String::new(),
            };
            testing::apply_at(&mut metadata, 1, Command::SetAlias(set_alias));
        }

        assert_eq!(metadata.collections.len(), MAX_COLLECTIONS);
        assert_eq!(metadata.aliases.len(), MAX_ALIASES);
        assert_eq!(metadata.recent_requests.len(), MAX_REMEMBERED_REQUESTS);
        let size = metadata.encoded_len();
        assert!(size < MAX_SNAPSHOT_BYTES.min(MAX_MESSAGE_BYTES) / 2, "{size} bytes");
    }
}

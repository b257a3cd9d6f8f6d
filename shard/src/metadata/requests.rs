//! Remembers the latest requests of clients, so that a retry has no second effect. Pure.
//!
//! Refused requests are not remembered: they had no effect.

use std::collections::BTreeMap;

use omma_common::limits::MAX_REMEMBERED_REQUESTS;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::{
    Metadata, MetadataCommand, MetadataRefusal, RememberedRequest, RequestIdentity, RestoreCollection,
    SubscriptionEntry,
};
use omma_proto::v1::Subscription;

use super::effect::Effect;

fn identity(remembered: &RememberedRequest) -> Option<&RequestIdentity> {
    remembered.command.as_ref()?.request.as_ref()
}

/// What is remembered of a command whose request id is known; `None` if it is new.
pub(super) fn repeat(
    metadata: &Metadata,
    command: &MetadataCommand,
) -> Option<Result<RememberedRequest, MetadataRefusal>> {
    let request = command.request.as_ref()?;
    let has_id = |other: &RequestIdentity| other.caller == request.caller && other.request_id == request.request_id;
    let first = metadata
        .requests
        .iter()
        .find(|first| identity(first).is_some_and(has_id))?;
    Some(if identity(first) == Some(request) {
        Ok(first.clone())
    } else {
        Err(MetadataRefusal::RequestIdReused)
    })
}

/// Remembers a command that was executed, if it is a client's request. Returns whether it is.
pub(super) fn remember(metadata: &mut Metadata, mut command: MetadataCommand, effect: &Effect) -> bool {
    if command.request.is_none() {
        return false;
    }
    // Filters and embeddings may be large.
    match &mut command.command {
        Some(Command::StartDeletion(start)) => start.filter = None,
        Some(Command::StartUpdate(start)) => start.update = Default::default(),
        Some(Command::RestoreCollection(restore)) => *restore = RestoreCollection::default(),
        Some(Command::CreateSubscription(new)) => {
            let short = |own| Subscription {
                text: String::new(),
                image_id: String::new(),
                ..own
            };
            *new = SubscriptionEntry {
                subscription: new.subscription.take().map(short),
                ..Default::default()
            };
        }
        _ => {}
    }
    let (collection, job_id) = (Some(effect.collection.clone()), effect.job_id);
    metadata.requests.push(RememberedRequest {
        command: Some(command),
        collection,
        job_id,
    });
    if metadata.requests.len() > MAX_REMEMBERED_REQUESTS {
        forget_one(&mut metadata.requests);
    }
    true
}

/// Forgets the oldest request of the caller who has the most, so that a busy caller does not displace the others.
fn forget_one(requests: &mut Vec<RememberedRequest>) {
    let caller = |request: &RememberedRequest| identity(request).map(|identity| identity.caller);
    let mut counts = BTreeMap::<_, usize>::new();
    requests
        .iter()
        .for_each(|request| *counts.entry(caller(request)).or_default() += 1);
    let most = counts.values().max();
    if let Some(oldest) = requests.iter().position(|request| counts.get(&caller(request)) == most) {
        requests.remove(oldest);
    }
}

#[cfg(test)]
mod tests {
    use omma_common::limits::*;
    use omma_proto::internal::v1::metadata_outcome::Outcome;
    use omma_proto::internal::v1::{MetadataOutcome, SetAlias, SetMovesPaused};
    use omma_proto::v1::{Collection, Field, FieldKind, VectorSpace};
    use prost::Message;

    use super::*;
    use crate::metadata::state::apply;
    use crate::metadata::state_machine::MAX_SNAPSHOT_BYTES;
    use crate::metadata::testing;

    fn cluster() -> Metadata {
        Metadata {
            cluster_id: "c".into(),
            next_collection_uid: 1,
            ..Metadata::default()
        }
    }

    fn run(metadata: &mut Metadata, caller: u64, request_id: &str, command: Command) -> MetadataOutcome {
        let command = MetadataCommand {
            command: Some(command),
            request: None,
        };
        let fingerprint = blake3::hash(&command.encode_to_vec()).as_bytes()[..16].to_vec().into();
        let request = Some(RequestIdentity {
            caller,
            request_id: request_id.to_owned(),
            fingerprint,
        });
        apply(metadata, metadata.version + 1, MetadataCommand { request, ..command })
    }

    fn pause(paused: bool) -> Command {
        Command::SetMovesPaused(SetMovesPaused { paused })
    }

    #[test]
    fn a_request_id_belongs_to_one_request_of_one_caller() {
        let mut m = cluster();
        assert_eq!(run(&mut m, 1, "a", pause(true)).first_command, None);
        run(&mut m, 1, "b", pause(false));
        let before = m.clone();
        assert_eq!(
            run(&mut m, 1, "a", pause(true)).first_command.unwrap().command,
            Some(pause(true))
        );
        let reused = Outcome::Refusal(MetadataRefusal::RequestIdReused.into());
        assert_eq!(run(&mut m, 1, "b", pause(true)).outcome, Some(reused));
        assert_eq!(m, before);
        run(&mut m, 2, "a", pause(true));
        assert!(m.moves_paused);
    }

    #[test]
    fn a_busy_caller_only_displaces_its_own_requests() {
        let mut m = cluster();
        run(&mut m, 1, "quiet", pause(true));
        for i in 0..MAX_REMEMBERED_REQUESTS + 10 {
            run(&mut m, 2, &i.to_string(), pause(false));
        }
        assert_eq!(m.requests.len(), MAX_REMEMBERED_REQUESTS);
        assert!(run(&mut m, 1, "quiet", pause(true)).first_command.is_some());
        assert!(run(&mut m, 2, "0", pause(false)).first_command.is_none());
    }

    /// The metadata travel as one message, and as a snapshot of one chunk.
    #[test]
    fn the_largest_metadata_that_clients_can_make_fit_into_half_a_snapshot() {
        let mut m = cluster();
        let longest = |prefix: &str, i: usize, bytes: usize| format!("{prefix}{i:0>width$}", width = bytes - 1);
        for i in 0..MAX_COLLECTIONS.max(MAX_ALIASES) {
            let name = longest("c", i, MAX_COLLECTION_NAME_BYTES);
            let request_id = longest("r", i, MAX_REQUEST_ID_BYTES);
            let vector_space = Some(VectorSpace {
                id: request_id.clone(),
                dimension: MAX_DIMENSION,
            });
            let field = |n| {
                let name = longest("v", n, MAX_COLLECTION_NAME_BYTES);
                match n {
                    ..MAX_VECTOR_FIELDS => Field {
                        vector_space: vector_space.clone(),
                        ..testing::supplied(&name)
                    },
                    _ => Field {
                        source: name.clone(),
                        name,
                        kind: FieldKind::Number.into(),
                        ..Field::default()
                    },
                }
            };
            let collection = Collection {
                embedding_field: field(0).name,
                create_time: Some(std::time::SystemTime::now().into()),
                tenant: name.clone(),
                quantization: 3,
                without_thumbnails: true,
                keep_gps: true,
                target_recall: Some(0.9),
                text_attributes: vec![longest("t", i, MAX_TEXT_ATTRIBUTES.1); MAX_TEXT_ATTRIBUTES.0],
                picture_url: longest("u", i, MAX_PICTURE_URL_BYTES),
                expiry_attribute: longest("e", i, MAX_ATTRIBUTE_NAME_BYTES),
                ..testing::collection_of(&name, (0..MAX_FIELDS).map(field).collect())
            };
            run(&mut m, u64::MAX, &request_id, testing::create(collection));
            let alias = longest("a", i, MAX_COLLECTION_NAME_BYTES);
            let set = SetAlias {
                name: alias,
                collection: name,
                previous_collection: String::new(),
            };
            apply(
                &mut m,
                1,
                MetadataCommand {
                    command: Some(Command::SetAlias(set)),
                    request: None,
                },
            );
        }
        let counts = (m.collections.len(), m.aliases.len(), m.requests.len());
        assert_eq!(counts, (MAX_COLLECTIONS, MAX_ALIASES, MAX_REMEMBERED_REQUESTS));
        assert!(
            m.encoded_len() < MAX_SNAPSHOT_BYTES.min(MAX_MESSAGE_BYTES) / 2,
            "{} bytes",
            m.encoded_len()
        );
    }
}

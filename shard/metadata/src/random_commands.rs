//! Generates commands for property tests. They use few names, so that most of them succeed.

use omma_cluster::uid::HasUid;
use omma_common::{filter, source};
use omma_proto::v1::{Collection, Field, JobState, Model, Subscription};
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{self as internal, IdempotencyKey, Metadata, MetadataCommand, SubscriptionEntry};
use prost_types::Timestamp;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use crate::deletion::uid_of;
use crate::feature_level::MAX_FEATURE_LEVEL;
use crate::testing::{client_supplied_field, collection, create_collection_command};

/// Returns the first command of a cluster.
pub(crate) fn form_cluster() -> Command {
    Command::FormCluster(internal::FormCluster {
        cluster_id: "c".into(),
        nodes: vec![node(1)],
        groups: vec![internal::Group {
            group_id: 1,
            ..Default::default()
        }],
        encoder_space: client_supplied_field("default").vector_space,
        feature_level: MAX_FEATURE_LEVEL,
        default_model: "default".into(),
    })
}

fn node(node_id: u64) -> internal::Node {
    internal::Node {
        node_id,
        address: format!("n{node_id}:1"),
        ..Default::default()
    }
}

/// Returns a subscription to the first field of `collection`, which must have four dimensions.
pub(crate) fn subscription(collection: &Collection, name: &str) -> SubscriptionEntry {
    SubscriptionEntry {
        collection_uid: collection.uid,
        subscription: Some(Subscription {
            name: name.into(),
            retention: Some(prost_types::Duration { seconds: 60, nanos: 0 }),
            ..Subscription::default()
        }),
        field_id: collection.fields.first().map_or(0, |field| field.id),
        embedding: vec![7; 16].into(),
        ..SubscriptionEntry::default()
    }
}

pub(crate) fn put_model(name: &str) -> Command {
    Command::PutModel(Model {
        name: name.into(),
        vector_space: client_supplied_field(name).vector_space,
        files: Vec::new(),
    })
}

pub(crate) fn idempotency_key(caller: u64, number: u64) -> IdempotencyKey {
    IdempotencyKey {
        caller,
        request_id: number.to_string(),
        ..IdempotencyKey::default()
    }
}

/// Returns a command that may change `metadata`. Half of the commands have a request ID.
pub(crate) fn random_command(metadata: &Metadata, rng: &mut StdRng) -> MetadataCommand {
    let command = match rng.random_range(0..4) {
        0 => collection_command(metadata, rng),
        1 => content_command(metadata, rng),
        2 => job_command(metadata, rng),
        _ => cluster_command(rng),
    };
    let request = idempotency_key(rng.random_range(0..3), rng.random_range(0..1000));
    MetadataCommand {
        command: Some(command),
        request: rng.random_bool(0.5).then_some(request),
    }
}

fn random_name(prefix: &str, rng: &mut StdRng) -> String {
    format!("{prefix}{}", rng.random_range(0..6))
}

fn random_collection(metadata: &Metadata, rng: &mut StdRng) -> Collection {
    let entry = metadata.collections.choose(rng);
    entry.and_then(|entry| entry.collection.clone()).unwrap_or_default()
}

fn now(metadata: &Metadata) -> Option<Timestamp> {
    Some(Timestamp {
        seconds: metadata.version as i64,
        nanos: 0,
    })
}

fn collection_command(metadata: &Metadata, rng: &mut StdRng) -> Command {
    let name = random_name("c", rng);
    let tenant = random_name("t", rng);
    let deleted = metadata.deleted_collections.choose(rng);
    let selector = deleted.map(|deleted| internal::DeletedCollectionSelector {
        name: deleted.deletion.clone().unwrap_or_default().name,
        uid: uid_of(deleted).0,
        tenant: None,
    });
    match rng.random_range(0..9) {
        0 | 1 => create_collection_command(Collection {
            tenant,
            ..collection(&name)
        }),
        2 | 3 => Command::DeleteCollection(internal::DeleteCollection {
            name,
            purge_time: now(metadata).filter(|_| rng.random_bool(0.7)),
            delete_unused_models: true,
            ..Default::default()
        }),
        4 => Command::UndeleteCollection(internal::UndeleteCollection {
            selector,
            new_name: name,
        }),
        5 => Command::PurgeCollection(internal::PurgeCollection { selector }),
        6 => Command::RemoveCollection(internal::RemoveCollection {
            collection_uid: selector.map_or(0, |selector| selector.uid),
            last_group_id: 1,
        }),
        7 => Command::UpdateCollection(internal::UpdateCollection {
            name,
            tenant: Some(tenant),
            ..Default::default()
        }),
        _ => Command::RestoreCollection(internal::RestoreCollection {
            collection: Some(collection(&name)),
            subscriptions: ["s0", "s1"].map(|name| restored_subscription(name, rng)).into(),
            backup_id: String::new(),
        }),
    }
}

fn restored_subscription(name: &str, rng: &mut StdRng) -> SubscriptionEntry {
    let mut entry = subscription(&Collection::default(), name);
    let field = if rng.random_bool(0.9) { "v" } else { "unknown" };
    entry.subscription.get_or_insert_default().field = field.into();
    entry
}

/// Changes what belongs to a collection.
fn content_command(metadata: &Metadata, rng: &mut StdRng) -> Command {
    let target = random_collection(metadata, rng);
    let alias = metadata.aliases.choose(rng).map(|alias| alias.clone().into_inner());
    let alias = alias.unwrap_or_default();
    let model = random_name("m", rng);
    match rng.random_range(0..9) {
        0 | 1 => Command::CreateSubscription(subscription(&target, &random_name("s", rng))),
        2 => Command::DeleteSubscription(internal::DeleteSubscription {
            collection_uid: target.uid,
            name: random_name("s", rng),
        }),
        3 => Command::SetAlias(internal::SetAlias {
            name: random_name("a", rng),
            collection: target.name,
            previous_collection: String::new(),
        }),
        4 => Command::SetAlias(internal::SetAlias {
            name: alias.name,
            collection: target.name,
            previous_collection: alias.collection,
        }),
        5 => Command::DeleteAlias(internal::DeleteAlias {
            name: alias.name,
            collection: alias.collection,
        }),
        6 | 7 => Command::AddField(internal::AddField {
            collection: target.name,
            field: Some(Field {
                source: source::MODEL.into(),
                model: model.clone(),
                background: rng.random_bool(0.3),
                ..client_supplied_field(&model)
            }),
            time: now(metadata),
        }),
        _ => Command::DropField(internal::DropField {
            collection: target.name,
            field: model,
            time: now(metadata),
        }),
    }
}

fn job_command(metadata: &Metadata, rng: &mut StdRng) -> Command {
    let collection_uid = random_collection(metadata, rng).uid().0;
    let job_id = metadata.jobs.choose(rng).map_or(0, |job| job.id);
    let time = now(metadata);
    match rng.random_range(0..6) {
        0 => Command::StartDeletion(internal::StartDeletion {
            collection_uid,
            filter: Some(filter::exists("a")),
            time,
        }),
        1 => Command::StartDuplicates(internal::StartDuplicates { collection_uid, time }),
        2 => Command::SetJobState(internal::SetJobState {
            job_id,
            state: [JobState::Paused, JobState::Running, JobState::Cancelled][rng.random_range(0..3)].into(),
            time,
        }),
        3 => Command::FailJob(internal::FailJob {
            job_id,
            ..Default::default()
        }),
        _ => report_job(job_id, time, rng.random_bool(0.5)),
    }
}

pub(crate) fn report_job(job_id: u64, report_time: Option<Timestamp>, finished: bool) -> Command {
    Command::ReportJob(internal::ReportJob {
        job_id,
        part: Some(internal::JobProgress {
            slots: vec![internal::SlotRange { first: 0, last: 4095 }],
            group_id: 1,
            finished,
            report_time,
            ..Default::default()
        }),
        done_count: 1,
        counts: Vec::new(),
    })
}

fn cluster_command(rng: &mut StdRng) -> Command {
    let name = random_name("m", rng);
    match rng.random_range(0..7) {
        0 | 1 => put_model(&name),
        2 => Command::DeleteModel(internal::DeleteModel { name }),
        3 => Command::PutNode(internal::PutNode {
            node: Some(node(rng.random_range(1..9))),
        }),
        4 => Command::RequestErasure(internal::RequestErasure {}),
        // A few of these evict the earlier ones, and an evicted request may come back.
        _ => Command::SaveResponse(internal::SavedResponse {
            request: Some(idempotency_key(rng.random_range(0..3), rng.random_range(0..4))),
            response: vec![0; rng.random_range(100..250) << 10].into(),
        }),
    }
}

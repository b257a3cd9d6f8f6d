use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::filter;
use omma_common::limits::{MAX_CLASS_NAME_BYTES, MAX_CLASS_NAMES, MAX_PROJECTION_BYTES};
use omma_proto::v1::Subscription;
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::metadata_outcome::Outcome;
use omma_proto_internal::v1::{DeleteCollection, MetadataCommand, RestoreCollection, SetAlias};
use omma_raft::LogIndex;
use prost::Message;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use super::*;
use crate::random_commands::{form_cluster, random_command};
use crate::state;
use crate::state_machine::MAX_SNAPSHOT_BYTES;
use crate::testing::{apply_at, collection, create_collection_command, empty_cluster};

fn small_quotas() -> Quotas {
    Quotas {
        collections: 16,
        aliases: 16,
        subscriptions: 64,
        subscription_mib: 1,
        ..Quotas::default()
    }
}

/// Applies a command unless it exceeds a quota. The command must be valid.
fn run(metadata: &mut Metadata, quotas: &Quotas, command: Command) -> Result<(), ApiError> {
    let command = MetadataCommand {
        command: Some(command),
        request: None,
    };
    Ledger::default().dry_run(metadata, command.clone(), quotas)?;
    let outcome = state::apply(metadata, LogIndex(metadata.version + 1), command).outcome;
    assert!(matches!(outcome, Some(Outcome::Done(_))), "{outcome:?}");
    Ok(())
}

fn create_for(tenant: &str, name: &str) -> Command {
    create_collection_command(Collection {
        tenant: tenant.into(),
        ..collection(name)
    })
}

fn set_alias(name: &str, collection: &str) -> Command {
    Command::SetAlias(SetAlias {
        name: name.into(),
        collection: collection.into(),
        previous_collection: String::new(),
    })
}

fn subscription(collection_uid: CollectionUid, name: &str) -> SubscriptionEntry {
    SubscriptionEntry {
        collection_uid: collection_uid.0,
        subscription: Some(Subscription {
            name: name.into(),
            retention: Some(prost_types::Duration { seconds: 60, nanos: 0 }),
            ..Subscription::default()
        }),
        filter: filter::exists("a").encode_to_vec().into(),
        ..SubscriptionEntry::default()
    }
}

fn collections(metadata: &Metadata) -> Vec<Collection> {
    let entries = metadata.collections.iter();
    entries.filter_map(|entry| entry.collection.clone()).collect()
}

/// Creates collections until one is rejected, and returns their number.
fn fill(metadata: &mut Metadata, quotas: &Quotas, tenant: &str) -> usize {
    (0..99)
        .take_while(|n| run(metadata, quotas, create_for(tenant, &format!("{tenant}{n}"))).is_ok())
        .count()
}

#[test]
fn each_tenant_gets_half_of_the_unused_capacity() {
    let mut metadata = empty_cluster();
    let counts = ["a", "b", "c", "d", "e", "f"].map(|tenant| fill(&mut metadata, &small_quotas(), tenant));
    assert_eq!(counts, [8, 4, 2, 1, 1, 0]);
}

#[test]
fn collections_without_a_tenant_can_fill_the_cluster_and_be_deleted_under_a_lower_quota() {
    let mut metadata = empty_cluster();
    assert_eq!(fill(&mut metadata, &small_quotas(), ""), 16);

    let delete = Command::DeleteCollection(DeleteCollection {
        name: "0".into(),
        ..Default::default()
    });
    run(&mut metadata, &Quotas::default(), delete).unwrap();
}

#[test]
fn a_cluster_admin_is_only_limited_by_the_totals() {
    let admin = Quotas {
        ignore_tenant_limits: true,
        ..small_quotas()
    };
    assert_eq!(fill(&mut empty_cluster(), &admin, "a"), 16);
}

#[test]
fn a_key_for_the_collections_of_several_tenants_gets_one_share() {
    let mut metadata = empty_cluster();
    let names: Vec<String> = (1..=10).map(|n| format!("c{n}")).collect();
    for name in &names {
        run(&mut metadata, &small_quotas(), create_for(name, name)).unwrap();
    }
    let key = Quotas {
        caller_collections: names,
        ..small_quotas()
    };

    for n in 0..100 {
        let command = Command::CreateSubscription(subscription(CollectionUid(n % 10 + 1), &format!("s{n}")));
        let _ = run(&mut metadata, &key, command);
    }
    assert_eq!(metadata.subscriptions.len() as u64, key.subscriptions / 2);
}

/// Lets tenants of different sizes create collections, aliases and subscriptions, as far as their shares allow.
fn random_cluster(rng: &mut StdRng) -> Metadata {
    let mut metadata = empty_cluster();
    for n in 0..300 {
        let name = format!("n{n}");
        let existing = collections(&metadata);
        let command = match (rng.random_range(0..3), existing.choose(rng)) {
            (0, Some(target)) => set_alias(&name, &target.name),
            (1, Some(target)) => Command::CreateSubscription(subscription(target.uid(), &name)),
            _ => create_for(&format!("tenant{}", n / 60), &name),
        };
        let _ = run(&mut metadata, &small_quotas(), command);
    }
    metadata
}

fn restore(target: &mut Metadata, source: &Metadata, order: &[Collection], quotas: &Quotas) -> Result<(), ApiError> {
    for saved in order {
        let command = Command::RestoreCollection(RestoreCollection {
            collection: Some(saved.clone()),
            subscriptions: subscriptions::collection_subscriptions(source, saved.uid())
                .iter()
                .cloned()
                .map(Shared::into_inner)
                .collect(),
            backup_id: String::new(),
        });
        run(target, quotas, command)?;
    }
    for alias in &source.aliases {
        run(target, quotas, set_alias(&alias.name, &alias.collection))?;
    }
    Ok(())
}

#[test]
fn a_cluster_admin_can_restore_whatever_was_accepted_in_any_order() {
    let admin = Quotas {
        ignore_tenant_limits: true,
        ..small_quotas()
    };
    let mut rejected_by_shares = 0;
    for seed in 0..10 {
        let mut rng = StdRng::seed_from_u64(seed);
        let source = random_cluster(&mut rng);
        let mut order = collections(&source);
        order.shuffle(&mut rng);

        // Large UIDs take more bytes, which must not count.
        let mut target = Metadata {
            next_collection_uid: 1 << 40,
            ..empty_cluster()
        };
        restore(&mut target, &source, &order, &admin).unwrap();
        assert_eq!(usage_by_tenant(&target), usage_by_tenant(&source), "seed {seed}");

        if restore(&mut empty_cluster(), &source, &order, &small_quotas()).is_err() {
            rejected_by_shares += 1;
        }
    }
    assert!(rejected_by_shares > 0, "the generated clusters are too empty");
}

#[test]
fn the_quota_on_weights_also_bounds_the_words_in_the_metadata() {
    let field = Field {
        tags: Some(Box::new(omma_proto::v1::TagSettings {
            names: vec!["w".repeat(MAX_CLASS_NAME_BYTES); MAX_CLASS_NAMES],
            ..Default::default()
        })),
        ..Field::default()
    };
    let metadata_bytes = field.encoded_len();
    let resources = CollectionResources {
        collection: &Collection {
            fields: vec![field],
            ..Collection::default()
        },
        alias_count: 0,
        unfinished_jobs: Vec::new(),
        subscriptions: &[],
    };

    let max_fields = MAX_PROJECTION_BYTES as usize / resources.weight_bytes();
    assert!(max_fields * metadata_bytes < MAX_SNAPSHOT_BYTES / 7);
}

/// Checks a command by measuring all collections before and after it.
fn check_by_measuring_all(old: &Metadata, new: &Metadata, quotas: &Quotas) -> Result<(), ApiError> {
    let amount = |metadata, scope, index: usize| -> u64 {
        let is_in_scope = |collection: &Collection| match scope {
            QuotaScope::Cluster => true,
            QuotaScope::Tenant(tenant) => collection.tenant == tenant,
            QuotaScope::Credentials => {
                !collection.tenant.is_empty() && quotas.caller_collections.contains(&collection.name)
            }
        };
        let usages = usage_by_collection(metadata, is_in_scope);
        usages.iter().map(|(_, usage)| usage[index]).sum()
    };
    let mut scopes = vec![QuotaScope::Cluster];
    let tenants = usage_by_tenant(new).into_keys().filter(|tenant| !tenant.is_empty());
    scopes.extend(tenants.map(QuotaScope::Tenant));
    scopes.push(QuotaScope::Credentials);

    for (index, resource) in RESOURCES.iter().enumerate() {
        for &scope in &scopes {
            let used = amount(new, scope, index);
            if used > amount(old, scope, index) {
                resource.check(scope, used, amount(new, QuotaScope::Cluster, index) - used, quotas)?;
            }
        }
    }
    Ok(())
}

#[test]
fn the_ledger_agrees_with_measuring_all_collections() {
    let quotas = Quotas {
        collections: 8,
        aliases: 5,
        jobs: 12,
        filter_jobs: 6,
        background_fields: 3,
        subscriptions: 16,
        subscription_mib: 1,
        caller_collections: vec!["c0".into(), "c1".into()],
        ..Quotas::default()
    };
    let mut ledger = Ledger::default();
    let mut rejection_count = 0;
    for seed in 0..6 {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut metadata = Metadata::default();
        apply_at(&mut metadata, 1, form_cluster());
        for index in 2..500 {
            let command = random_command(&metadata, &mut rng);
            let mut updated = metadata.clone();
            state::apply(&mut updated, LogIndex(index), command.clone());

            // The ledger also has to catch up with commands that it has not checked.
            if rng.random_bool(0.9) {
                let error = ledger.dry_run(&metadata, command, &quotas).err();
                let expected = check_by_measuring_all(&metadata, &updated, &quotas).err();
                assert_eq!(format!("{error:?}"), format!("{expected:?}"), "seed {seed}");
                let tenants = ledger.tenants.iter().map(|(tenant, usage)| (tenant.as_str(), *usage));
                assert!(tenants.eq(usage_by_tenant(&metadata)), "seed {seed}");
                if error.is_some() {
                    rejection_count += 1;
                    continue;
                }
            }
            metadata = updated;
        }
    }
    assert!(rejection_count > 50, "only {rejection_count} commands exceeded a quota");
}

#[test]
fn the_ids_of_a_subscription_do_not_count() {
    let without_ids = subscription(CollectionUid(0), "s");
    let with_ids = SubscriptionEntry {
        id: 300,
        collection_uid: u64::MAX,
        field_id: 1,
        ..without_ids.clone()
    };
    assert_eq!(subscriptions::quota_bytes(&with_ids.into()), without_ids.encoded_len());
}

//! The table of all RPCs of the public API. Each entry has the required role, the handler, and a function that returns
//! the [`Scope`] (the resource to authorize). The scope `Deferred` means that the handler checks access itself.
//!
//! `unary` adds a plain RPC, and `idempotent` adds an RPC whose response is saved and replayed to retries. Their
//! `_in_collection` variants also look up the request's collection, and pass it to the handler. `treat_as_read` makes
//! the audit log and the scheduler handle a frequent admin RPC like a read. It does not change the required role.
//!
//! Authorization, the audit log, the gRPC services and the fuzzer are all derived from this table. An RPC without an
//! entry is denied. REST requests become RPCs, so the table governs them too.

use std::sync::LazyLock;

use super::backup::{restore, snapshots};
use super::cluster::{self, erasure, models, nodes, recovery, replication};
use super::collections::{aliases, deletion, fields, learn, manage as collections, stored_weights};
use super::images::{delete, ingest, matching, read, update, upsert};
use super::rpc::table::RpcTable;
use super::subscriptions::{events, manage as subscriptions};
use super::{duplicates, jobs, search};
use crate::access::Role::{Admin, Backup, Read, Write};
use crate::access::Scope::{self, Cluster, Collection, CollectionOrAlias, Deferred};
use crate::search::PageToken;

/// All public RPCs. Prefer to add new RPCs at the end, because the fuzzer's corpus refers to them by position.
pub(crate) static RPC_TABLE: LazyLock<RpcTable> = LazyLock::new(|| {
    let mut table = RpcTable::new();
    add_image_rpcs(&mut table);
    add_backup_rpcs(&mut table);
    add_cluster_rpcs(&mut table);
    add_collection_rpcs(&mut table);
    add_model_rpcs(&mut table);
    add_field_and_job_rpcs(&mut table);
    add_duplicate_rpcs(&mut table);
    add_learning_rpcs(&mut table);
    add_subscription_rpcs(&mut table);
    add_update_rpcs(&mut table);
    add_deleted_collection_rpcs(&mut table);
    table
});

fn add_image_rpcs(table: &mut RpcTable) {
    table.unary_in_collection(Read, search::search_one, |request| {
        Scope::new(
            &request.collection,
            PageToken::parse_collection_uid(&request.page_token),
        )
    });
    table.unary_in_collection(Read, search::batch_search, |request| {
        CollectionOrAlias(&request.collection)
    });
    table.unary_in_collection(Write, upsert::upsert_images, |request| {
        CollectionOrAlias(&request.collection)
    });
    ingest::registration::add_stream(table, Write);
    table.unary_in_collection(Read, read::get_image, |request| CollectionOrAlias(&request.collection));
    table.unary_in_collection(Read, read::batch_get_images, |request| {
        CollectionOrAlias(&request.collection)
    });
    table.unary_in_collection(Read, read::list_images, |request| {
        CollectionOrAlias(&request.collection)
    });
    table.unary_in_collection(Read, read::count_images, |request| {
        CollectionOrAlias(&request.collection)
    });
    table.unary_in_collection(Write, delete::delete_images, |request| {
        Scope::new(&request.collection, request.collection_uid)
    });
    table.idempotent_in_collection(Write, matching::delete_matching_images, |request| {
        Scope::new(&request.collection, request.collection_uid)
    });
}

fn add_update_rpcs(table: &mut RpcTable) {
    table.unary_in_collection(Write, update::update_attributes, |request| {
        Scope::new(&request.collection, request.collection_uid)
    });
    table.idempotent_in_collection(Write, matching::update_matching_images, |request| {
        Scope::new(&request.collection, request.collection_uid)
    });
}

fn add_backup_rpcs(table: &mut RpcTable) {
    table
        .unary_in_collection(Admin, snapshots::begin, |request| {
            CollectionOrAlias(&request.collection)
        })
        .or_role(Backup);
    table
        .unary_in_collection(Admin, snapshots::read, snapshots::scope_of_read_request)
        .or_role(Backup);
    table.unary_in_collection(Admin, restore::restore_images, |request| {
        Scope::new(&request.collection, request.collection_uid)
    });
    table.idempotent(Admin, restore::restore_collection, |request| {
        Collection(&request.collection)
    });
    table.idempotent_in_collection(Admin, restore::finish_restore, |request| {
        Scope::new(&request.collection, request.collection_uid)
    });
}

/// Adds the RPCs for cluster administration. A move transfers a replica to another node, or images to another shard.
fn add_cluster_rpcs(table: &mut RpcTable) {
    table
        .unary(Admin, cluster::cluster_status, |_| Cluster)
        .treat_as_read()
        .or_role(Backup);
    table.unary(Admin, nodes::list_moves, |_| Cluster).treat_as_read();
    table.idempotent(Admin, nodes::pause_moves, |_| Cluster);
    table.idempotent(Admin, nodes::resume_moves, |_| Cluster);
    table.idempotent(Admin, nodes::set_group_count, |_| Cluster);
    table.idempotent(Admin, erasure::start, |_| Cluster);
    table.unary(Admin, erasure::get, |_| Cluster).treat_as_read();
    // A recovery cannot save its response without a quorum. It needs no request ID, because repeating it has no effect.
    table.unary(Admin, recovery::recover, |_| Cluster);
    table.idempotent(Admin, nodes::drain, |_| Cluster);
    table.idempotent(Admin, nodes::undrain, |_| Cluster);
    table.idempotent(Admin, nodes::remove, |_| Cluster);
    table.idempotent(Admin, replication::set_factor, |_| Cluster);
}

/// Adds the RPCs for collections and aliases.
///
/// RPCs that change a collection do not resolve aliases. Otherwise, access could be checked for the collection that
/// the alias `x` points to, while the change is applied to a collection named `x` that was created in the meantime.
fn add_collection_rpcs(table: &mut RpcTable) {
    table.unary(Read, collections::list, |_| Deferred).or_role(Backup);
    table.unary(Read, collections::get, |request| CollectionOrAlias(&request.collection));
    table.idempotent(Admin, collections::create, |request| Collection(&request.collection));
    table.idempotent(Admin, collections::update, |request| Collection(&request.collection));
    table.idempotent(Admin, deletion::delete, |request| Collection(&request.collection));
    table.unary(Read, aliases::list, |_| Deferred).or_role(Backup);
    table.idempotent(Admin, aliases::set, |request| Collection(&request.collection));
    table.idempotent(Admin, aliases::delete, |request| Collection(&request.alias));
    table.unary(Read, aliases::get, |request| CollectionOrAlias(&request.alias));
}

fn add_deleted_collection_rpcs(table: &mut RpcTable) {
    table.unary(Admin, deletion::list, |_| Deferred).treat_as_read();
    table.idempotent(Admin, deletion::undelete, |request| Collection(&request.collection));
    table.idempotent(Admin, deletion::purge, |request| Collection(&request.collection));
}

fn add_model_rpcs(table: &mut RpcTable) {
    table.unary(Read, models::list, |_| Deferred).or_role(Admin);
    table.unary(Admin, models::upload, |_| Cluster).treat_as_read();
    table.unary(Admin, models::load, |_| Cluster);
    table.idempotent(Admin, models::delete, |_| Cluster);
}

/// Job handlers check access themselves, because a job's collection is only known from the metadata. Any role that can
/// start a job can also monitor it.
fn add_field_and_job_rpcs(table: &mut RpcTable) {
    table.idempotent(Admin, fields::add, |request| Collection(&request.collection));
    table.idempotent(Admin, fields::drop, |request| Collection(&request.collection));
    table
        .unary(Read, jobs::list, |_| Deferred)
        .or_role(Write)
        .or_role(Admin);
    table.unary(Read, jobs::get, |_| Deferred).or_role(Write).or_role(Admin);
    table.idempotent(Write, jobs::pause, |_| Deferred).or_role(Admin);
    table.idempotent(Write, jobs::resume, |_| Deferred).or_role(Admin);
    table.idempotent(Write, jobs::cancel, |_| Deferred).or_role(Admin);
    table.unary(Read, jobs::list_skipped, |_| Deferred);
}

fn add_duplicate_rpcs(table: &mut RpcTable) {
    table
        .idempotent_in_collection(Write, duplicates::find, |request| {
            CollectionOrAlias(&request.collection)
        })
        .or_role(Admin);
    table.unary_in_collection(Read, duplicates::list, |request| CollectionOrAlias(&request.collection));
    table.idempotent_in_collection(Write, duplicates::decide, |request| {
        CollectionOrAlias(&request.collection)
    });
    table.unary_in_collection(Read, duplicates::search_duplicates, |request| {
        CollectionOrAlias(&request.collection)
    });
    table.unary_in_collection(Read, duplicates::compare_collections, |request| {
        CollectionOrAlias(&request.collection)
    });
}

/// Adds the RPCs that recommend images, train a projection of embeddings from labels, and return weights or embeddings.
fn add_learning_rpcs(table: &mut RpcTable) {
    table.unary_in_collection(Read, search::recommend, |request| {
        Scope::new(
            &request.collection,
            PageToken::parse_collection_uid(&request.page_token),
        )
    });
    table.idempotent(Admin, learn::learn, |request| Collection(&request.collection));
    table
        .unary_in_collection(Read, stored_weights::get, |request| {
            CollectionOrAlias(&request.collection)
        })
        .or_role(Admin)
        .or_role(Backup);
    table.unary_in_collection(Read, search::embed, |request| CollectionOrAlias(&request.collection));
}

fn add_subscription_rpcs(table: &mut RpcTable) {
    table
        .idempotent_in_collection(Write, subscriptions::create, |request| {
            CollectionOrAlias(&request.collection)
        })
        .or_role(Admin);
    table
        .unary_in_collection(Read, subscriptions::list, |request| {
            CollectionOrAlias(&request.collection)
        })
        .or_role(Write)
        .or_role(Admin);
    table
        .idempotent_in_collection(Write, subscriptions::delete, |request| {
            CollectionOrAlias(&request.collection)
        })
        .or_role(Admin);
    table.unary_in_collection(Read, events::list, |request| CollectionOrAlias(&request.collection));
    events::add_stream(table, Read);
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use prost_types::FileDescriptorSet;

    use super::*;

    #[test]
    fn every_rpc_has_exactly_one_entry() {
        let mut proto_paths = Vec::new();
        for file in FileDescriptorSet::decode(omma_proto::DESCRIPTORS).unwrap().file {
            for service in file.service.iter().filter(|_| file.package() == "omma.v1") {
                proto_paths.extend(
                    service
                        .method
                        .iter()
                        .map(|method| format!("/omma.v1.{}/{}", service.name(), method.name())),
                );
            }
        }
        let mut table_paths: Vec<_> = RPC_TABLE.entries.iter().map(|entry| entry.path).collect();
        proto_paths.sort_unstable();
        table_paths.sort_unstable();
        assert_eq!(
            proto_paths, table_paths,
            "every RPC needs an entry with the least privileged role that suffices"
        );
    }

    #[test]
    fn the_backup_role_only_grants_access_to_what_a_backup_reads() {
        let allowed = RPC_TABLE.entries.iter().filter(|entry| entry.roles.contains(&Backup));
        let names: Vec<_> = allowed.map(|entry| entry.info.name).collect();
        let expected = [
            "BeginBackup",
            "ReadBackup",
            "GetClusterStatus",
            "ListCollections",
            "ListAliases",
            "GetFieldWeights",
        ];
        assert_eq!(names, expected);
    }

    #[test]
    fn the_read_role_only_grants_access_to_reads() {
        for entry in &RPC_TABLE.entries {
            let is_read = [
                "Get",
                "List",
                "Count",
                "Search",
                "Recommend",
                "Follow",
                "Compare",
                "Embed",
            ]
            .iter()
            .any(|verb| entry.info.name.trim_start_matches("Batch").starts_with(verb));
            let is_upload = entry.info.name == "UploadModelFile";
            assert_eq!(entry.info.is_read, is_read || is_upload, "{}", entry.path);
            if entry.roles.contains(&Read) {
                assert!(is_read, "{}", entry.path);
            }
        }

        // No role grants access to a path that is not exactly the path of a public RPC.
        for path in [
            "",
            "/omma.v1.SearchService/",
            "/omma.internal.v1.RaftService/Vote",
            "/omma.v1.SearchService/search",
        ] {
            assert_eq!(RPC_TABLE.roles(path), None, "{path}");
        }
    }
}

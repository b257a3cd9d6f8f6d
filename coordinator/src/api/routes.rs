//! The table of all RPCs of the public API. Each entry has the required role, the handler, a function that returns the
//! [`Scope`] (the resource to authorize), and the REST routes. The scope `Deferred` means that the handler checks
//! access itself.
//!
//! `unary` adds a plain RPC, and `idempotent` adds an RPC whose response is saved and replayed to retries. Their
//! `_in_collection` variants also look up the request's collection, and pass it to the handler. `treat_as_read` makes
//! the audit log and the scheduler handle a frequent admin RPC like a read. It does not change the required role.
//!
//! Authorization, the audit log, the gRPC services, the OpenAPI document and the fuzzer are all derived from this
//! table. An RPC without an entry is denied.

use std::sync::LazyLock;

use axum::http::Method;

use super::backup::{restore, snapshots};
use super::cluster::{self, erasure, models, nodes, recovery};
use super::collections::{aliases, deletion, fields, learn, manage as collections, stored_weights};
use super::images::{delete, ingest, matching, read, update, upsert};
use super::rpc::table::RpcTable;
use super::subscriptions::{events, manage as subscriptions};
use super::{duplicates, jobs, search};
use crate::access::Role::{Admin, Backup, Read, Write};
use crate::access::Scope::{self, Cluster, Collection, CollectionOrAlias, Deferred};
use crate::http;
use crate::search::PageToken;

const GET: Method = Method::GET;
const PUT: Method = Method::PUT;
const POST: Method = Method::POST;
const PATCH: Method = Method::PATCH;
const DELETE: Method = Method::DELETE;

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
    table
        .unary_in_collection(Read, search::search_one, |request| {
            Scope::new(
                &request.collection,
                PageToken::parse_collection_uid(&request.page_token),
            )
        })
        .route(
            POST,
            "/v1/collections/{collection}/search",
            http::search::post_endpoint(),
        )
        .route(GET, "/v1/collections/{collection}/search", http::search::get_endpoint());
    table
        .unary_in_collection(Read, search::batch_search, |request| {
            CollectionOrAlias(&request.collection)
        })
        .route(
            POST,
            "/v1/collections/{collection}/search/batch",
            http::search::batch_endpoint(),
        );
    table
        .unary_in_collection(Write, upsert::upsert_images, |request| {
            CollectionOrAlias(&request.collection)
        })
        .route(
            POST,
            "/v1/collections/{collection}/images",
            http::images::upsert_many_endpoint(),
        )
        .route(
            PUT,
            "/v1/collections/{collection}/images/{id}",
            http::images::upsert_endpoint(),
        );
    ingest::registration::add_stream(table, Write).route(
        POST,
        "/v1/collections/{collection}/ingest",
        http::ingest::ingest_endpoint(),
    );
    table
        .unary_in_collection(Read, read::get_image, |request| CollectionOrAlias(&request.collection))
        .json_route(GET, "/v1/collections/{collection}/images/{id}")
        .route(
            GET,
            "/v1/collections/{collection}/images/{id}/thumbnail",
            http::images::thumbnail_endpoint(),
        )
        .route(
            GET,
            "/v1/collections/{collection}/images/{id}/original",
            http::originals::original_endpoint(),
        )
        .route(
            GET,
            "/v1/collections/{collection}/images/{id}/download",
            http::originals::download_endpoint(),
        )
        .route(
            GET,
            "/v1/collections/{collection}/images/{id}/playback",
            http::playback::playback_endpoint(),
        )
        .route(
            GET,
            "/v1/collections/{collection}/images/{id}/playback-ticket",
            http::playback::ticket_endpoint(),
        );
    table
        .unary_in_collection(Read, read::batch_get_images, |request| {
            CollectionOrAlias(&request.collection)
        })
        .json_route(POST, "/v1/collections/{collection}/get");
    table
        .unary_in_collection(Read, read::list_images, |request| {
            CollectionOrAlias(&request.collection)
        })
        .route(GET, "/v1/collections/{collection}/images", http::lists::get_endpoint())
        .route(POST, "/v1/collections/{collection}/list", http::lists::post_endpoint());
    table
        .unary_in_collection(Read, read::count_images, |request| {
            CollectionOrAlias(&request.collection)
        })
        .json_route(GET, "/v1/collections/{collection}/count")
        .route(
            POST,
            "/v1/collections/{collection}/count",
            http::lists::count_post_endpoint(),
        );
    table
        .unary_in_collection(Write, delete::delete_images, |request| {
            Scope::new(&request.collection, request.collection_uid)
        })
        .json_route(POST, "/v1/collections/{collection}/delete")
        .route(
            DELETE,
            "/v1/collections/{collection}/images/{id}",
            http::images::delete_endpoint(),
        );
    table
        .idempotent_in_collection(Write, matching::delete_matching_images, |request| {
            Scope::new(&request.collection, request.collection_uid)
        })
        .json_route(POST, "/v1/collections/{collection}/delete-matching");
}

fn add_update_rpcs(table: &mut RpcTable) {
    table
        .unary_in_collection(Write, update::update_attributes, |request| {
            Scope::new(&request.collection, request.collection_uid)
        })
        .json_route(POST, "/v1/collections/{collection}/update")
        .route(
            PATCH,
            "/v1/collections/{collection}/images/{id}",
            http::update::update_endpoint(),
        );
    table
        .idempotent_in_collection(Write, matching::update_matching_images, |request| {
            Scope::new(&request.collection, request.collection_uid)
        })
        .json_route(POST, "/v1/collections/{collection}/update-matching");
}

fn add_backup_rpcs(table: &mut RpcTable) {
    table
        .unary_in_collection(Admin, snapshots::begin, |request| {
            CollectionOrAlias(&request.collection)
        })
        .or_role(Backup)
        .json_route(POST, "/v1/collections/{collection}/backup");
    table
        .unary_in_collection(Admin, snapshots::read, snapshots::scope_of_read_request)
        .or_role(Backup)
        .json_route(POST, "/v1/collections/{collection}/backup/read");
    table
        .unary_in_collection(Admin, restore::restore_images, |request| {
            Scope::new(&request.collection, request.collection_uid)
        })
        .json_route(POST, "/v1/collections/{collection}/restore/images");
    table
        .idempotent(Admin, restore::restore_collection, |request| {
            Collection(&request.collection)
        })
        .json_route(POST, "/v1/collections/{collection}/restore");
    table
        .idempotent_in_collection(Admin, restore::finish_restore, |request| {
            Scope::new(&request.collection, request.collection_uid)
        })
        .json_route(POST, "/v1/collections/{collection}/restore/finish");
}

/// Adds the RPCs for cluster administration. A move transfers a replica to another node, or images to another shard.
fn add_cluster_rpcs(table: &mut RpcTable) {
    table
        .unary(Admin, cluster::cluster_status, |_| Cluster)
        .treat_as_read()
        .or_role(Backup)
        .route(GET, "/v1/cluster", http::cluster::status_endpoint());
    table
        .unary(Admin, nodes::list_moves, |_| Cluster)
        .treat_as_read()
        .json_route(GET, "/v1/cluster/moves");
    table
        .idempotent(Admin, nodes::pause_moves, |_| Cluster)
        .json_route(POST, "/v1/cluster/moves/pause");
    table
        .idempotent(Admin, nodes::resume_moves, |_| Cluster)
        .json_route(POST, "/v1/cluster/moves/resume");
    table
        .idempotent(Admin, nodes::set_group_count, |_| Cluster)
        .json_route(PUT, "/v1/cluster/group-count");
    table
        .idempotent(Admin, erasure::start, |_| Cluster)
        .json_route(POST, "/v1/cluster/erasures");
    table
        .unary(Admin, erasure::get, |_| Cluster)
        .treat_as_read()
        .json_route(GET, "/v1/cluster/erasures/{erasure_id}");
    // A recovery cannot save its response without a quorum. It needs no request ID, because repeating it has no effect.
    table
        .unary(Admin, recovery::recover, |_| Cluster)
        .json_route(POST, "/v1/cluster/recover");
    table
        .idempotent(Admin, nodes::drain, |_| Cluster)
        .json_route(POST, "/v1/cluster/nodes/{node}/drain");
    table
        .idempotent(Admin, nodes::undrain, |_| Cluster)
        .json_route(POST, "/v1/cluster/nodes/{node}/undrain");
    table
        .idempotent(Admin, nodes::remove, |_| Cluster)
        .json_route(DELETE, "/v1/cluster/nodes/{node}");
}

/// Adds the RPCs for collections and aliases.
///
/// RPCs that change a collection do not resolve aliases. Otherwise, access could be checked for the collection that
/// the alias `x` points to, while the change is applied to a collection named `x` that was created in the meantime.
fn add_collection_rpcs(table: &mut RpcTable) {
    table
        .unary(Read, collections::list, |_| Deferred)
        .or_role(Backup)
        .json_route(GET, "/v1/collections");
    table
        .unary(Read, collections::get, |request| CollectionOrAlias(&request.collection))
        .json_route(GET, "/v1/collections/{collection}")
        .route(
            GET,
            "/v1/collections/{collection}/activities",
            http::activities::list_endpoint(),
        );
    table
        .idempotent(Admin, collections::create, |request| Collection(&request.collection))
        .json_route(PUT, "/v1/collections/{collection}");
    table
        .idempotent(Admin, collections::update, |request| Collection(&request.collection))
        .json_route(PATCH, "/v1/collections/{collection}");
    table
        .idempotent(Admin, deletion::delete, |request| Collection(&request.collection))
        .json_route(DELETE, "/v1/collections/{collection}");
    table
        .unary(Read, aliases::list, |_| Deferred)
        .or_role(Backup)
        .json_route(GET, "/v1/aliases");
    table
        .idempotent(Admin, aliases::set, |request| Collection(&request.collection))
        .json_route(PUT, "/v1/aliases/{alias}");
    table
        .idempotent(Admin, aliases::delete, |request| Collection(&request.alias))
        .json_route(DELETE, "/v1/aliases/{alias}");
    table
        .unary(Read, aliases::get, |request| CollectionOrAlias(&request.alias))
        .json_route(GET, "/v1/aliases/{alias}");
}

fn add_deleted_collection_rpcs(table: &mut RpcTable) {
    table
        .unary(Admin, deletion::list, |_| Deferred)
        .treat_as_read()
        .json_route(GET, "/v1/deleted-collections");
    table
        .idempotent(Admin, deletion::undelete, |request| Collection(&request.collection))
        .json_route(POST, "/v1/deleted-collections/{collection}/undelete");
    table
        .idempotent(Admin, deletion::purge, |request| Collection(&request.collection))
        .json_route(DELETE, "/v1/deleted-collections/{collection}");
}

fn add_model_rpcs(table: &mut RpcTable) {
    table
        .unary(Read, models::list, |_| Deferred)
        .or_role(Admin)
        .json_route(GET, "/v1/models");
    table
        .unary(Admin, models::upload, |_| Cluster)
        .treat_as_read()
        .json_route(POST, "/v1/model-files");
    table
        .unary(Admin, models::load, |_| Cluster)
        .json_route(PUT, "/v1/models/{model}");
    table
        .idempotent(Admin, models::delete, |_| Cluster)
        .json_route(DELETE, "/v1/models/{model}");
}

/// Job handlers check access themselves, because a job's collection is only known from the metadata. Any role that can
/// start a job can also monitor it.
fn add_field_and_job_rpcs(table: &mut RpcTable) {
    table
        .idempotent(Admin, fields::add, |request| Collection(&request.collection))
        .json_route(POST, "/v1/collections/{collection}/fields");
    table
        .idempotent(Admin, fields::drop, |request| Collection(&request.collection))
        .json_route(DELETE, "/v1/collections/{collection}/fields/{field}");
    table
        .unary(Read, jobs::list, |_| Deferred)
        .or_role(Write)
        .or_role(Admin)
        .json_route(GET, "/v1/jobs");
    table
        .unary(Read, jobs::get, |_| Deferred)
        .or_role(Write)
        .or_role(Admin)
        .json_route(GET, "/v1/jobs/{job_id}");
    table
        .idempotent(Write, jobs::pause, |_| Deferred)
        .or_role(Admin)
        .json_route(POST, "/v1/jobs/{job_id}/pause");
    table
        .idempotent(Write, jobs::resume, |_| Deferred)
        .or_role(Admin)
        .json_route(POST, "/v1/jobs/{job_id}/resume");
    table
        .idempotent(Write, jobs::cancel, |_| Deferred)
        .or_role(Admin)
        .json_route(POST, "/v1/jobs/{job_id}/cancel");
    table
        .unary(Read, jobs::list_skipped, |_| Deferred)
        .json_route(GET, "/v1/jobs/{job_id}/skipped");
}

fn add_duplicate_rpcs(table: &mut RpcTable) {
    table
        .idempotent_in_collection(Write, duplicates::find, |request| {
            CollectionOrAlias(&request.collection)
        })
        .or_role(Admin)
        .json_route(POST, "/v1/collections/{collection}/duplicates");
    table
        .unary_in_collection(Read, duplicates::list, |request| CollectionOrAlias(&request.collection))
        .json_route(GET, "/v1/collections/{collection}/duplicates");
    table
        .idempotent_in_collection(Write, duplicates::decide, |request| {
            CollectionOrAlias(&request.collection)
        })
        .json_route(POST, "/v1/collections/{collection}/duplicates/decisions");
    table
        .unary_in_collection(Read, duplicates::search_duplicates, |request| {
            CollectionOrAlias(&request.collection)
        })
        .route(
            POST,
            "/v1/collections/{collection}/duplicates/search",
            http::duplicates::post_endpoint(),
        )
        .route(
            GET,
            "/v1/collections/{collection}/duplicates/search",
            http::duplicates::get_endpoint(),
        );
    table
        .unary_in_collection(Read, duplicates::compare_collections, |request| {
            CollectionOrAlias(&request.collection)
        })
        .json_route(GET, "/v1/collections/{collection}/compare/{reference}");
}

/// Adds the RPCs that recommend images, train a projection of embeddings from labels, and return weights or embeddings.
fn add_learning_rpcs(table: &mut RpcTable) {
    table
        .unary_in_collection(Read, search::recommend, |request| {
            Scope::new(
                &request.collection,
                PageToken::parse_collection_uid(&request.page_token),
            )
        })
        .json_route(POST, "/v1/collections/{collection}/recommend");
    table
        .idempotent(Admin, learn::learn, |request| Collection(&request.collection))
        .json_route(POST, "/v1/collections/{collection}/learn");
    table
        .unary_in_collection(Read, stored_weights::get, |request| {
            CollectionOrAlias(&request.collection)
        })
        .or_role(Admin)
        .or_role(Backup)
        .json_route(GET, "/v1/collections/{collection}/fields/{field}/weights");
    table
        .unary_in_collection(Read, search::embed, |request| CollectionOrAlias(&request.collection))
        .json_route(POST, "/v1/collections/{collection}/embed");
}

fn add_subscription_rpcs(table: &mut RpcTable) {
    table
        .idempotent_in_collection(Write, subscriptions::create, |request| {
            CollectionOrAlias(&request.collection)
        })
        .or_role(Admin)
        .json_route(PUT, "/v1/collections/{collection}/subscriptions/{subscription}");
    table
        .unary_in_collection(Read, subscriptions::list, |request| {
            CollectionOrAlias(&request.collection)
        })
        .or_role(Write)
        .or_role(Admin)
        .json_route(GET, "/v1/collections/{collection}/subscriptions");
    table
        .idempotent_in_collection(Write, subscriptions::delete, |request| {
            CollectionOrAlias(&request.collection)
        })
        .or_role(Admin)
        .json_route(DELETE, "/v1/collections/{collection}/subscriptions/{subscription}");
    table
        .unary_in_collection(Read, events::list, |request| CollectionOrAlias(&request.collection))
        .json_route(GET, "/v1/collections/{collection}/subscriptions/{subscription}/events");
    events::add_stream(table, Read).route(
        GET,
        "/v1/collections/{collection}/subscriptions/{subscription}/stream",
        http::events::stream_endpoint(),
    );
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

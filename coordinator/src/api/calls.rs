//! The table of all calls of the public API. A row has the role that the call needs, its handler, what its message
//! concerns, and its REST routes. Rights, the audit log, the gRPC services, the OpenAPI document and the fuzzer follow
//! from it. A call without a row is denied.

use std::sync::LazyLock;

use axum::http::Method;

use super::backup::{restore, snapshots};
use super::call::table::Table;
use super::cluster::{self, models, nodes};
use super::collections::{aliases, fields, learn, manage as collections, projections};
use super::images::{delete, ingest, matching, put, read, update};
use super::subscriptions::{events, manage as subscriptions};
use super::{duplicates, jobs, search};
use crate::access::Role::{Admin, Read, Write};
use crate::access::Scope::{self, Cluster, Collection, CollectionOrAlias, Deferred};
use crate::http;
use crate::search::PageToken;

const GET: Method = Method::GET;
const PUT: Method = Method::PUT;
const POST: Method = Method::POST;
const PATCH: Method = Method::PATCH;
const DELETE: Method = Method::DELETE;

/// The fuzzer's corpus names a call by its position, so it loses some coverage if a row is not added at the end.
pub(crate) static CALLS: LazyLock<Table> = LazyLock::new(|| {
    let mut table = Table::new();
    of_images(&mut table);
    of_backups(&mut table);
    of_the_cluster(&mut table);
    of_collections(&mut table);
    of_models(&mut table);
    of_fields_and_jobs(&mut table);
    of_duplicates(&mut table);
    of_learning(&mut table);
    of_subscriptions(&mut table);
    of_updates(&mut table);
    table
});

fn of_images(t: &mut Table) {
    t.in_collection(Read, search::search_one, |m| {
        Scope::new(&m.collection, PageToken::parse_collection_uid(&m.page_token))
    })
    .route(POST, "/v1/collections/{collection}/search", http::search::by_body())
    .route(
        GET,
        "/v1/collections/{collection}/search",
        http::search::by_parameters(),
    );
    t.in_collection(Read, search::search_many, |m| CollectionOrAlias(&m.collection))
        .route(POST, "/v1/collections/{collection}/search/batch", http::search::batch());
    t.in_collection(Write, put::upsert_images, |m| CollectionOrAlias(&m.collection))
        .route(POST, "/v1/collections/{collection}/images", http::images::put_many())
        .route(PUT, "/v1/collections/{collection}/images/{id}", http::images::put());
    ingest::row::add_stream(t, Write).route(POST, "/v1/collections/{collection}/ingest", http::ingest::ingest());
    t.in_collection(Read, read::get_image, |m| CollectionOrAlias(&m.collection))
        .plain(GET, "/v1/collections/{collection}/images/{id}")
        .route(
            GET,
            "/v1/collections/{collection}/images/{id}/thumbnail",
            http::images::thumbnail(),
        )
        .route(
            GET,
            "/v1/collections/{collection}/images/{id}/original",
            http::originals::original(),
        );
    t.in_collection(Read, read::batch_get_images, |m| CollectionOrAlias(&m.collection))
        .plain(POST, "/v1/collections/{collection}/get");
    t.in_collection(Read, read::list_images, |m| CollectionOrAlias(&m.collection))
        .route(GET, "/v1/collections/{collection}/images", http::lists::by_parameters())
        .route(POST, "/v1/collections/{collection}/list", http::lists::by_body());
    t.in_collection(Read, read::count_images, |m| CollectionOrAlias(&m.collection))
        .plain(GET, "/v1/collections/{collection}/count")
        .route(POST, "/v1/collections/{collection}/count", http::lists::count_by_body());
    t.in_collection(Write, delete::delete_images, |m| {
        Scope::new(&m.collection, m.collection_uid)
    })
    .plain(POST, "/v1/collections/{collection}/delete")
    .route(
        DELETE,
        "/v1/collections/{collection}/images/{id}",
        http::images::delete(),
    );
    t.change_in(Write, matching::delete_matching_images, |m| {
        Scope::new(&m.collection, m.collection_uid)
    })
    .plain(POST, "/v1/collections/{collection}/delete-matching");
}

fn of_updates(t: &mut Table) {
    t.in_collection(Write, update::update_attributes, |m| {
        Scope::new(&m.collection, m.collection_uid)
    })
    .plain(POST, "/v1/collections/{collection}/update")
    .route(PATCH, "/v1/collections/{collection}/images/{id}", http::update::one());
    t.change_in(Write, matching::update_matching_images, |m| {
        Scope::new(&m.collection, m.collection_uid)
    })
    .plain(POST, "/v1/collections/{collection}/update-matching");
}

fn of_backups(t: &mut Table) {
    t.in_collection(Admin, snapshots::begin, |m| CollectionOrAlias(&m.collection))
        .plain(POST, "/v1/collections/{collection}/backup");
    t.in_collection(Admin, snapshots::read, snapshots::scope_of_read)
        .plain(GET, "/v1/collections/{collection}/backup");
    t.in_collection(Admin, restore::images, |m| Scope::new(&m.collection, m.collection_uid))
        .plain(POST, "/v1/collections/{collection}/restore/images");
    t.change(Admin, restore::collection, |m| Collection(&m.collection))
        .plain(POST, "/v1/collections/{collection}/restore");
}

fn of_the_cluster(t: &mut Table) {
    t.call(Admin, cluster::cluster_status, |_| Cluster)
        .polled()
        .route(GET, "/v1/cluster", http::cluster::status());
    t.call(Admin, nodes::list_moves, |_| Cluster)
        .polled()
        .plain(GET, "/v1/cluster/moves");
    t.change(Admin, nodes::pause, |_| Cluster)
        .plain(POST, "/v1/cluster/moves/pause");
    t.change(Admin, nodes::resume, |_| Cluster)
        .plain(POST, "/v1/cluster/moves/resume");
    t.change(Admin, nodes::set_group_count, |_| Cluster)
        .plain(PUT, "/v1/cluster/group-count");
    t.change(Admin, nodes::drain, |_| Cluster)
        .plain(POST, "/v1/cluster/nodes/{node}/drain");
    t.change(Admin, nodes::undrain, |_| Cluster)
        .plain(POST, "/v1/cluster/nodes/{node}/undrain");
    t.change(Admin, nodes::remove, |_| Cluster)
        .plain(DELETE, "/v1/cluster/nodes/{node}");
}

/// Changes take no alias: they could meet a collection of the same name that was created just now.
fn of_collections(t: &mut Table) {
    t.call(Read, collections::list, |_| Deferred)
        .plain(GET, "/v1/collections");
    t.call(Read, collections::get, |m| CollectionOrAlias(&m.collection))
        .plain(GET, "/v1/collections/{collection}");
    t.change(Admin, collections::create, |m| Collection(&m.collection))
        .plain(PUT, "/v1/collections/{collection}");
    t.change(Admin, collections::update, |m| Collection(&m.collection))
        .plain(PATCH, "/v1/collections/{collection}");
    t.change(Admin, collections::delete, |m| Collection(&m.collection))
        .plain(DELETE, "/v1/collections/{collection}");
    t.call(Read, aliases::list, |_| Deferred).plain(GET, "/v1/aliases");
    t.change(Admin, aliases::set, |m| Collection(&m.collection))
        .plain(PUT, "/v1/aliases/{alias}");
    t.change(Admin, aliases::delete, |m| Collection(&m.alias))
        .plain(DELETE, "/v1/aliases/{alias}");
    t.call(Read, aliases::get, |m| CollectionOrAlias(&m.alias))
        .plain(GET, "/v1/aliases/{alias}");
}

fn of_models(t: &mut Table) {
    t.call(Read, models::list, |_| Deferred)
        .or(Admin)
        .plain(GET, "/v1/models");
    t.call(Admin, models::upload, |_| Cluster)
        .polled()
        .plain(POST, "/v1/model-files");
    t.call(Admin, models::load, |_| Cluster)
        .plain(PUT, "/v1/models/{model}");
    t.change(Admin, models::delete, |_| Cluster)
        .plain(DELETE, "/v1/models/{model}");
}

/// A job's collection is only known from the metadata, so the handlers check the right to it. Whoever may start a job
/// may follow it.
fn of_fields_and_jobs(t: &mut Table) {
    t.change(Admin, fields::add, |m| Collection(&m.collection))
        .plain(POST, "/v1/collections/{collection}/fields");
    t.change(Admin, fields::drop, |m| Collection(&m.collection))
        .plain(DELETE, "/v1/collections/{collection}/fields/{field}");
    t.call(Read, jobs::list, |_| Deferred)
        .or(Write)
        .or(Admin)
        .plain(GET, "/v1/jobs");
    t.call(Read, jobs::get, |_| Deferred)
        .or(Write)
        .or(Admin)
        .plain(GET, "/v1/jobs/{job_id}");
    t.change(Write, jobs::pause, |_| Deferred)
        .or(Admin)
        .plain(POST, "/v1/jobs/{job_id}/pause");
    t.change(Write, jobs::resume, |_| Deferred)
        .or(Admin)
        .plain(POST, "/v1/jobs/{job_id}/resume");
    t.change(Write, jobs::cancel, |_| Deferred)
        .or(Admin)
        .plain(POST, "/v1/jobs/{job_id}/cancel");
    t.call(Read, jobs::list_skipped, |_| Deferred)
        .plain(GET, "/v1/jobs/{job_id}/skipped");
}

fn of_duplicates(t: &mut Table) {
    t.change_in(Write, duplicates::find, |m| CollectionOrAlias(&m.collection))
        .or(Admin)
        .plain(POST, "/v1/collections/{collection}/duplicates");
    t.in_collection(Read, duplicates::list, |m| CollectionOrAlias(&m.collection))
        .plain(GET, "/v1/collections/{collection}/duplicates");
    t.change_in(Write, duplicates::decide, |m| CollectionOrAlias(&m.collection))
        .plain(POST, "/v1/collections/{collection}/duplicates/decisions");
    t.in_collection(Read, duplicates::search_duplicates, |m| {
        CollectionOrAlias(&m.collection)
    })
    .route(
        POST,
        "/v1/collections/{collection}/duplicates/search",
        http::duplicates::by_body(),
    )
    .route(
        GET,
        "/v1/collections/{collection}/duplicates/search",
        http::duplicates::by_parameters(),
    );
    t.in_collection(Read, duplicates::compare_collections, |m| {
        CollectionOrAlias(&m.collection)
    })
    .plain(GET, "/v1/collections/{collection}/compare/{reference}");
}

fn of_learning(t: &mut Table) {
    t.in_collection(Read, search::recommend, |m| {
        Scope::new(&m.collection, PageToken::parse_collection_uid(&m.page_token))
    })
    .plain(POST, "/v1/collections/{collection}/recommend");
    t.change(Admin, learn::learn, |m| Collection(&m.collection))
        .plain(POST, "/v1/collections/{collection}/learn");
    t.in_collection(Read, projections::get, |m| CollectionOrAlias(&m.collection))
        .or(Admin)
        .plain(GET, "/v1/collections/{collection}/fields/{field}/projection");
    t.in_collection(Read, search::embed, |m| CollectionOrAlias(&m.collection))
        .plain(POST, "/v1/collections/{collection}/embed");
}

fn of_subscriptions(t: &mut Table) {
    t.change_in(Write, subscriptions::create, |m| CollectionOrAlias(&m.collection))
        .or(Admin)
        .plain(PUT, "/v1/collections/{collection}/subscriptions/{subscription}");
    t.in_collection(Read, subscriptions::list, |m| CollectionOrAlias(&m.collection))
        .or(Write)
        .or(Admin)
        .plain(GET, "/v1/collections/{collection}/subscriptions");
    t.change_in(Write, subscriptions::delete, |m| CollectionOrAlias(&m.collection))
        .or(Admin)
        .plain(DELETE, "/v1/collections/{collection}/subscriptions/{subscription}");
    t.in_collection(Read, events::list, |m| CollectionOrAlias(&m.collection))
        .plain(GET, "/v1/collections/{collection}/subscriptions/{subscription}/events");
    events::add_stream(t, Read).route(
        GET,
        "/v1/collections/{collection}/subscriptions/{subscription}/stream",
        http::events::stream(),
    );
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use prost_types::FileDescriptorSet;

    use super::*;

    #[test]
    fn every_call_of_the_protocol_has_one_row() {
        let mut offered = Vec::new();
        for file in FileDescriptorSet::decode(omma_proto::DESCRIPTORS).unwrap().file {
            for service in file.service.iter().filter(|_| file.package() == "omma.v1") {
                offered.extend(
                    service
                        .method
                        .iter()
                        .map(|m| format!("/omma.v1.{}/{}", service.name(), m.name())),
                );
            }
        }
        let mut rows: Vec<_> = CALLS.rows.iter().map(|row| row.path).collect();
        offered.sort_unstable();
        rows.sort_unstable();
        assert_eq!(offered, rows, "give each call a row, with the least role that it needs");
    }

    #[test]
    fn only_calls_that_read_can_do_without_write_or_admin() {
        for row in &CALLS.rows {
            let reads = [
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
            .any(|verb| row.rpc.name.trim_start_matches("Batch").starts_with(verb));
            let is_part = row.rpc.name == "UploadModelFile";
            assert!(
                (reads || is_part) == row.rpc.is_read && (reads || !row.roles.contains(&Read)),
                "{}",
                row.path
            );
        }
        for path in [
            "",
            "/omma.v1.SearchService/",
            "/omma.internal.v1.RaftService/Vote",
            "/omma.v1.SearchService/search",
        ] {
            assert_eq!(CALLS.roles(path), None, "{path}");
        }
    }
}

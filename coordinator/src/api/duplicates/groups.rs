//! Lists groups of duplicate images. Each group has one representative: the image with which all other members were
//! compared. A page of groups is read by listing a page of representatives, and then reading the other members.
//!
//! In the name [`GroupReader`], "group" means a shard group (a partition of the images), not a group of duplicates.

use std::sync::Arc;

use omma_cluster::duplicates::relation::is_copy;
use omma_cluster::duplicates::state::{MEMBER_KINDS_ATTRIBUTE, kind_name};
use omma_cluster::schema::built_in::{ATTRIBUTES, DUPLICATES, FILE_ATTRIBUTES};
use omma_common::error::ApiError;
use omma_common::filter::{all_of, is_in, not};
use omma_common::ids::FieldId;
use omma_common::limits::MAX_PAGE_BYTES;
use omma_duplicates::{StoredImage, build_group, is_implied_by_first_page};
use omma_nodes::cluster_map::Collection;
use omma_nodes::scatter::read_consistency::ReadConsistency;
use omma_proto::attributes::string;
use omma_proto::v1::{self as pb, DuplicateKind};
use omma_proto_internal::v1::Origin;
use prost::Message;

use super::counts::{GROUP_KINDS, count_by_kind, follows_lead};
use super::{member, page_size};
use crate::api::collections::namespaces;
use crate::context::Context;
use crate::reads::list::{self, Page};
use crate::reads::pages;
use crate::router::GroupReader;

/// The number of groups on a page.
const DEFAULT_PAGE_SIZE: i32 = 100;
const MAX_PAGE_SIZE: i32 = 200;

pub(crate) async fn list(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::ListDuplicatesRequest>,
) -> Result<pb::ListDuplicatesResponse, ApiError> {
    let requested_kind = DuplicateKind::try_from(request.kind)
        .map_err(|_| ApiError::invalid_field("kind", "is not a valid duplicate kind"))?;
    // By default, list copies and crops, but not similar shots of the same scene.
    let is_requested = |kind| {
        if requested_kind == DuplicateKind::Unspecified {
            is_copy(kind)
        } else {
            kind == requested_kind
        }
    };
    // The only kind that never forms a group is the relation between a camera's RAW file and the image made from it.
    if !GROUP_KINDS.into_iter().any(is_requested) {
        return Err(ApiError::invalid_field(
            "kind",
            "never occurs in a group: a raw file and its developed image are not duplicates",
        ));
    }

    let collection = namespaces::detect(&context, &collection).await?.unwrap_or(collection);

    // Only representatives have `MEMBER_KINDS_ATTRIBUTE`, which lists the kinds of duplicates in their group.
    let kinds = GROUP_KINDS.into_iter().filter(|kind| is_requested(*kind));
    let has_kind = is_in(MEMBER_KINDS_ATTRIBUTE, kinds.map(|kind| string(kind_name(kind))));
    let list_request = pb::ListImagesRequest {
        collection: request.collection.clone(),
        filter: Some(if request.include_parts {
            has_kind
        } else {
            all_of([has_kind, not(follows_lead())])
        }),
        page_size: page_size(request.page_size, DEFAULT_PAGE_SIZE, MAX_PAGE_SIZE)?,
        page_token: request.page_token.clone(),
        ..Default::default()
    };
    let Page {
        collection,
        images,
        mut next_page_token,
        ..
    } = list::read_page(&context, collection, &list_request, |_| vec![DUPLICATES]).await?;
    let representatives: Vec<_> = images.into_iter().map(StoredImage::decode).collect();

    let reader = GroupReader {
        context: &context,
        collection: &collection,
        read_consistency: &ReadConsistency::linearizable(),
    };
    let ids = representatives
        .iter()
        .filter_map(StoredImage::group_id)
        .cloned()
        .collect();
    let members = member::read_groups(reader, &ids, &verdict_fields(&collection)).await?;

    let should_list = |group: &pb::DuplicateGroup| {
        group
            .images
            .iter()
            .flat_map(|image| &image.relation)
            .any(|relation| is_requested(relation.kind()))
            && (request.include_parts || !is_implied_by_first_page(group))
    };
    let mut groups = Vec::new();
    let mut page_bytes = 0;
    for representative in &representatives {
        if page_bytes > MAX_PAGE_BYTES {
            break;
        }
        let Some(images) = representative.group_id().and_then(|id| members.get(id)) else {
            continue;
        };

        let expiry_attribute = collection.entry.expiry_attribute.clone();
        let build = move |members: &[StoredImage]| build_group(members, &expiry_attribute);
        // Members may have left the group since the detection job ran, so `should_list` checks that it still has a
        // requested kind. A representative that is being renamed briefly exists under its old and its new ID. Only one
        // of them equals `group_id`, so the group is listed once.
        if let Some(group) = member::with_decoded_members(&context, images.clone(), build).await?
            && group.group_id == representative.id
            && should_list(&group)
        {
            page_bytes += group.encoded_len();
            groups.push(group);
        }
    }

    // If the size limit cut this page short, the next page must start after the last group that is returned.
    if (pages::truncate_to_fit(&mut groups, MAX_PAGE_BYTES) || page_bytes > MAX_PAGE_BYTES)
        && let Some(last) = groups.last()
    {
        next_page_token = list::page_token_after(&list_request, &collection, last.group_id.as_bytes());
    }
    let counts = if request.page_token.is_empty() {
        count_by_kind(reader).await?
    } else {
        Vec::new()
    };
    Ok(pb::ListDuplicatesResponse {
        groups,
        next_page_token,
        counts,
    })
}

/// Returns the fields whose values could be lost with an image. The collection's main embedding is left out, because
/// it describes the content, which is compared anyway.
fn verdict_fields(collection: &Collection) -> Vec<FieldId> {
    let supplied_fields = collection
        .schema()
        .user_fields()
        .filter(|field| field.origin() == Origin::Client && field.name != collection.entry.embedding_field)
        .map(|field| field.id);
    [ATTRIBUTES, FILE_ATTRIBUTES]
        .into_iter()
        .chain(supplied_fields)
        .collect()
}

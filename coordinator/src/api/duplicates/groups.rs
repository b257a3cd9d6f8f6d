//! Lists groups of duplicates: a page of representatives, and then the images of their groups.

use std::sync::Arc;

use omma_common::duplicates::relation::is_copy;
use omma_common::duplicates::state::{HIDDEN, KIND, KINDS, name_of};
use omma_common::error::ApiError;
use omma_common::filter::{all_of, equals, exists, greater_than, is_in, not};
use omma_common::limits::MAX_PAGE_BYTES;
use omma_common::schema::built_in::{ATTRIBUTES, DUPLICATES, FILE};
use omma_proto::attributes::{integer, string};
use omma_proto::v1::{self as pb, DuplicateKind};
use prost::Message;

use super::member::{self, Member};
use super::page_size;
use super::proposal::{group, repeats_its_files};
use crate::cluster_map::Collection;
use crate::context::Context;
use crate::reads::count::count;
use crate::reads::list::{self, Page};
use crate::reads::pages;
use crate::router::GroupReader;
use crate::scatter::freshness::Freshness;

const ALL_KINDS: [DuplicateKind; 4] = [
    DuplicateKind::Identical,
    DuplicateKind::SameImage,
    DuplicateKind::PartOf,
    DuplicateKind::SimilarShot,
];

pub(crate) async fn list(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::ListDuplicatesRequest>,
) -> Result<pb::ListDuplicatesResponse, ApiError> {
    let asked = DuplicateKind::try_from(request.kind).map_err(|_| ApiError::field("kind", "is no kind of copy"))?;
    let is_wanted = |kind| {
        if asked == DuplicateKind::Unspecified {
            is_copy(kind)
        } else {
            kind == asked
        }
    };
    if !ALL_KINDS.into_iter().any(is_wanted) {
        return Err(ApiError::field(
            "kind",
            "is in no group: a raw file and its picture are no duplicates",
        ));
    }
    let wanted = pb::ListImagesRequest {
        collection: request.collection.clone(),
        filter: Some(is_in(
            KINDS,
            ALL_KINDS
                .into_iter()
                .filter(|kind| is_wanted(*kind))
                .map(|kind| string(name_of(kind))),
        )),
        page_size: page_size(request.page_size, 100, 200)?,
        page_token: request.page_token.clone(),
        ..Default::default()
    };
    let Page {
        collection,
        images,
        mut next_page_token,
        ..
    } = list::page(&context, collection, &wanted, |_| vec![DUPLICATES]).await?;
    let representatives: Vec<_> = images.into_iter().map(Member::of).collect();
    let reader = GroupReader {
        context: &context,
        collection: &collection,
        freshness: &Freshness::linearizable(),
    };
    let ids = representatives.iter().filter_map(Member::group_id).cloned().collect();
    let members = member::of_groups(reader, &ids, &[ATTRIBUTES, FILE]).await?;
    let has_wanted = |group: &pb::DuplicateGroup| {
        group
            .images
            .iter()
            .flat_map(|image| &image.relation)
            .any(|to| is_wanted(to.kind()))
            && (request.include_parts || !repeats_its_files(group))
    };
    let mut groups = Vec::new();
    let mut bytes = 0;
    for one in &representatives {
        let Some(images) = one
            .group_id()
            .and_then(|id| members.get(id))
            .filter(|_| bytes <= MAX_PAGE_BYTES)
        else {
            continue;
        };
        // Images may have been deleted, or have left, since the job. While a representative is renamed, its group has
        // two.
        let expiry_attribute = collection.entry.expiry_attribute.clone();
        let judge = move |members: &[Member]| group(members, &expiry_attribute);
        let found = member::with_members(&context, images.clone(), judge).await?;
        for found in found
            .into_iter()
            .filter(|found| found.group_id == one.id && has_wanted(found))
        {
            bytes += found.encoded_len();
            groups.push(found);
        }
    }
    if (pages::truncate_to_fit(&mut groups, MAX_PAGE_BYTES) || bytes > MAX_PAGE_BYTES)
        && let Some(last) = groups.last()
    {
        next_page_token = list::token_after(&wanted, &collection, last.group_id.as_bytes());
    }
    let counts = if request.page_token.is_empty() {
        counts(reader).await?
    } else {
        Vec::new()
    };
    Ok(pb::ListDuplicatesResponse {
        groups,
        next_page_token,
        counts,
    })
}

async fn counts(reader: GroupReader<'_>) -> Result<Vec<pb::DuplicateKindCount>, ApiError> {
    let by = [KIND.to_owned()];
    // Identical videos count once.
    let repeated = all_of([
        greater_than("page", integer(1)),
        equals(KIND, string(name_of(DuplicateKind::Identical))),
    ]);
    let [all, hidden] = [KIND, HIDDEN].map(|attribute| all_of([exists(attribute), not(repeated.clone())]));
    let all = count(reader, Some(&all), &by, ALL_KINDS.len()).await?;
    let hidden = count(reader, Some(&hidden), &by, ALL_KINDS.len()).await?;
    let of = |counted: &pb::CountImagesResponse, kind| {
        let mut values = counted.attributes.iter().flat_map(|counts| &counts.values);
        values
            .find(|count| count.value == Some(string(name_of(kind))))
            .map_or(0, |count| count.image_count)
    };
    let count = |kind: DuplicateKind| pb::DuplicateKindCount {
        kind: kind.into(),
        image_count: of(&all, kind),
        hidden_count: of(&hidden, kind),
    };
    Ok(ALL_KINDS.map(count).into())
}

//! Counts the duplicates of each kind in a collection, and how many of them users have hidden from searches.

use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;

use omma_cluster::duplicates::state::{
    self, CONTENT_KEY_ATTRIBUTE, GROUP_ATTRIBUTE, HIDDEN_ATTRIBUTE, KIND_ATTRIBUTE, LEAD_ATTRIBUTE,
    MEMBER_KINDS_ATTRIBUTE, kind_name,
};
use omma_cluster::schema::built_in::DUPLICATES;
use omma_common::error::ApiError;
use omma_common::file_attributes::MISSING_FLAG;
use omma_common::filter::{all_of, any_of, equals, exists, greater_than, is_in, not};
use omma_common::frames::PAGE;
use omma_common::limits::MAX_IDS;
use omma_duplicates::GroupCensus;
use omma_proto::attributes::{boolean, integer, string};
use omma_proto::v1::{self as pb, DuplicateKind, Filter};
use omma_proto_internal::v1::GroupImage;

use crate::reads::count::count;
use crate::reads::list;
use crate::router::GroupReader;

/// The kinds of duplicates that can occur in a group.
pub(super) const GROUP_KINDS: [DuplicateKind; 4] = [
    DuplicateKind::Identical,
    DuplicateKind::SameImage,
    DuplicateKind::PartOf,
    DuplicateKind::SimilarShot,
];

/// With more group members than this, a [`GroupCensus`] would slow down every listing.
const MAX_CENSUS_MEMBERS: u64 = 20_000;

/// Returns a filter for the frames and pages that do not stand for their file.
pub(super) fn follows_lead() -> Filter {
    equals(LEAD_ATTRIBUTE, boolean(false))
}

/// Returns a filter for the images that have `attribute`, with one image for each video or document.
fn counted_with(attribute: &str) -> Filter {
    // Older scans marked no lead.
    let is_later_identical_page = all_of([
        not(exists(LEAD_ATTRIBUTE)),
        greater_than(PAGE, integer(1)),
        equals(KIND_ATTRIBUTE, string(kind_name(DuplicateKind::Identical))),
    ]);
    all_of([
        exists(attribute),
        not(any_of([follows_lead(), is_later_identical_page])),
    ])
}

pub(super) async fn count_by_kind(reader: GroupReader<'_>) -> Result<Vec<pb::DuplicateKindCount>, ApiError> {
    let attributes = [KIND_ATTRIBUTE.to_owned()];
    let all_counts = count(
        reader,
        Some(&counted_with(KIND_ATTRIBUTE)),
        &attributes,
        GROUP_KINDS.len(),
    )
    .await?;
    let hidden_counts = count(
        reader,
        Some(&counted_with(HIDDEN_ATTRIBUTE)),
        &attributes,
        GROUP_KINDS.len(),
    )
    .await?;
    let representative_counts = count_hidden_representatives(reader).await?;

    let count_for = |response: &pb::CountImagesResponse, kind| {
        let mut values = response.attributes.iter().flat_map(|counts| &counts.values);
        values
            .find(|count| count.value == Some(string(kind_name(kind))))
            .map_or(0, |count| count.image_count)
    };
    let to_count = |kind: DuplicateKind| pb::DuplicateKindCount {
        kind: kind.into(),
        image_count: count_for(&all_counts, kind),
        hidden_count: count_for(&hidden_counts, kind) + representative_counts.get(&kind).unwrap_or(&0),
    };
    let mut counts = GROUP_KINDS.map(to_count);

    let members = counted_with(GROUP_ATTRIBUTE);
    if all_counts.image_count > 0 && count(reader, Some(&members), &[], 0).await?.image_count <= MAX_CENSUS_MEMBERS {
        let mut census = GroupCensus::default();
        let add_members = |images: Vec<GroupImage>| {
            census.extend(images.iter().map(|image| state::read(&image.values)));
            Ok(ControlFlow::Continue(()))
        };
        list::scan(reader, members, vec![DUPLICATES], add_members).await?;
        census.correct(&mut counts);
    }
    Ok(counts.into())
}

/// Counts the hidden representatives. They have no kind, so each takes that of the copy that is shown in its place.
async fn count_hidden_representatives(reader: GroupReader<'_>) -> Result<HashMap<DuplicateKind, u64>, ApiError> {
    let mut counts_by_key = BTreeMap::<i64, u64>::new();
    let add_representatives = |images: Vec<GroupImage>| {
        for image in images {
            *counts_by_key
                .entry(state::read(&image.values).kept_copy_key)
                .or_default() += 1;
        }
        Ok(ControlFlow::Continue(()))
    };
    let filter = all_of([counted_with(MEMBER_KINDS_ATTRIBUTE), exists(HIDDEN_ATTRIBUTE)]);
    list::scan(reader, filter, vec![DUPLICATES], add_representatives).await?;

    let mut counts = HashMap::new();
    let keys: Vec<_> = counts_by_key.keys().copied().collect();
    for keys in keys.chunks(MAX_IDS) {
        let add_kept_copies = |images: Vec<GroupImage>| {
            for membership in images.iter().filter_map(|image| state::read(&image.values).membership) {
                if let Some((kind, count)) =
                    state::kind_of(&membership).zip(counts_by_key.remove(&membership.content_key))
                {
                    *counts.entry(kind).or_default() += count;
                }
            }
            Ok(ControlFlow::Continue(()))
        };
        let filter = all_of([
            counted_with(KIND_ATTRIBUTE),
            is_in(CONTENT_KEY_ATTRIBUTE, keys.iter().copied().map(integer)),
            not(equals(MISSING_FLAG, boolean(true))),
        ]);
        list::scan(reader, filter, vec![DUPLICATES], add_kept_copies).await?;
    }
    Ok(counts)
}

//! Lists groups of duplicates: a page of centres, and then the images of their groups.

use std::collections::HashMap;
use std::sync::Arc;

use omma_common::duplicates::marks::{GROUP, HIDDEN, KIND, KINDS, name_of};
use omma_common::duplicates::relation::is_copy;
use omma_common::error::ApiError;
use omma_common::filter::{exists, is_in};
use omma_proto::attributes::string;
use omma_proto::v1::{self as pb, CopyKind};

use super::proposal::{Member, group};
use super::{linearizable, page_size};
use crate::api::list::{count, page};
use crate::cluster_map::Collection;
use crate::context::Context;
use crate::router::GroupReader;

const ALL_KINDS: [CopyKind; 4] = [CopyKind::Identical, CopyKind::SamePicture, CopyKind::PartOf, CopyKind::AnotherShot];

pub(in crate::api) async fn list(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::ListDuplicatesRequest>,
) -> Result<pb::ListDuplicatesResponse, ApiError> {
    let asked = CopyKind::try_from(request.kind).map_err(|_| ApiError::field("kind", "is no kind of copy"))?;
    let is_wanted = |kind| if asked == CopyKind::Unspecified { is_copy(kind) } else { kind == asked };
    if !ALL_KINDS.into_iter().any(is_wanted) {
        return Err(ApiError::field("kind", "is in no group: a raw file and its picture are no duplicates"));
    }
    let all = pb::ListImagesRequest { collection: request.collection.clone(), ..Default::default() };
    let centres = pb::ListImagesRequest {
        filter: Some(is_in(
            KINDS,
            ALL_KINDS.into_iter().filter(|kind| is_wanted(*kind)).map(|kind| string(name_of(kind))),
        )),
        page_size: page_size(request.page_size, 100, 200)?,
        page_token: request.page_token.clone(),
        ..all.clone()
    };
    let pb::ListImagesResponse { images, next_page_token, .. } =
        page(&context, collection.clone(), &centres, false).await?;
    let filter = Some(is_in(GROUP, images.iter().map(|centre| string(&centre.id))));
    let (mut of_groups, mut members) =
        (pb::ListImagesRequest { filter, page_size: 1000, ..all }, HashMap::<_, Vec<_>>::new());
    while !images.is_empty() {
        let found = page(&context, collection.clone(), &of_groups, true).await?;
        for member in found.images.into_iter().filter_map(Member::of) {
            members.entry(member.group_id.clone()).or_default().push(member);
        }
        of_groups.page_token = found.next_page_token;
        if of_groups.page_token.is_empty() {
            break;
        }
    }
    // Images may have been deleted, or have left, since the job.
    let groups = images.iter().filter_map(|centre| group(members.remove(&centre.id)?));
    let groups =
        groups.filter(|group| group.images.iter().flat_map(|i| &i.relation).any(|r| is_wanted(r.kind()))).collect();
    let reader = GroupReader { context: &context, collection: &collection, freshness: &linearizable() };
    let counts = if request.page_token.is_empty() { counts(reader).await? } else { Vec::new() };
    Ok(pb::ListDuplicatesResponse { groups, next_page_token, counts })
}

async fn counts(reader: GroupReader<'_>) -> Result<Vec<pb::CopyKindCount>, ApiError> {
    let by = [KIND.to_owned()];
    let all = count(reader, Some(&exists(KIND)), &by, ALL_KINDS.len()).await?;
    let hidden = count(reader, Some(&exists(HIDDEN)), &by, ALL_KINDS.len()).await?;
    let of = |counted: &pb::CountImagesResponse, kind| {
        let mut values = counted.attributes.iter().flat_map(|counts| &counts.values);
        values.find(|count| count.value == Some(string(name_of(kind)))).map_or(0, |count| count.image_count)
    };
    let count = |kind: CopyKind| pb::CopyKindCount {
        kind: kind.into(),
        image_count: of(&all, kind),
        hidden_count: of(&hidden, kind),
    };
    Ok(ALL_KINDS.map(count).into())
}

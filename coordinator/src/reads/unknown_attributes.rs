//! Says why nothing satisfies a filter: it needs an attribute that no image has, which is probably misspelled, or it
//! has a number in quotes.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use omma_common::duplicates::state::HIDDEN;
use omma_common::filter::exists;
use omma_proto::v1::Filter;

use crate::context::Context;
use crate::reads::count::count;
use crate::router::GroupReader;
use crate::validate::filter::{attributes, leaves};
use crate::validate::mistyped::with_other_type;

/// Most attributes that one request looks up.
const MOST: usize = 16;
/// The answer is only a hint, so it is not worth a longer wait.
const PATIENCE: Duration = Duration::from_millis(500);

/// See `SearchResponse.unknown_attributes` and `SearchResponse.mistyped_attributes`.
pub(crate) struct Hints {
    pub(crate) unknown: Vec<String>,
    pub(crate) mistyped: Vec<String>,
}

/// Why no image satisfies `filters`, as far as that can be found out soon.
pub(crate) async fn hints(reader: GroupReader<'_>, filters: &[&Filter]) -> Hints {
    let (unknown, mistyped) = Box::pin(futures::future::join(find(reader, filters), mistyped(reader, filters))).await;
    Hints { unknown, mistyped }
}

async fn mistyped(reader: GroupReader<'_>, filters: &[&Filter]) -> Vec<String> {
    let needed = filters
        .iter()
        .flat_map(|filter| leaves(filter))
        .filter(|(_, is_negated)| !is_negated);
    let (names, others): (Vec<_>, Vec<_>) = needed.filter_map(|(leaf, _)| with_other_type(leaf)).take(MOST).unzip();
    let reader = GroupReader {
        context: &hurried(reader.context),
        ..reader
    };
    let counts = join_all(
        others
            .into_iter()
            .map(|other| image_count(reader, Some(other)))
            .collect::<Vec<_>>(),
    )
    .await;
    let found = names
        .into_iter()
        .zip(counts)
        .filter_map(|(name, count)| (count > Some(0)).then_some(name));
    BTreeSet::from_iter(found).into_iter().collect()
}

fn hurried(context: &Context) -> Context {
    context.with_deadline(context.deadline.within(PATIENCE.min(context.deadline.left() / 2)))
}

/// The attributes that some of `filters` need and that no image has. Empty if that cannot be found out soon, and in an
/// empty collection, where each attribute is still to come.
pub(crate) async fn find(reader: GroupReader<'_>, filters: &[&Filter]) -> Vec<String> {
    let needed: BTreeSet<_> = filters.iter().flat_map(|filter| attributes(filter, false)).collect();
    let is_attribute = |name: &String| name != HIDDEN && reader.collection.schema().with_attribute(name).is_none();
    let needed: Vec<_> = needed.into_iter().filter(is_attribute).take(MOST).collect();
    let reader = GroupReader {
        context: &hurried(reader.context),
        ..reader
    };
    let counts = join_all(
        needed
            .iter()
            .map(|name| image_count(reader, Some(exists(name))))
            .collect::<Vec<_>>(),
    )
    .await;
    let unknown = needed.iter().zip(counts).filter(|(_, count)| *count == Some(0));
    let unknown: Vec<String> = unknown.map(|(name, _)| name.clone()).collect();
    if !unknown.is_empty() && image_count(reader, None).await > Some(0) {
        unknown
    } else {
        Vec::new()
    }
}

async fn image_count(reader: GroupReader<'_>, filter: Option<Filter>) -> Option<u64> {
    Some(count(reader, filter.as_ref(), &[], 0).await.ok()?.image_count)
}

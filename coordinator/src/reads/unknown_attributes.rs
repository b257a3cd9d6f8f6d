//! Says why nothing satisfies a filter: it needs an attribute that no image has, which is probably misspelt.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use omma_common::duplicates::state::HIDDEN;
use omma_common::filter::exists;
use omma_common::schema::FieldView;
use omma_proto::v1::Filter;

use crate::reads::count::count;
use crate::router::GroupReader;
use crate::validate::filter::attributes;

/// Most attributes that one request looks up.
const MOST: usize = 16;
/// The answer is only a hint, so it is not worth a longer wait.
const PATIENCE: Duration = Duration::from_millis(500);

/// The attributes that some of `filters` need and that no image has. Empty if that cannot be found out soon, and in an empty
/// collection, where each attribute is still to come.
pub(crate) async fn find(reader: GroupReader<'_>, filters: &[&Filter]) -> Vec<String> {
    let needed: BTreeSet<_> = filters.iter().flat_map(|filter| attributes(filter, false)).collect();
    let is_attribute =
        |name: &String| name != HIDDEN && !reader.collection.schema().named(name).is_some_and(FieldView::is_scalar);
    let (needed, deadline): (Vec<_>, _) =
        (needed.into_iter().filter(is_attribute).take(MOST).collect(), reader.context.deadline);
    let context = &reader.context.with_deadline(deadline.within(PATIENCE.min(deadline.left() / 2)));
    let reader = GroupReader { context, ..reader };
    let counts = join_all(needed.iter().map(|name| image_count(reader, Some(exists(name)))).collect::<Vec<_>>()).await;
    let unknown = needed.iter().zip(counts).filter(|(_, count)| *count == Some(0));
    let unknown: Vec<String> = unknown.map(|(name, _)| name.clone()).collect();
    if !unknown.is_empty() && image_count(reader, None).await > Some(0) { unknown } else { Vec::new() }
}

async fn image_count(reader: GroupReader<'_>, filter: Option<Filter>) -> Option<u64> {
    Some(count(reader, filter.as_ref(), &[], 0).await.ok()?.image_count)
}

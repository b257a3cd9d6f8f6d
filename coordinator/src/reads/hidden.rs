//! Finds out which of the images that are marked as hidden really are: see [`omma_common::duplicates::stand_ins`].

use std::sync::Arc;

use omma_common::duplicates::stand_ins::{Vacancies, asks_for_hidden};
use omma_common::error::ApiError;
use omma_proto::internal::v1 as node;
use omma_proto::v1::Filter;

use crate::router::GroupReader;
use crate::scatter::vacancies::KnownVacancies;

/// Asks all groups, and remembers the result. With `allow_partial`, the images of those that do not answer stand in for none.
pub(crate) async fn refresh(reader: GroupReader<'_>, allow_partial: bool) -> Result<Arc<KnownVacancies>, ApiError> {
    let mut groups = Vec::new();
    for (_, answer) in reader.all(&node::GetStandInsRequest::default(), allow_partial).await? {
        groups.extend(answer.map(Some).or_else(|error| if allow_partial { Ok(None) } else { Err(error) })?);
    }
    let digest = groups.iter().fold(0u64, |sum, group| sum.wrapping_add(group.digest));
    let known = Arc::new(KnownVacancies { digest, vacancies: Vacancies::of(groups.iter()) });
    reader.context.coordinator.vacancies.set(reader.collection.entry.uid, Arc::clone(&known));
    Ok(known)
}

/// `filter`, with its conditions on being hidden holding only for images that are.
pub(crate) async fn resolve(reader: GroupReader<'_>, filter: Option<Filter>) -> Result<Option<Filter>, ApiError> {
    match filter {
        Some(filter) if asks_for_hidden(&filter) => {
            Ok(Some(Box::pin(refresh(reader, false)).await?.vacancies.resolve(filter)))
        }
        filter => Ok(filter),
    }
}

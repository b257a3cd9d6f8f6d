//! Finds out which of the images that are marked as hidden really are: see [`omma_common::duplicates::stand_ins`].

use std::sync::Arc;

use omma_common::duplicates::stand_ins::{Vacancies, asks_for_hidden, conditions_on_hidden};
use omma_common::duplicates::state::HIDDEN;
use omma_common::error::ApiError;
use omma_common::filter::{all_of, any_has_words, exists};
use omma_common::limits::MAX_JOB_FILTER_BYTES;
use omma_proto::internal::v1 as node;
use omma_proto::v1::Filter;
use omma_proto::v1::filter::Condition;
use prost::Message;

use super::list;
use crate::router::GroupReader;
use crate::scatter::vacancies::KnownVacancies;
use crate::validate::filter::{attributes, leaves};

/// The attributes under which people file pictures.
const FILING: [&str; 5] = ["folder", "keywords", "rating", "title", "caption"];

/// Asks all groups, and remembers the result. With `allow_partial`, the images of those that do not answer stand in for none.
pub(crate) async fn refresh(reader: GroupReader<'_>, allow_partial: bool) -> Result<Arc<KnownVacancies>, ApiError> {
    let groups = ask(reader, None, None, allow_partial).await?;
    let digest = groups.iter().fold(0u64, |sum, group| sum.wrapping_add(group.digest));
    let known = Arc::new(KnownVacancies {
        digest,
        vacancies: Vacancies::of(groups.iter()),
    });
    reader
        .context
        .coordinator
        .vacancies
        .set(reader.collection.entry.uid, Arc::clone(&known));
    Ok(known)
}

async fn ask(
    reader: GroupReader<'_>,
    filter: Option<Filter>,
    words: Option<&node::Words>,
    allow_partial: bool,
) -> Result<Vec<node::GetStandInsResponse>, ApiError> {
    let mut groups = Vec::new();
    for (_, answer) in reader
        .all(
            &node::GetStandInsRequest {
                filter,
                words: words.cloned(),
                ..Default::default()
            },
            allow_partial,
        )
        .await?
    {
        groups.extend(
            answer
                .map(Some)
                .or_else(|error| if allow_partial { Ok(None) } else { Err(error) })?,
        );
    }
    Ok(groups)
}

/// For a search by what people have filed pictures under, or by `words`: the pictures that have no stand-in
/// among those images. Else an album or a name would lose a photo whose kept copy lies elsewhere. `None` for other searches, and if there are none.
pub(crate) async fn within(
    reader: GroupReader<'_>,
    filter: Option<&Filter>,
    words: Option<&node::Words>,
    allow_partial: bool,
) -> Result<Option<Vacancies>, ApiError> {
    if filter.is_some_and(asks_for_hidden) {
        return Ok(None);
    }
    let mut selections = Vec::from_iter(
        filter
            .filter(|own| is_by_filing(own))
            .map(|own| (Some(own.clone()), None)),
    );
    if let Some(words) = words {
        // The stand-in may have some of the words, and only the copy all.
        let text = Vec::from_iter(words.words.iter().map(|word| word.text.as_str())).join(" ");
        let with_all = all_of(
            filter
                .into_iter()
                .cloned()
                .chain([any_has_words(&words.attributes, &text)]),
        );
        selections.extend([(Some(with_all), None), (filter.cloned(), Some(words))]);
    }
    let mut vacancies = Vacancies::default();
    for (filter, words) in selections {
        vacancies = vacancies.union(&Vacancies::of(ask(reader, filter, words, allow_partial).await?.iter()));
    }
    Ok(Some(vacancies).filter(|vacancies| *vacancies != Vacancies::default()))
}

fn is_by_filing(filter: &Filter) -> bool {
    let is_by_text = |(leaf, is_negated): (&Condition, bool)| {
        !is_negated && matches!(leaf, Condition::HasWords(_) | Condition::BeginsWith(_))
    };
    leaves(filter).into_iter().any(is_by_text)
        || attributes(filter, false)
            .iter()
            .any(|name| FILING.contains(&name.as_str()))
}

/// `filter`, with its conditions on being hidden holding only for images that are.
pub(crate) async fn resolve(reader: GroupReader<'_>, filter: Option<Filter>) -> Result<Option<Filter>, ApiError> {
    match filter {
        Some(filter) if asks_for_hidden(&filter) => {
            // The page's wall always asks, and most collections hide nothing.
            let any = node::ListGroupRequest {
                filter: Some(exists(HIDDEN)),
                count: 1,
                ..Default::default()
            };
            if Box::pin(list::read(reader, &any)).await?.0.is_empty() {
                return Ok(Some(filter));
            }
            let known = Box::pin(refresh(reader, false)).await?;
            reader
                .context
                .memory
                .reserve(known.vacancies.bytes() * conditions_on_hidden(&filter))?;
            Ok(Some(known.vacancies.resolve(filter)))
        }
        filter => Ok(filter),
    }
}

/// As [`resolve`], for a job, whose filter is stored in the metadata.
pub(crate) async fn resolve_for_job(
    reader: GroupReader<'_>,
    filter: Option<Filter>,
) -> Result<Option<Filter>, ApiError> {
    let resolved = resolve(reader, filter).await?;
    if resolved
        .as_ref()
        .is_some_and(|filter| filter.encoded_len() > 2 * MAX_JOB_FILTER_BYTES)
    {
        let problem =
            "asks for hidden images, of which too many have lost their stand-ins: search for duplicates again first";
        return Err(ApiError::field("filter", problem));
    }
    Ok(resolved)
}

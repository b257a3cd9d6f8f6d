//! Suggests a better model when a text search with the built-in model has poor results.

use omma_client::Omma;
use omma_client::proto::{Collection, Field, FieldState, Hit, Query, SearchResponse};
use omma_client::query::MIN_MATCH_RELEVANCE;
use omma_common::models::ADD_TEXT_MODEL_HINT;
use omma_desktop::UpgradeLock;
use omma_encoder::BUILT_IN_NAME;

/// The model that [`ADD_TEXT_MODEL_HINT`] recommends. The names of its variants have this prefix.
const BETTER_MODEL: &str = "siglip2";

/// Returns advice for the first page of a text search, if another model would help and the collection can be read.
pub(super) async fn fetch(omma: &Omma, collection: &str, query: &Query, response: &SearchResponse) -> Option<String> {
    if !has_poor_results(query, response) {
        return None;
    }
    let collection = omma.get_collection(collection).await.ok()?;
    advise(&collection, &response.fields)
}

fn has_poor_results(query: &Query, response: &SearchResponse) -> bool {
    if !response.unknown_words.is_empty() {
        return true;
    }
    if response.hits.is_empty() {
        // Without a threshold, the cause is the filter or an empty collection.
        return query.min_relevance.is_some() || query.min_score.is_some();
    }
    let is_match = |hit: &Hit| hit.relevance() >= MIN_MATCH_RELEVANCE || !hit.matches.is_empty();
    !response.hits.iter().any(is_match)
}

fn advise(collection: &Collection, searched_fields: &[String]) -> Option<String> {
    let has_other_model = |field: &Field| !field.model.is_empty() && !field.model.starts_with(BUILT_IN_NAME);
    let fields = &collection.fields;
    let has_built_in_model = fields.iter().any(|field| field.model.starts_with(BUILT_IN_NAME));
    let searched_other_model = fields
        .iter()
        .any(|field| searched_fields.contains(&field.name) && has_other_model(field));
    if !has_built_in_model || searched_other_model {
        return None;
    }

    let next_step = match fields.iter().find(|field| field.model.starts_with(BETTER_MODEL)) {
        None if UpgradeLock::is_held(collection) => {
            format!("`omma serve` is already adding a better model, {BETTER_MODEL}: try again when it is ready")
        }
        None => ADD_TEXT_MODEL_HINT.replace("COLLECTION", &collection.name),
        Some(field) if field.state() == FieldState::Ready => format!("Try --model {}", field.name),
        Some(field) => format!("A better model, {}, is not ready yet: see `omma jobs`", field.name),
    };
    Some(format!(
        "The built-in model only knows common objects by their English names.\n{next_step}."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(model: &str, state: FieldState) -> Field {
        Field {
            name: model.to_owned(),
            model: model.to_owned(),
            state: state.into(),
            ..Field::default()
        }
    }

    #[test]
    fn results_are_poor_without_a_relevant_hit() {
        let mut response = SearchResponse::default();
        assert!(!has_poor_results(&Query::default(), &response));

        for (relevance, is_poor) in [(0.2, true), (0.9, false)] {
            response.hits.push(Hit {
                relevance: Some(relevance),
                ..Hit::default()
            });
            assert_eq!(has_poor_results(&Query::default(), &response), is_poor);
        }
    }

    #[test]
    fn advice_depends_on_the_models_of_the_collection() {
        let built_in = [BUILT_IN_NAME.to_owned()];
        let mut collection = Collection {
            name: "shop".to_owned(),
            fields: vec![field(BUILT_IN_NAME, FieldState::Ready)],
            ..Collection::default()
        };
        let advice = advise(&collection, &built_in).unwrap();
        assert!(advice.contains("omma collection add-model -c shop siglip2"), "{advice}");

        collection.fields.push(field("siglip2", FieldState::Backfilling));
        assert!(advise(&collection, &built_in).unwrap().contains("omma jobs"));

        collection.fields[1].set_state(FieldState::Ready);
        assert!(advise(&collection, &built_in).unwrap().contains("--model siglip2"));
        assert_eq!(advise(&collection, &["siglip2".to_owned()]), None);
    }
}

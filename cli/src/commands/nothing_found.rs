//! Explains why a search found nothing, with a few more searches.

use omma_client::proto::filter::Condition;
use omma_client::proto::range_condition::{Lower, Upper};
use omma_client::proto::{AttributeValue, Filter, Image, Query};
use omma_client::{ClientError, ListOptions, Omma, SearchOptions, filter};
use omma_common::schema::Schema;
use omma_proto::v1::query::Target;

use crate::exit::CliError;
use crate::output::note;
use crate::text::class;

/// Most attributes to check.
const ATTRIBUTES: usize = 8;
/// Images whose attributes are checked.
const SAMPLE: u32 = 100;

/// Returns the reason as a sentence; a general one if the other searches fail.
pub(super) async fn reason(omma: &Omma, collection: &str, query: &Query, options: &SearchOptions) -> String {
    let found = explain(omma, collection, query, options).await;
    found.unwrap_or_else(|_| "No image is similar enough, or none satisfies the filter.".into())
}

async fn explain(omma: &Omma, collection: &str, query: &Query, options: &SearchOptions) -> Result<String, ClientError> {
    if omma.get_collection(collection).await?.image_count() == 0 {
        return Ok(format!(
            "The collection {collection} is empty: `omma index` adds pictures."
        ));
    }
    let search = async |k: u32, filter: Option<Filter>| {
        let query = Query {
            k,
            filter,
            min_score: None,
            min_relevance: None,
            group_by: None,
            ..query.clone()
        };
        omma.search(collection, query, options).await.map(|answer| answer.hits)
    };
    if (query.min_score.is_some() || query.min_relevance.is_some())
        && let Some(nearest) = search(1, query.filter.clone()).await?.first()
    {
        let (what, has, asked) = match nearest.relevance.zip(query.min_relevance) {
            Some((relevance, asked)) if relevance < asked => ("relevance", relevance, asked),
            _ => ("score", nearest.score, query.min_score.unwrap_or(-1.0)),
        };
        let id = &nearest.id;
        return Ok(format!(
            "No image is similar enough: the best, {id}, has a {what} of {has:.4}, less than {asked}."
        ));
    }
    let Some(wanted) = &query.filter else {
        let has_words = matches!(query.target, Some(Target::Text(_)));
        return Ok(if has_words {
            "No image fits these words."
        } else {
            "There is no other image."
        }
        .into());
    };
    let why = wrong_name(omma, collection, compared(wanted)).await?;
    Ok(why.unwrap_or_else(|| "No other image satisfies the filter.".into()))
}

/// After an empty answer, tells the user if no image has one of the attributes.
pub(super) async fn tell_wrong_name(
    omma: &Omma,
    collection: &str,
    names: Vec<(&str, Option<&AttributeValue>)>,
) -> Result<(), CliError> {
    if let Some(why) = wrong_name(omma, collection, names).await? {
        note(format!("omma: {why}"));
    }
    Ok(())
}

/// Explains which attribute no image has, or which one has another type than the value it is compared with.
async fn wrong_name(
    omma: &Omma,
    collection: &str,
    names: Vec<(&str, Option<&AttributeValue>)>,
) -> Result<Option<String>, ClientError> {
    let some = async |filter: Option<Filter>| {
        let options = ListOptions {
            filter,
            page_size: SAMPLE,
            ..ListOptions::default()
        };
        omma.list_images(collection, &options, "").await.map(|page| page.images)
    };
    for (attribute, value) in names.into_iter().take(ATTRIBUTES) {
        let having = some(Some(filter::exists(attribute))).await?;
        if having.is_empty() {
            let described = omma.get_collection(collection).await?;
            if Schema::from(&described).with_attribute(attribute).is_some() {
                return Ok(Some(format!(
                    "No image has a value of {attribute} yet: see `omma jobs`."
                )));
            }
            return Ok(Some(no_such_attribute(attribute, &some(None).await?)));
        }
        if let Some(why) = value.and_then(|value| other_type(attribute, value, &having)) {
            return Ok(Some(why));
        }
    }
    Ok(None)
}

/// The attribute that each image with a place has.
const PLACE: &str = "place.latitude";

/// Attributes that an image needs to satisfy the filter, each with a value that it is compared with.
pub(super) fn compared(filter: &Filter) -> Vec<(&str, Option<&AttributeValue>)> {
    match &filter.condition {
        Some(Condition::Equals(c)) => vec![(&c.attribute, c.value.as_ref())],
        Some(Condition::In(c)) => vec![(&c.attribute, c.values.first())],
        Some(Condition::Range(c)) => match (&c.lower, &c.upper) {
            (Some(Lower::GreaterThan(value) | Lower::AtLeast(value)), _)
            | (_, Some(Upper::LessThan(value) | Upper::AtMost(value))) => vec![(&c.attribute, Some(value))],
            (None, None) => vec![(&c.attribute, None)],
        },
        Some(Condition::Exists(c)) => vec![(&c.attribute, None)],
        Some(Condition::HasWords(c) | Condition::BeginsWith(c)) => {
            Vec::from_iter((!c.attribute.is_empty()).then_some((c.attribute.as_str(), None)))
        }
        Some(Condition::AllOf(list) | Condition::AnyOf(list)) => list.filters.iter().flat_map(compared).collect(),
        // A place that is not kept has an explanation of its own.
        Some(Condition::Within(c)) if c.attribute == "place" => vec![(PLACE, None)],
        Some(Condition::Not(_) | Condition::Text(_) | Condition::Within(_) | Condition::Ids(_)) | None => vec![],
    }
}

fn no_such_attribute(attribute: &str, others: &[Image]) -> String {
    if attribute == PLACE {
        return "No image has a place. Places are only kept after `omma collection update --keep-gps`.".to_owned();
    }
    let all = others
        .iter()
        .flat_map(|image| image.attributes.keys().chain(image.file_attributes.keys()));
    let mut names: Vec<&str> = all.map(String::as_str).collect();
    names.sort_unstable();
    names.dedup();
    match names.as_slice() {
        [] => format!("No image has an attribute {attribute}, and the first {SAMPLE} have none at all."),
        names => format!(
            "No image has an attribute {attribute}. There are: {}.",
            names.join(", ")
        ),
    }
}

/// Explains a comparison that never holds, because the attribute has another type in all images of `having`.
fn other_type(attribute: &str, value: &AttributeValue, having: &[Image]) -> Option<String> {
    let wanted = class(value)?;
    let mut stored = having
        .iter()
        .filter_map(|image| image.attributes.get(attribute).or(image.file_attributes.get(attribute)));
    let example = stored.clone().next()?;
    let other = stored.all(|stored| class(stored) != Some(wanted));
    let is = class(example)?;
    let example = serde_json::json!(example);
    other.then(|| format!("{attribute} is {is} here, such as {example}, which cannot be compared with {wanted}."))
}

#[cfg(test)]
mod tests {
    use omma_client::attributes::{float, integer, string};

    use super::*;

    #[test]
    fn a_filter_needs_certain_attributes_and_types() {
        let filter = filter::parse("price < 10 and not sold = true and (color = 'red' or exists(size))").unwrap();
        let names: Vec<_> = compared(&filter)
            .iter()
            .map(|(name, value)| (*name, value.and_then(class)))
            .collect();
        assert_eq!(
            names,
            [("price", Some("a number")), ("color", Some("a text")), ("size", None)]
        );
    }

    #[test]
    fn wrong_types_and_unknown_attributes_are_named() {
        let hit = |value| Image {
            attributes: [("price".to_owned(), value)].into(),
            ..Image::default()
        };
        let ten = integer(10);
        let expected = "price is a text here, such as \"5,99\", which cannot be compared with a number.";
        assert_eq!(other_type("price", &ten, &[hit(string("5,99"))]), Some(expected.into()));
        assert_eq!(
            other_type("price", &ten, &[hit(string("5,99")), hit(float(5.99))]),
            None
        );
        let expected = "No image has an attribute prize. There are: price.";
        assert_eq!(no_such_attribute("prize", &[hit(ten.clone()), hit(ten)]), expected);
    }
}

//! Validates requests (pure). Each error names the part of the request, and its problem.

mod attributes;
mod derived;
mod fields;
pub(crate) mod filter;
mod images;
pub(crate) mod mistyped;
mod projection;
mod reads;
mod terms;
pub(crate) mod updates;
mod values;

use std::any::Any;

use omma_common::error::ApiError;
use omma_common::ids::{InvalidName, check_attribute_name, check_collection_name, check_image_id, check_request_id};
use omma_common::limits::{MAX_IDS, MAX_IMAGE_URL_BYTES, MAX_TEXT_ATTRIBUTES};
use omma_proto::v1 as pb;

pub(crate) use self::derived::weighed_input;
pub(crate) use self::fields::{Surroundings, encodable, new_field, quantization, vector_space};
pub(crate) use self::images::{embedding, etags, image, image_count, images, picture};
pub(crate) use self::reads::{
    accuracy, diversity, freshness, group_by, k, min_relevance, min_score, query_count, text_weight,
};
pub(crate) use self::terms::{QueryTerm, terms};
pub(crate) use self::values::backup_image;
use crate::config::Limits;

/// Most problems in one error.
const MAX_PROBLEMS: usize = 16;
/// Longest token of a page or a backup, in bytes. One of a page has an id and a sort key, in hexadecimal.
const MAX_TOKEN_BYTES: usize = 2048;

/// Adds the field and the name of the `limit` to an error about a name.
fn named(field: &str, limit: &'static str, check: Result<(), InvalidName>) -> Result<(), ApiError> {
    check.map_err(|problem| {
        let error = ApiError::field(field, &problem);
        match problem {
            InvalidName::TooLong { actual, limit: most } => error.with_limit(limit, most).with("actual", actual),
            InvalidName::Empty | InvalidName::Character { .. } => error,
        }
    })
}

/// Checks a collection's name.
pub(crate) fn collection_name(field: &str, name: &str) -> Result<(), ApiError> {
    named(field, "collection name bytes", check_collection_name(name))
}

/// Checks a request id, which may be empty.
pub(crate) fn request_id(id: &str) -> Result<(), ApiError> {
    named("request_id", "request id bytes", check_request_id(id))
}

/// Checks the URL of pictures, which may be empty. Web pages link to it, so it must not be a script.
pub(crate) fn image_url(field: &str, url: &str) -> Result<(), ApiError> {
    bytes_at_most(field, url.len(), "picture url bytes", MAX_IMAGE_URL_BYTES)?;
    let is_web = ["http://", "https://"].iter().any(|scheme| url.starts_with(scheme));
    let names_image = url.contains("{id}") && !url.contains(char::is_control);
    if url.is_empty() || (is_web && names_image) {
        Ok(())
    } else {
        let problem = "must be like https://pictures.example/{id}, where {id} stands for the image's id";
        Err(ApiError::field(field, problem))
    }
}

/// Checks the names of the further attributes in which searches look for words.
pub(crate) fn text_attributes(field: &str, names: &[String]) -> Result<(), ApiError> {
    at_most(
        field,
        ["has", "entries"],
        names.len(),
        "text attributes",
        MAX_TEXT_ATTRIBUTES.0,
    )?;
    names.iter().enumerate().try_for_each(|(i, name)| {
        attribute_name(&format!("{field}[{i}]"), name)?;
        bytes_at_most(
            &format!("{field}[{i}]"),
            name.len(),
            "text attribute name bytes",
            MAX_TEXT_ATTRIBUTES.1,
        )
    })
}

/// Checks the recall that a collection asks for.
pub(crate) fn target_recall(field: &str, recall: Option<f64>) -> Result<(), ApiError> {
    let (least, most) = omma_common::limits::TARGET_RECALLS.into_inner();
    let wrong = recall.filter(|recall| !(least..=most).contains(recall));
    wrong.map_or(Ok(()), |wrong| {
        Err(ApiError::field(
            field,
            format!("is {wrong}; {least} to {most} are allowed"),
        ))
    })
}

/// Checks the name of the attribute that says when images expire, which may be empty.
pub(crate) fn expiry_attribute(field: &str, name: &str) -> Result<(), ApiError> {
    if omma_common::file_attributes::is_time(name) {
        let problem = "is the time at which pictures were taken, so they would all be deleted: choose another name";
        return Err(ApiError::field(field, problem));
    }
    if name.is_empty() {
        Ok(())
    } else {
        attribute_name(field, name)
    }
}

/// Checks an attribute's name.
pub(crate) fn attribute_name(field: &str, name: &str) -> Result<(), ApiError> {
    named(field, "attribute name bytes", check_attribute_name(name))
}

/// Checks the length of a token that an earlier call returned, before it is read.
pub(crate) fn token(field: &str, token: &str) -> Result<(), ApiError> {
    bytes_at_most(field, token.len(), "token bytes", MAX_TOKEN_BYTES)
}

/// Checks an image id.
pub(crate) fn image_id(field: &str, id: &str) -> Result<(), ApiError> {
    named(field, "id bytes", check_image_id(id))
}

/// Checks a field against the limit called `name`. `words` are those around its number, as in "has 7 entries".
pub(crate) fn at_most(
    field: &str,
    words: [&str; 2],
    actual: usize,
    name: &'static str,
    most: usize,
) -> Result<(), ApiError> {
    if actual <= most {
        return Ok(());
    }
    let [is, what] = words;
    let problem = format!("{is} {actual} {what}; at most {most} are allowed");
    Err(ApiError::field(field, problem).with_limit(name, most))
}

/// Checks the size of a field against the limit called `name`.
pub(crate) fn bytes_at_most(field: &str, bytes: usize, name: &'static str, most: usize) -> Result<(), ApiError> {
    at_most(field, ["is", "bytes large"], bytes, name, most)
}

/// Checks that a list is not empty, and within the limit called `name`.
pub(crate) fn count(field: &str, count: usize, name: &'static str, most: usize) -> Result<(), ApiError> {
    match count {
        0 => Err(ApiError::field(field, "must not be empty")),
        n => at_most(field, ["has", "entries"], n, name, most).map_err(|error| error.with("actual", n)),
    }
}

/// Checks how many large parts a request has, before it waits for anything: they take far more memory than their bytes.
pub(crate) fn part_count(request: &dyn Any, limits: &Limits) -> Result<(), ApiError> {
    if let Some(batch) = request.downcast_ref::<pb::BatchSearchRequest>() {
        return query_count(batch.queries.len(), limits);
    }
    if let Some(embed) = request.downcast_ref::<pb::EmbedRequest>() {
        return count("inputs", embed.inputs.len(), "max-queries", limits.max_queries);
    }
    if let Some(put) = request.downcast_ref::<pb::UpsertImagesRequest>() {
        return image_count(&put.images, limits);
    }
    Ok(())
}

/// Checks the ids of one get or delete.
pub(crate) fn image_ids(ids: &[String]) -> Result<(), ApiError> {
    count("ids", ids.len(), "ids", MAX_IDS)?;
    all(ids.iter().enumerate().map(|(i, id)| image_id(&format!("ids[{i}]"), id)))
}

/// Combines the problems of many parts into one error.
fn all(checks: impl Iterator<Item = Result<(), ApiError>>) -> Result<(), ApiError> {
    let mut problems = checks.filter_map(Result::err);
    let Some(mut first) = problems.next() else {
        return Ok(());
    };
    for problem in problems.take(MAX_PROBLEMS - 1) {
        first.fields.extend(problem.fields);
    }
    if first.fields.len() > 1 {
        first.message = format!("{}; and {} more problems", first.message, first.fields.len() - 1);
    }
    Err(first)
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::BTreeMap;

    use omma_proto::v1::attribute_value::Kind;
    use omma_proto::v1::new_image::Data;
    use omma_proto::v1::{AttributeValue, Embedding, NewImage, StringList, VectorSpace};

    use super::images::new_id;
    use super::*;
    use crate::cluster_map::Collection;

    pub(crate) fn collection(dimension: u32) -> Collection {
        let field = pb::Field {
            name: "default".into(),
            id: 16,
            kind: pb::FieldKind::Vector.into(),
            source: omma_common::schema::source::MODEL.into(),
            model: "m".into(),
            vector_space: Some(VectorSpace {
                id: "s".into(),
                dimension,
            }),
            state: pb::FieldState::Ready.into(),
            ..Default::default()
        };
        let entry = pb::Collection {
            name: "c".into(),
            default_field: field.name.clone(),
            embedding_field: field.name.clone(),
            fields: vec![field],
            ..Default::default()
        };
        Collection {
            entry,
            deleting: false,
            last_field_id: 16,
            cluster_id: "x".into(),
        }
    }

    pub(crate) fn limits() -> Limits {
        Limits {
            max_image_bytes: 10,
            ..Limits::default()
        }
    }

    pub(crate) fn with_embedding(id: &str, values: &[f32]) -> NewImage {
        let content = Some(Data::Embedding(Embedding {
            values: values.to_vec(),
        }));
        NewImage {
            id: id.into(),
            data: content,
            ..Default::default()
        }
    }

    #[test]
    fn errors_name_the_exceeded_limit_and_its_value() {
        let limits = Limits {
            max_k: 5,
            max_queries: 2,
            max_upsert_images: 1,
            max_id_bytes: 3,
            ..limits()
        };
        let limits = Limits {
            max_attributes: 1,
            max_attribute_bytes: 20,
            max_list_strings: 2,
            ..limits
        };
        let attributes = |names: &[&str]| {
            let value = AttributeValue {
                kind: Some(Kind::BoolValue(true)),
            };
            let attributes: BTreeMap<_, _> = names.iter().map(|name| ((*name).to_owned(), value.clone())).collect();
            super::attributes::attributes("attributes", &attributes, &limits)
        };
        let strings = AttributeValue {
            kind: Some(Kind::StringListValue(StringList {
                values: vec![String::new(); 3],
            })),
        };
        let strings = super::attributes::list_strings("attributes", &[("a".to_owned(), strings)].into(), &limits);
        let good = with_embedding("a", &[1.0, 0.0]);
        let ids = vec!["a".to_owned(); MAX_IDS + 1];
        for (outcome, name, value) in [
            (k("k", 6, &limits).map(drop), "max-k", "5"),
            (query_count(3, &limits), "max-queries", "2"),
            (
                image_count(&[good.clone(), good.clone()], &limits),
                "max-upsert-images",
                "1",
            ),
            (image_ids(&ids), "ids", "1000"),
            (new_id("id", "abcd", &limits), "max-id-bytes", "3"),
            (new_id("id", &"x".repeat(300), &limits), "max-id-bytes", "3"),
            (image_id("id", &"x".repeat(300)), "id bytes", "256"),
            (collection_name("name", &"x".repeat(65)), "collection name bytes", "64"),
            (request_id(&"x".repeat(65)), "request id bytes", "64"),
            (attributes(&["a", "b"]), "max-attributes", "1"),
            (attributes(&["a name of some length"]), "max-attribute-bytes", "20"),
            (strings, "max-list-strings", "2"),
            (picture("picture", &[0; 11], &limits), "max-image-bytes", "10"),
        ] {
            let told = outcome.unwrap_err().metadata;
            assert_eq!(
                told[..2],
                [("limit_name", name.to_owned()), ("limit", value.to_owned())]
            );
        }
        assert_eq!(k("k", 0, &limits).unwrap(), 5);
        assert!(image_id("id", "abcd").is_ok(), "one that is stored already");
        assert!(image_count(&[good], &limits).is_ok() && attributes(&["a"]).is_ok());
    }
}

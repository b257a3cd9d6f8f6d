//! Validates new images: ids, pictures and embeddings.

use std::collections::{BTreeMap, HashMap};

use omma_common::error::{ApiError, Reason};
use omma_common::ids::InvalidName;
use omma_common::limits::{MAX_BOXES, MAX_FIELDS};
use omma_common::schema::FieldView;
use omma_common::{boxes, vector};
use omma_proto::v1::NewImage;
use omma_proto::v1::new_image::Data;

use super::attributes::{of_caller, of_file};
use super::values::rename_token;
use super::{all, at_most, bytes_at_most, collection_name, count, encodable, image_id, named};
use crate::cluster_map::Collection;
use crate::config::Limits;

pub(super) const MAX_ETAG_BYTES: usize = 64;

/// Checks the images of one put: each image, and that their ids differ. Normalises embeddings.
pub(crate) fn images(images: &mut [NewImage], collection: &Collection, limits: &Limits) -> Result<(), ApiError> {
    let mut seen = HashMap::with_capacity(images.len());
    all(images.iter_mut().enumerate().map(|(i, new)| {
        image(&format!("images[{i}]"), new, collection, limits)?;
        match seen.insert(new.id.clone(), i) {
            None => Ok(()),
            Some(first) => Err(ApiError::field(
                format!("images[{i}].id"),
                format!("is the same as images[{first}].id"),
            )),
        }
    }))
}

/// Checks the number of images in a put.
pub(crate) fn image_count(images: &[NewImage], limits: &Limits) -> Result<(), ApiError> {
    count("images", images.len(), "max-upsert-images", limits.max_upsert_images)
}

/// Checks one image; `path` is its field in the request. Normalises its embedding.
pub(crate) fn image(
    path: &str,
    image: &mut NewImage,
    collection: &Collection,
    limits: &Limits,
) -> Result<(), ApiError> {
    new_id(&format!("{path}.id"), &image.id, limits)?;
    of_caller(&format!("{path}.attributes"), &image.attributes, collection, limits)?;
    of_file(&format!("{path}.file_attributes"), &image.file_attributes)?;
    if !image.file_attributes.is_empty() && !matches!(image.data, Some(Data::Content(_))) {
        return Err(ApiError::field(format!("{path}.file_attributes"), "need a picture"));
    }
    named_boxes(&format!("{path}.boxes"), image, collection)?;
    bytes_at_most(
        &format!("{path}.if_match"),
        image.if_match.len(),
        "etag bytes",
        MAX_ETAG_BYTES,
    )?;
    if image.if_absent && !image.if_match.is_empty() {
        return Err(ApiError::field(
            format!("{path}.if_absent"),
            "cannot be combined with if_match",
        ));
    }
    named_embeddings(&format!("{path}.embeddings"), image, collection)?;
    update_mask(&format!("{path}.update_mask"), image, collection)?;
    rename_token(&format!("{path}.rename_token"), image, collection, limits)?;
    match &mut image.data {
        None if image.embeddings.is_empty() && image.update_mask.is_empty() => Err(ApiError::field(
            path,
            "has neither a picture nor an embedding; UpdateAttributes changes attributes alone",
        )),
        None => Ok(()),
        Some(Data::Content(bytes)) => {
            let field = format!("{path}.picture");
            picture(&field, bytes, limits).and_then(|()| encodable(&field, collection.schema().added()))
        }
        Some(Data::Embedding(e)) => {
            let field = format!("{path}.embedding");
            embedding(&field, &mut e.values, collection.embedding_field(&field)?)
        }
    }
}

fn named_boxes(field: &str, image: &NewImage, collection: &Collection) -> Result<(), ApiError> {
    at_most(field, ["has", "entries"], image.boxes.len(), "boxes", MAX_BOXES)?;
    for (i, named) in image.boxes.iter().enumerate() {
        boxes::check(*named).map_err(|problem| ApiError::field(format!("{field}[{i}]"), problem))?;
    }
    match image.data {
        _ if image.boxes.is_empty() => Ok(()),
        Some(Data::Content(_)) if collection.schema().added().any(FieldView::is_regions) => Ok(()),
        Some(Data::Content(_)) => {
            let name = &collection.entry.name;
            Err(ApiError::field(
                field,
                format!("need regions: `omma collection update {name} --regions on` adds them"),
            ))
        }
        _ => Err(ApiError::field(field, "need a picture")),
    }
}

/// Checks and normalises the embeddings that name their fields.
fn named_embeddings(path: &str, image: &mut NewImage, collection: &Collection) -> Result<(), ApiError> {
    at_most(path, ["has", "entries"], image.embeddings.len(), "fields", MAX_FIELDS)?;
    for (name, sent) in &mut image.embeddings {
        collection_name(path, name)?;
        let field = collection.vector(path, name)?;
        let path = format!("{path}[{name:?}]");
        if let Some(input) = field.computed_from() {
            return Err(ApiError::field(
                path,
                format!("is computed from the field {:?}: leave it out", input.name),
            ));
        }
        if field.has_model() && matches!(image.data, Some(Data::Content(_))) {
            return Err(ApiError::field(
                path,
                "is computed from the picture by the field's model: leave it out",
            ));
        }
        embedding(&path, &mut sent.values, field)?;
        if *name == collection.entry.embedding_field && matches!(image.data, Some(Data::Embedding(_))) {
            return Err(ApiError::field(
                path,
                "is given twice: the embedding without a name is for this field",
            ));
        }
    }
    Ok(())
}

/// Checks that an update names all that it has, and only what callers supply.
fn update_mask(path: &str, image: &NewImage, collection: &Collection) -> Result<(), ApiError> {
    let mask = &image.update_mask;
    if mask.is_empty() {
        return Ok(());
    }
    at_most(path, ["has", "entries"], mask.len(), "fields", MAX_FIELDS)?;
    if image.if_absent || matches!(image.data, Some(Data::Content(_))) {
        return Err(ApiError::field(path, "cannot be combined with a picture or if_absent"));
    }
    if !image.attributes.is_empty() {
        return Err(ApiError::field(
            path,
            "cannot be combined with attributes: UpdateAttributes changes those",
        ));
    }
    for name in mask {
        collection_name(path, name)?;
        if collection.field(path, name)?.is_computed() {
            return Err(ApiError::field(
                path,
                format!("names {name:?}, which Omma computes: leave it out"),
            ));
        }
    }
    let unnamed = image.data.as_ref().map(|_| collection.entry.embedding_field.as_str());
    let mut given = image.embeddings.keys().map(String::as_str).chain(unnamed);
    match given.find(|name| !mask.iter().any(|named| named == name)) {
        Some(name) => Err(ApiError::field(path, format!("lacks {name:?}, which would be ignored"))),
        None => Ok(()),
    }
}

/// Checks the conditions of a delete, whose `ids` are sorted.
pub(crate) fn etags(etags: &BTreeMap<String, String>, ids: &[String]) -> Result<(), ApiError> {
    at_most("if_match", ["has", "entries"], etags.len(), "ids", ids.len())?;
    for (id, etag) in etags {
        image_id("if_match", id)?;
        bytes_at_most("if_match", etag.len(), "etag bytes", MAX_ETAG_BYTES)?;
        if etag.is_empty() || ids.binary_search(id).is_err() {
            return Err(ApiError::field(
                "if_match",
                format!("needs an etag for {id:?}, and that id among the ids"),
            ));
        }
    }
    Ok(())
}

/// Checks the id of a new image.
pub(crate) fn new_id(field: &str, id: &str, limits: &Limits) -> Result<(), ApiError> {
    let actual = id.len();
    let limit = limits.max_id_bytes;
    if actual > limit {
        return named(field, "max-id-bytes", Err(InvalidName::TooLong { actual, limit }));
    }
    image_id(field, id)
}

/// Checks the size of an encoded picture.
pub(crate) fn picture(field: &str, bytes: &[u8], limits: &Limits) -> Result<(), ApiError> {
    let most = limits.max_image_bytes;
    match bytes.len() {
        0 => Err(ApiError::bad_field(Reason::InvalidImage, field, "must not be empty")),
        n if n > most => {
            let problem = format!("is {n} bytes large; at most {most} are allowed");
            let error = ApiError::bad_field(Reason::ImageTooLarge, field, problem);
            Err(error.with_limit("max-image-bytes", most).with("actual", n))
        }
        _ => Ok(()),
    }
}

/// Checks an embedding and scales it to unit length.
pub(crate) fn embedding(field: &str, values: &mut [f32], of: FieldView) -> Result<(), ApiError> {
    vector::normalise(values, of.dimension())
        .map_err(|problem| ApiError::bad_field(Reason::InvalidEmbedding, field, problem))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use omma_proto::v1::attribute_value::Kind;
    use omma_proto::v1::{AttributeValue, Embedding};

    use super::super::MAX_PROBLEMS;
    use super::super::tests::{collection, limits, with_embedding};
    use super::*;

    fn check(image: &mut NewImage) -> Result<(), ApiError> {
        super::image("image", image, &collection(2), &limits())
    }

    #[test]
    fn embeddings_are_normalised_or_refused() {
        let mut good = with_embedding("a", &[3.0, 4.0]);
        check(&mut good).unwrap();
        assert_eq!(good.data, Some(Data::Embedding(Embedding { values: vec![0.6, 0.8] })));
        for bad in [
            &[0.0, 0.0][..],
            &[f32::NAN, 1.0],
            &[1.0, f32::NEG_INFINITY],
            &[1.0],
            &[1.0, 2.0, 3.0],
            &[],
        ] {
            let error = check(&mut with_embedding("a", bad)).unwrap_err();
            assert_eq!(error.reason, Reason::InvalidEmbedding, "{bad:?}");
            assert_eq!(error.fields[0].0, "image.embedding");
        }
    }

    #[test]
    fn ids_cannot_have_control_characters() {
        for ok in ["Ωμμα", "e\u{301}", "👁️‍🗨️", "\u{202e}abc", &"x".repeat(256)] {
            check(&mut with_embedding(ok, &[1.0, 0.0])).unwrap();
        }
        for bad in ["", "a\0", "line\nbreak", &"x".repeat(257)] {
            let error = check(&mut with_embedding(bad, &[1.0, 0.0])).unwrap_err();
            assert_eq!(
                (error.reason, error.fields[0].0.as_str()),
                (Reason::InvalidArgument, "image.id")
            );
        }
    }

    #[test]
    fn pictures_have_a_size() {
        let sized = |n| {
            let content = Some(Data::Content(Bytes::from(vec![0; n])));
            check(&mut NewImage {
                id: "a".into(),
                data: content,
                ..Default::default()
            })
            .map_err(|e| e.reason)
        };
        assert_eq!(sized(10), Ok(()));
        assert_eq!(sized(11), Err(Reason::ImageTooLarge));
        assert_eq!(sized(0), Err(Reason::InvalidImage));
        let nothing = check(&mut NewImage {
            id: "a".into(),
            ..Default::default()
        })
        .unwrap_err();
        assert_eq!(nothing.fields[0].0, "image");
    }

    #[test]
    fn errors_name_the_fields_of_all_invalid_images() {
        let good = || with_embedding("a", &[1.0, 0.0]);
        let mut batch = vec![
            good(),
            with_embedding("", &[1.0, 0.0]),
            good(),
            with_embedding("d", &[0.0, 0.0]),
        ];
        let error = images(&mut batch, &collection(2), &limits()).unwrap_err();
        let fields: Vec<_> = error.fields.iter().map(|f| f.0.as_str()).collect();
        assert_eq!(fields, ["images[1].id", "images[2].id", "images[3].embedding"]);
        assert!(error.fields[1].1.contains("images[0].id"));
        let mut many: Vec<_> = (0..200).map(|_| with_embedding("", &[])).collect();
        assert_eq!(
            images(&mut many, &collection(2), &limits()).unwrap_err().fields.len(),
            MAX_PROBLEMS
        );
        assert!(image_count(&[], &limits()).is_err());
        assert!(image_count(&vec![good(); 257], &limits()).is_err());
        assert!(image_count(&vec![good(); 256], &limits()).is_ok());
    }

    #[test]
    fn attributes_are_few_small_and_typed() {
        let with = |name: &str, kind| {
            let mut image = with_embedding("a", &[1.0, 0.0]);
            image.attributes.insert(name.into(), AttributeValue { kind });
            check(&mut image).map_err(|e| e.fields[0].0.clone())
        };
        let time = |seconds, nanos| Some(Kind::TimestampValue(prost_types::Timestamp { seconds, nanos }));
        assert!(with("ok", Some(Kind::FloatValue(1.5))).is_ok());
        assert!(with("ok", time(0, 999_999_999)).is_ok());
        assert_eq!(with("x", None).unwrap_err(), "image.attributes[\"x\"]");
        assert!(with("x", Some(Kind::FloatValue(f64::NAN))).is_err());
        assert!(with("x", time(0, -1)).is_err());
        assert!(with("x", time(i64::MAX, 0)).is_err());
        assert!(with("", Some(Kind::BoolValue(true))).is_err());
        assert!(with("x", Some(Kind::StringValue("y".repeat(64 << 10)))).is_err());
        let mut many = with_embedding("a", &[1.0, 0.0]);
        many.attributes = (0..65)
            .map(|i| {
                (
                    i.to_string(),
                    AttributeValue {
                        kind: Some(Kind::BoolValue(true)),
                    },
                )
            })
            .collect();
        assert!(check(&mut many).is_err());
    }
}

//! Validates everything that concerns object detection: new fields, queries, and restored values.

use bytes::Bytes;
use omma_cluster::schema::values::Values;
use omma_cluster::schema::{FieldView, objects};
use omma_common::boxes;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::{MAX_CLASS_NAME_BYTES, MAX_OBJECT_LABELS, MAX_OBJECTS, MAX_QUERY_OBJECTS};
use omma_common::models::is_detector;
use omma_common::source;
use omma_proto::v1::query::Target;
use omma_proto::v1::{DetectedObject, Field, FieldKind, Model, ObjectSettings, Query};

use super::derived::check_class_names;
use super::{NamedLimit, bytes_at_most, check_entry_count, check_limit, min_relevance, resource_name};

/// The default of `ObjectSettings.min_score`.
const DEFAULT_MIN_SCORE: f32 = 0.2;

/// Defines a field of detected objects, without its name and attributes. `path` is empty, or ends with a dot.
///
/// The field needs a detector, unless a backup is restored without its models. The request then has the field's kind.
pub(super) fn define_field(path: &str, requested: Field, models: &[Model]) -> Result<Field, ApiError> {
    let is_restored_without_model = requested.model.is_empty() && requested.kind() == FieldKind::Attributes;
    if !uses_detector(&requested, models) && !is_restored_without_model {
        return Err(ApiError::invalid_field_with_reason(
            Reason::ModelNotFound,
            format!("{path}model"),
            "must be one of the cluster's detectors: run `omma collection add-model owlvit --labels person,car`",
        ));
    }

    let ObjectSettings { labels, min_score } = *requested.objects.unwrap_or_default();
    if labels.is_empty() {
        return Err(ApiError::invalid_field(
            format!("{path}objects.labels"),
            "must list the objects to detect, such as person and car",
        ));
    }

    let settings = ObjectSettings {
        labels,
        min_score: min_score.or(Some(DEFAULT_MIN_SCORE)),
    };
    Ok(Field {
        kind: FieldKind::Attributes.into(),
        source: source::OBJECTS.to_owned(),
        model: requested.model,
        objects: Some(Box::new(settings)),
        ..Field::default()
    })
}

/// Whether the model of `field` is a detector.
pub(super) fn uses_detector(field: &Field, models: &[Model]) -> bool {
    models
        .iter()
        .any(|model| model.name == field.model && is_detector(model))
}

/// Checks the labels, which may be absent, and the minimum score of the field settings or the query at `path`.
pub(super) fn check_settings(path: &str, labels: &[String], min_score: Option<f32>) -> Result<(), ApiError> {
    let labels_path = format!("{path}.labels");
    let limit = NamedLimit {
        name: "object labels",
        max: MAX_OBJECT_LABELS,
    };
    check_entry_count(&labels_path, labels.len(), limit)?;
    for label in labels {
        bytes_at_most(&labels_path, label.len(), "entry bytes", MAX_CLASS_NAME_BYTES)?;
    }
    check_class_names(&labels_path, labels)?;

    // A detector's score has the same range as relevance.
    min_relevance(&format!("{path}.min_score"), min_score)?;
    Ok(())
}

/// Checks `Query.objects`, if it is set. `path` is the query's location in the request.
pub(super) fn check_query(path: &str, query: &Query) -> Result<(), ApiError> {
    let Some(objects) = &query.objects else { return Ok(()) };
    let path = format!("{path}.objects");

    check_settings(&path, &objects.labels, objects.min_score)?;
    if !objects.field.is_empty() {
        resource_name(&format!("{path}.field"), &objects.field)?;
    }
    let limit = NamedLimit {
        name: "query objects",
        max: MAX_QUERY_OBJECTS,
    };
    let max_objects = objects.max_objects as usize;
    check_limit(&format!("{path}.max_objects"), max_objects, limit, |count| {
        format!("is {count}")
    })?;

    if !matches!(query.target, Some(Target::Image(_) | Target::ImageId(_))) || query.r#box.is_some() {
        return Err(ApiError::invalid_field(
            path,
            "needs a single query image, without a box",
        ));
    }
    Ok(())
}

/// Whether `value` is one that the detector of `field` could have produced.
pub(super) fn is_valid_value(field: FieldView, value: &Bytes) -> bool {
    let is_valid = |object: &DetectedObject| {
        field.class_names().contains(&object.label)
            && (0.0..=1.0).contains(&object.score)
            && boxes::check(object.r#box.unwrap_or_default()).is_ok()
    };
    let detected = objects::decode(&Values::from([(field.id, value.clone())]), field.id);
    detected.len() <= MAX_OBJECTS && detected.iter().all(is_valid) && objects::encode(&field.name, detected) == value
}

#[cfg(test)]
mod tests {
    use omma_cluster::schema::Schema;
    use omma_proto::v1::ObjectQuery;

    use super::*;

    #[test]
    fn errors_name_the_invalid_part_of_a_query() {
        let error_path = |change: fn(&mut Query, &mut ObjectQuery)| {
            let mut query = Query {
                target: Some(Target::ImageId("a".into())),
                ..Query::default()
            };
            let mut objects = ObjectQuery::default();
            change(&mut query, &mut objects);
            query.objects = Some(Box::new(objects));
            check_query("q", &query)
                .err()
                .map(|error| error.fields[0].0.clone())
                .unwrap_or_default()
        };

        assert_eq!(error_path(|_, objects| objects.max_objects = 16), "");
        assert_eq!(
            error_path(|_, objects| objects.max_objects = 17),
            "q.objects.max_objects"
        );
        assert_eq!(
            error_path(|_, objects| objects.min_score = Some(f32::NAN)),
            "q.objects.min_score"
        );
        assert_eq!(
            error_path(|_, objects| objects.labels = vec!["a".into(); 2]),
            "q.objects.labels"
        );
        assert_eq!(
            error_path(|query, _| query.r#box = Some(boxes::WHOLE_IMAGE)),
            "q.objects"
        );
        assert_eq!(
            error_path(|query, _| query.target = Some(Target::Text("a".into()))),
            "q.objects"
        );
    }

    #[test]
    fn the_largest_value_can_be_restored_but_not_a_forged_one() {
        let labels: Vec<String> = (0..MAX_OBJECT_LABELS).map(|number| format!("{number:064}")).collect();
        let object = |label: &str| DetectedObject {
            label: label.to_owned(),
            score: 0.5,
            r#box: Some(boxes::WHOLE_IMAGE),
        };
        let all: Vec<_> = labels.iter().map(|label| object(label)).collect();
        let field = Field {
            name: "n".repeat(64),
            objects: Some(Box::new(ObjectSettings {
                labels,
                min_score: None,
            })),
            ..Field::default()
        };
        let view = Schema::default().view(&field);

        let largest = objects::encode(&field.name, all.clone());
        assert!(is_valid_value(view, &largest));
        assert!(largest.len() <= crate::values::MAX_OBJECTS_VALUE_BYTES);
        assert!(!is_valid_value(view, &objects::encode("other", all)));
        assert!(!is_valid_value(
            view,
            &objects::encode(&field.name, vec![object("cat")])
        ));
    }
}

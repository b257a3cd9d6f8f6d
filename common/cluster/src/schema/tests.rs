//! Tests the capabilities of each type of field.

mod file_attributes;
mod inheritance;

use omma_common::source;
use omma_proto::v1::{FieldKind, FieldState, VectorSpace};
use omma_proto_internal::v1::Origin;

use super::*;

fn field(name: &str, kind: FieldKind, source: &str, input: &str) -> Field {
    let has_space = matches!(kind, FieldKind::Vector | FieldKind::MultiVector);
    let vector_space = has_space.then(|| VectorSpace {
        id: format!("space of {name}"),
        dimension: 4,
    });
    let [name, source, input] = [name, source, input].map(str::to_owned);
    Field {
        name,
        kind: kind.into(),
        source,
        input,
        vector_space,
        state: FieldState::Ready.into(),
        ..Field::default()
    }
}

/// Returns a collection with one field of each type.
fn collection() -> Collection {
    let mut fields = vec![
        Field {
            model: "clip".into(),
            ..field("model", FieldKind::Vector, source::MODEL, "")
        },
        field("regions", FieldKind::MultiVector, source::REGIONS, "model"),
        field("projection", FieldKind::Vector, source::PROJECTION, "model"),
        field("supplied", FieldKind::Vector, source::CLIENT_SUPPLIED, ""),
        // A restore without models leaves such regions.
        field("supplied-regions", FieldKind::MultiVector, source::REGIONS, "supplied"),
        field("supplied-projection", FieldKind::Vector, source::PROJECTION, "supplied"),
        Field {
            background: true,
            ..field("slow", FieldKind::Vector, source::MODEL, "")
        },
        field("slow-projection", FieldKind::Vector, source::PROJECTION, "slow"),
        field("number", FieldKind::Number, "sharpness", ""),
        field("keywords", FieldKind::Keywords, "tags", ""),
    ];
    for (id, field) in (built_in::LAST_RESERVED_ID + 1..).zip(&mut fields) {
        field.id = id;
    }
    Collection {
        fields,
        default_field: "projection".into(),
        ..Collection::default()
    }
}

/// Returns the space-separated names of the fields that satisfy `predicate`.
fn fields_where(predicate: impl Fn(FieldView) -> bool) -> String {
    let collection = collection();
    let fields = Schema::from(&collection).all_fields().filter(|field| predicate(*field));
    let names: Vec<&str> = fields.map(|field| field.definition().name.as_str()).collect();
    names.join(" ")
}

#[test]
fn the_kind_decides_how_a_field_is_searched() {
    assert_eq!(
        fields_where(|f| f.is_vector()),
        "model projection supplied supplied-projection slow slow-projection"
    );
    assert_eq!(
        fields_where(|f| f.has_embeddings() && !f.is_vector()),
        "regions supplied-regions"
    );
    assert_eq!(
        fields_where(|f| f.has_embeddings()),
        fields_where(|f| f.dimension() == 4 && !f.space_id().is_empty())
    );
    assert_eq!(fields_where(|f| f.is_scalar()), "omma.colors number keywords");
    assert_eq!(fields_where(|f| f.is_regions()), "regions supplied-regions");
    assert_eq!(fields_where(|f| f.has_regions_or_crops()), "regions supplied-regions");
}

#[test]
fn the_source_decides_where_values_come_from() {
    let from = |origin| fields_where(|f| f.origin() == origin);
    assert_eq!(from(Origin::Client), "omma.attributes supplied supplied-regions");
    assert_eq!(
        from(Origin::Content),
        "omma.file omma.thumbnail omma.colors model regions slow number keywords"
    );
    assert_eq!(
        from(Origin::InputField),
        "projection supplied-projection slow-projection"
    );
    assert_eq!(from(Origin::Annotation), "omma.duplicates omma.matches");
    assert_eq!(fields_where(|f| f.needs_content()), from(Origin::Content));
    assert_eq!(
        fields_where(|f| f.is_computed() && !f.needs_content()),
        from(Origin::InputField)
    );
    assert_eq!(fields_where(|f| f.has_model()), "model regions slow");
    assert_eq!(fields_where(|f| f.is_background()), "slow slow-projection");
}

#[test]
fn related_fields_are_resolved() {
    let collection = collection();
    let schema = Schema::from(&collection);
    for (name, expected) in [
        ("model", ["", "", "model", "regions"]),
        ("regions", ["model", "", "regions", ""]),
        ("projection", ["model", "model", "model", ""]),
        ("supplied", ["", "", "supplied", "supplied-regions"]),
        ("number", ["", "", "number", ""]),
    ] {
        let field = schema.field_by_name(name).unwrap();
        let related = [
            field.input(),
            field.computed_from(),
            Some(field.base_field()),
            field.regions_field(),
        ];
        assert_eq!(
            related.map(|other| other.map_or("", |other| other.definition().name.as_str())),
            expected,
            "{name}"
        );
    }
}

#[test]
fn only_model_fields_can_be_redundant() {
    let renamed = |field: FieldView| Field {
        name: "other".into(),
        ..field.definition().clone()
    };
    assert_eq!(
        fields_where(|f| f.computes_same_values_as(&renamed(f))),
        "model regions supplied-regions slow"
    );
    let first = collection().fields.remove(0);
    assert_eq!(fields_where(|f| f.computes_same_values_as(&first)), "model");
}

#[test]
fn duplicates_are_found_by_a_model_and_never_by_a_projection() {
    let mut collection = collection();
    let chosen = |collection: &Collection, model| {
        Schema::from(collection)
            .duplicate_detection_field(model)
            .unwrap()
            .name
            .clone()
    };
    assert_eq!(chosen(&collection, "small"), "model");
    collection.default_field = "slow-projection".into();
    assert_eq!(
        [chosen(&collection, "small"), chosen(&collection, "clip")],
        ["slow", "model"]
    );
    collection.default_field = "supplied".into();
    assert_eq!(chosen(&collection, "small"), "model");
    collection.fields[0].set_state(FieldState::Backfilling);
    assert_eq!(chosen(&collection, "clip"), "supplied");
}

#[test]
fn replicas_know_names_of_scalars_and_inputs_of_projections() {
    let collection = collection();
    let stored = stored::from_header(&group_request_header(&collection, 30));
    assert_eq!(
        fields_where(|f| stored.fields[&f.id].name == f.name),
        "omma.colors number keywords"
    );
    assert_eq!(
        fields_where(|f| stored.fields[&f.id].input_id == collection.fields[0].id),
        "projection"
    );
    let filterable = "omma.attributes omma.file omma.colors omma.duplicates omma.matches number keywords";
    assert_eq!(
        fields_where(|f| stored::filterable_field_ids(&stored).any(|id| id == f.id)),
        filterable
    );
    let sent = |digest: &[u8]| fields_where(|f| stored::is_client_supplied(&stored.fields[&f.id], digest));
    assert_eq!(sent(b"a digest"), "omma.attributes supplied supplied-regions");
    assert_eq!(
        sent(b""),
        "omma.attributes model regions supplied supplied-regions slow"
    );
}

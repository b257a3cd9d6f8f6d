//! Selects the models and model combinations to evaluate. A collection stores each model's embeddings in a field.

use omma_cli_common::text::format_thousands;
use omma_client::proto::{Collection, FieldState, WeightedField};
use omma_cluster::schema::{FieldView, Schema};

use crate::commands::search::parse_weighted_field;

/// One or more weighted fields that are searched together.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct FieldCombination {
    /// The combination in the syntax of `--model`.
    pub(super) name: String,
    pub(super) fields: Vec<WeightedField>,
}

impl FieldCombination {
    /// Parses `NAME[:WEIGHT],…`.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        Ok(Self {
            name: text.to_owned(),
            fields: text.split(',').map(parse_weighted_field).collect::<Result<_, _>>()?,
        })
    }

    fn from_field(field: FieldView) -> Self {
        Self {
            name: field.name.clone(),
            fields: vec![WeightedField {
                name: field.name.clone(),
                weight: None,
            }],
        }
    }
}

/// Returns the combinations to evaluate, and a warning for each field that is missing for some images.
///
/// The default field comes first. If `include_all` is set, it is followed by all other vector fields that the server
/// has finished computing for the stored images. The `requested` combinations come last.
pub(super) fn choose_combinations(
    collection: &Collection,
    include_all: bool,
    requested: &[FieldCombination],
) -> Result<(Vec<FieldCombination>, Vec<String>), String> {
    let mut names = requested
        .iter()
        .flat_map(|combination| &combination.fields)
        .map(|field| &field.name);
    if let Some(unknown_name) = names.find(|name| collection.fields.iter().all(|field| field.name != **name)) {
        let field_names: Vec<_> = collection.fields.iter().map(|field| field.name.as_str()).collect();
        return Err(format!(
            "{} has no model {unknown_name}; it has {}",
            collection.name,
            field_names.join(", ")
        ));
    }

    let (default_field, other_fields): (Vec<_>, Vec<_>) = Schema::from(collection)
        .user_fields()
        .filter(|field| field.is_vector())
        .partition(|field| field.name == collection.default_field);
    let is_usable = |field: &FieldView| {
        // Every query image needs an embedding. A field with a model computes missing embeddings on demand, but any
        // other field must already have a value for every image.
        let min_count = if field.has_model() { 1 } else { collection.image_count() };
        include_all && field.state() == FieldState::Ready && field.image_count() >= min_count
    };
    let mut combinations: Vec<_> = default_field
        .into_iter()
        .chain(other_fields.into_iter().filter(is_usable))
        .map(FieldCombination::from_field)
        .collect();
    for combination in requested {
        if !combinations.contains(combination) {
            combinations.push(combination.clone());
        }
    }

    let warning_for_field = |field: FieldView| {
        let is_chosen = combinations
            .iter()
            .flat_map(|combination| &combination.fields)
            .any(|selected| selected.name == field.name);
        let consequence = if is_chosen {
            "its metrics are underestimated"
        } else {
            "it is skipped"
        };
        let images_with_field = format_thousands(field.image_count());
        let total = format_thousands(collection.image_count());
        (field.image_count() < collection.image_count() && (include_all || is_chosen)).then(|| {
            format!(
                "{} has only {images_with_field} of {total} images, so {consequence}",
                field.name
            )
        })
    };

    let warnings = Schema::from(collection)
        .user_fields()
        .filter(|field| field.is_vector())
        .filter_map(warning_for_field)
        .collect();
    Ok((combinations, warnings))
}

/// Returns the names of the `fields` that were trained on labels. An empty slice selects the default field.
pub(super) fn learned_fields(collection: &Collection, fields: &[WeightedField]) -> Vec<String> {
    let is_searched = |name: &str| match fields {
        [] => name == collection.default_field,
        _ => fields.iter().any(|field| field.name == name),
    };
    // A vector field that is computed from another field's embeddings is a projection that `omma learn` has trained.
    let is_learned =
        |field: &FieldView| field.is_vector() && field.computed_from().is_some() && is_searched(&field.name);
    Schema::from(collection)
        .user_fields()
        .filter(is_learned)
        .map(|field| field.name.clone())
        .collect()
}

#[cfg(test)]
mod tests {
    use omma_client::proto::{Field, FieldKind};

    use super::*;

    #[test]
    fn default_comes_first_and_backfilling_fields_must_be_requested() {
        let fields = [
            ("old", FieldState::Ready, 9),
            ("new", FieldState::Ready, 9),
            ("next", FieldState::Backfilling, 4),
        ];
        let field = |(name, state, n): (&str, FieldState, u64)| Field {
            name: name.into(),
            kind: FieldKind::Vector.into(),
            state: state.into(),
            image_count: Some(n),
            ..Field::default()
        };
        let fields = fields.map(field).into();
        let default_field = "new".into();
        let collection = Collection {
            fields,
            default_field,
            image_count: Some(9),
            ..Collection::default()
        };

        let chosen_names = |include_all, requested: &[&str]| {
            let requested: Vec<_> = requested
                .iter()
                .map(|text| FieldCombination::parse(text).unwrap())
                .collect();
            let (combinations, warnings) = choose_combinations(&collection, include_all, &requested)?;
            Ok::<_, String>(
                combinations
                    .into_iter()
                    .map(|combination| combination.name)
                    .chain(warnings)
                    .collect::<Vec<_>>(),
            )
        };
        assert_eq!(chosen_names(false, &[]).unwrap(), ["new"]);
        assert_eq!(
            chosen_names(true, &["old"]).unwrap(),
            ["new", "old", "next has only 4 of 9 images, so it is skipped"]
        );

        let with_combination = chosen_names(false, &["old,next:2"]).unwrap();
        assert_eq!(
            with_combination,
            [
                "new",
                "old,next:2",
                "next has only 4 of 9 images, so its metrics are underestimated"
            ]
        );
        assert!(
            chosen_names(true, &["old,nxt"])
                .unwrap_err()
                .contains("no model nxt; it has old, new, next")
        );
    }
}

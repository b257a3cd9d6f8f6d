//! Chooses the models of a collection that are compared. Pure.

use omma_client::proto::{Collection, FieldState, WeightedField};
use omma_common::schema::{FieldView, Schema};

use crate::commands::search::weighted;
use crate::text::thousands;

/// Fields that give one ranking.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Combination {
    /// As the user writes it.
    pub(super) name: String,
    pub(super) fields: Vec<WeightedField>,
}

impl Combination {
    /// Reads `NAME[:WEIGHT],…`.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        Ok(Self {
            name: text.to_owned(),
            fields: text.split(',').map(weighted).collect::<Result<_, _>>()?,
        })
    }

    fn of(field: FieldView) -> Self {
        Self {
            name: field.name.clone(),
            fields: vec![WeightedField {
                name: field.name.clone(),
                weight: None,
            }],
        }
    }
}

/// The default field, the other ones that are ready if `each`, and then those that were `asked` for. Also a warning for
/// each field that lacks images, since its figures are too low.
pub(super) fn choose(
    collection: &Collection,
    each: bool,
    asked: &[Combination],
) -> Result<(Vec<Combination>, Vec<String>), String> {
    let mut names = asked
        .iter()
        .flat_map(|combination| &combination.fields)
        .map(|field| &field.name);
    if let Some(unknown) = names.find(|name| collection.fields.iter().all(|field| field.name != **name)) {
        let known: Vec<_> = collection.fields.iter().map(|field| field.name.as_str()).collect();
        return Err(format!(
            "{} has no model {unknown}; it has {}",
            collection.name,
            known.join(", ")
        ));
    }
    let (default, others): (Vec<_>, Vec<_>) = Schema::from(collection)
        .added()
        .filter(|field| field.is_vector())
        .partition(|field| field.name == collection.default_field);
    let is_usable = |field: &FieldView| {
        // A model can encode a query that lacks its field; nothing can do that for a supplied one.
        let least = if field.has_model() { 1 } else { collection.image_count() };
        each && field.state() == FieldState::Ready && field.image_count() >= least
    };
    let mut chosen: Vec<_> = default
        .into_iter()
        .chain(others.into_iter().filter(is_usable))
        .map(Combination::of)
        .collect();
    for combination in asked {
        if !chosen.contains(combination) {
            chosen.push(combination.clone());
        }
    }
    let warning = |field: FieldView| {
        let is_chosen = chosen
            .iter()
            .flat_map(|chosen| &chosen.fields)
            .any(|chosen| chosen.name == field.name);
        let so = if is_chosen {
            "its figures are too low"
        } else {
            "it is left out"
        };
        let has = thousands(field.image_count());
        let all = thousands(collection.image_count());
        (field.image_count() < collection.image_count() && (each || is_chosen))
            .then(|| format!("{} has only {has} of {all} images, so {so}", field.name))
    };
    let warnings = Schema::from(collection)
        .added()
        .filter(|field| field.is_vector())
        .filter_map(warning)
        .collect();
    Ok((chosen, warnings))
}

/// The names of those `fields` that were learned from labels. No fields stand for the default one.
pub(super) fn learned(collection: &Collection, fields: &[WeightedField]) -> Vec<String> {
    let is_compared = |name: &str| match fields {
        [] => name == collection.default_field,
        _ => fields.iter().any(|field| field.name == name),
    };
    let is_learned =
        |field: &FieldView| field.is_vector() && field.computed_from().is_some() && is_compared(&field.name);
    Schema::from(collection)
        .added()
        .filter(is_learned)
        .map(|field| field.name.clone())
        .collect()
}

#[cfg(test)]
mod tests {
    use omma_client::proto::{Field, FieldKind};

    use super::*;

    #[test]
    fn the_default_comes_first_and_what_is_filling_only_on_request() {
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
        let choose = |each, asked: &[&str]| {
            let asked: Vec<_> = asked.iter().map(|text| Combination::parse(text).unwrap()).collect();
            let (chosen, warnings) = choose(&collection, each, &asked)?;
            Ok::<_, String>(
                chosen
                    .into_iter()
                    .map(|chosen| chosen.name)
                    .chain(warnings)
                    .collect::<Vec<_>>(),
            )
        };
        assert_eq!(choose(false, &[]).unwrap(), ["new"]);
        assert_eq!(
            choose(true, &["old"]).unwrap(),
            ["new", "old", "next has only 4 of 9 images, so it is left out"]
        );
        let both = choose(false, &["old,next:2"]).unwrap();
        assert_eq!(
            both,
            [
                "new",
                "old,next:2",
                "next has only 4 of 9 images, so its figures are too low"
            ]
        );
        assert!(
            choose(true, &["old,nxt"])
                .unwrap_err()
                .contains("no model nxt; it has old, new, next")
        );
    }
}

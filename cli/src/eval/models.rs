//! Chooses the models of a collection that are compared. Pure.

use omma_client::proto::{Collection, NamedVector, VectorState, WeightedVector};

use crate::commands::search::weighted;
use crate::text::thousands;

/// Vectors that give one ranking.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Combination {
    /// As the user writes it.
    pub(super) name: String,
    pub(super) vectors: Vec<WeightedVector>,
}

impl Combination {
    /// Reads `NAME[:WEIGHT],…`.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        Ok(Self { name: text.to_owned(), vectors: text.split(',').map(weighted).collect::<Result<_, _>>()? })
    }

    fn of(vector: &NamedVector) -> Self {
        Self { name: vector.name.clone(), vectors: vec![WeightedVector { name: vector.name.clone(), weight: None }] }
    }
}

/// The default vector, the other ones that are ready if `each`, and then those that were `asked` for. Also a warning for
/// each vector that lacks images, since its figures are too low.
pub(super) fn choose(
    collection: &Collection,
    each: bool,
    asked: &[Combination],
) -> Result<(Vec<Combination>, Vec<String>), String> {
    let mut names = asked.iter().flat_map(|combination| &combination.vectors).map(|vector| &vector.name);
    if let Some(unknown) = names.find(|name| collection.vectors.iter().all(|vector| vector.name != **name)) {
        let known: Vec<_> = collection.vectors.iter().map(|vector| vector.name.as_str()).collect();
        return Err(format!("{} has no model {unknown}; it has {}", collection.name, known.join(", ")));
    }
    let (default, others): (Vec<_>, Vec<_>) =
        collection.vectors.iter().partition(|vector| vector.name == collection.default_vector);
    let is_usable = |vector: &&NamedVector| {
        // A model can encode a query that lacks its vector; nothing can do that for a supplied one.
        let least = if vector.model.is_empty() { collection.image_count() } else { 1 };
        each && !vector.regions && vector.state() == VectorState::Ready && vector.image_count() >= least
    };
    let mut chosen: Vec<_> =
        default.into_iter().chain(others.into_iter().filter(is_usable)).map(Combination::of).collect();
    for combination in asked {
        if !chosen.contains(combination) {
            chosen.push(combination.clone());
        }
    }
    let warning = |vector: &NamedVector| {
        let is_chosen = chosen.iter().flat_map(|chosen| &chosen.vectors).any(|chosen| chosen.name == vector.name);
        let so = if is_chosen { "its figures are too low" } else { "it is left out" };
        let (has, all) = (thousands(vector.image_count()), thousands(collection.image_count()));
        (vector.image_count() < collection.image_count() && (each || is_chosen) && !vector.regions)
            .then(|| format!("{} has only {has} of {all} images, so {so}", vector.name))
    };
    let warnings = collection.vectors.iter().filter_map(warning).collect();
    Ok((chosen, warnings))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_comes_first_and_what_is_filling_only_on_request() {
        let vectors =
            [("old", VectorState::Ready, 9), ("new", VectorState::Ready, 9), ("next", VectorState::Filling, 4)];
        let vector = |(name, state, n): (&str, VectorState, u64)| NamedVector {
            name: name.into(),
            state: state.into(),
            image_count: Some(n),
            ..NamedVector::default()
        };
        let (vectors, default_vector) = (vectors.map(vector).into(), "new".into());
        let collection = Collection { vectors, default_vector, image_count: Some(9), ..Collection::default() };
        let choose = |each, asked: &[&str]| {
            let asked: Vec<_> = asked.iter().map(|text| Combination::parse(text).unwrap()).collect();
            let (chosen, warnings) = choose(&collection, each, &asked)?;
            Ok::<_, String>(chosen.into_iter().map(|chosen| chosen.name).chain(warnings).collect::<Vec<_>>())
        };
        assert_eq!(choose(false, &[]).unwrap(), ["new"]);
        assert_eq!(choose(true, &["old"]).unwrap(), ["new", "old", "next has only 4 of 9 images, so it is left out"]);
        let both = choose(false, &["old,next:2"]).unwrap();
        assert_eq!(both, ["new", "old,next:2", "next has only 4 of 9 images, so its figures are too low"]);
        assert!(choose(true, &["old,nxt"]).unwrap_err().contains("no model nxt; it has old, new, next"));
    }
}

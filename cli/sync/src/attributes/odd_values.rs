//! Values that do not have the type that their name says.

use std::collections::BTreeMap;

use super::Attributes;
use crate::sources::left_out::Examples;

/// Odd values by attribute, with an explanation of the first one.
#[derive(Debug, Default)]
pub(super) struct OddValues(BTreeMap<String, Examples>);

impl OddValues {
    pub(super) fn add(&mut self, attribute: &str, why: &str) {
        self.0.entry(attribute.to_owned()).or_default().add(why);
    }

    /// Returns the explanation of the first odd value of each attribute.
    pub(super) fn first_by_attribute(&self) -> BTreeMap<String, String> {
        self.0
            .iter()
            .map(|(attribute, odd)| (attribute.clone(), odd.example.clone()))
            .collect()
    }

    /// Sums them up. Fails if `named` has no other value of an attribute: its type is wrong then, not a few cells.
    pub(super) fn summarise(self, named: &[(String, Attributes)]) -> Result<Examples, String> {
        let mut all = Examples::default();
        for (attribute, odd) in self.0 {
            if !named.iter().any(|(_, attributes)| attributes.contains_key(&attribute)) {
                return Err(odd.example);
            }
            all.add_all(odd);
        }
        Ok(all)
    }
}

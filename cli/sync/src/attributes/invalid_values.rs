//! Collects the values in an attribute file (CSV or JSON Lines) that do not match their declared type, such as "cheap"
//! in the column "price:float".

use std::collections::BTreeMap;

use omma_common::file_attributes::Attributes;

use crate::sources::skipped::CountWithExample;

/// The number of invalid values of each attribute, with the first error message.
#[derive(Debug, Default)]
pub(super) struct InvalidValues(BTreeMap<String, CountWithExample>);

impl InvalidValues {
    pub(super) fn add(&mut self, attribute: &str, reason: &str) {
        self.0.entry(attribute.to_owned()).or_default().add(reason);
    }

    /// Returns the first error message for each attribute.
    pub(super) fn first_error_by_attribute(&self) -> BTreeMap<String, String> {
        self.0
            .iter()
            .map(|(attribute, errors)| (attribute.clone(), errors.example.clone()))
            .collect()
    }

    /// Combines the counts of all attributes. Fails if an attribute has no valid value in `rows`, which suggests that
    /// its declared type is wrong. Each row is a file name with its successfully parsed attributes.
    pub(super) fn summarize(self, rows: &[(String, Attributes)]) -> Result<CountWithExample, String> {
        let mut total = CountWithExample::default();
        for (attribute, errors) in self.0 {
            if !rows.iter().any(|(_, attributes)| attributes.contains_key(&attribute)) {
                return Err(errors.example);
            }
            total.add_all(errors);
        }
        Ok(total)
    }
}

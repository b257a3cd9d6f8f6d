//! Functions that build the entries of `Query::facets`, which count the hits of a search by an attribute.

use omma_proto::v1::Facet;

/// Counts the hits for the most frequent values of an attribute. Set [`Facet::max_values`] to get more than 10.
pub fn values(attribute: impl Into<String>) -> Facet {
    Facet {
        attribute: attribute.into(),
        ..Facet::default()
    }
}

/// Counts the hits in numeric ranges. The boundaries 50 and 100 give the ranges below 50, from 50 to below 100, and
/// from 100.
pub fn ranges(attribute: impl Into<String>, boundaries: impl Into<Vec<f64>>) -> Facet {
    Facet {
        boundaries: boundaries.into(),
        ..values(attribute)
    }
}

//! Validates the options of a query that work on its result set: the total, facets and sorting.

use omma_common::error::ApiError;
use omma_common::limits::{DEFAULT_MAX_TOTAL, MAX_FACET_BOUNDARIES, MAX_SEARCH_FACETS, MAX_TOTAL};
use omma_proto::v1::{Facet, OrderBy, Query};

use super::{NamedLimit, attribute_name, check_entry_count, check_limit};

const DEFAULT_FACET_VALUES: u32 = 10;
const MAX_FACET_VALUES: usize = 1000;

/// The options for a query's result set, with all defaults filled in.
#[derive(Debug, Clone)]
pub struct ResultSetOptions {
    /// The maximum number of hits in the result set.
    pub max_total: usize,
    /// The facets to count over the result set.
    pub facets: Vec<Facet>,
    /// The attribute to sort by, instead of the score.
    pub order_by: Option<OrderBy>,
}

impl ResultSetOptions {
    /// Whether `query` asks for a total, facets or sorting.
    pub fn are_requested_by(query: &Query) -> bool {
        query.include_total || !query.facets.is_empty() || query.order_by.is_some()
    }

    /// Returns the attributes to count or sort by.
    pub fn attributes(&self) -> impl Iterator<Item = &String> {
        let facet_attributes = self.facets.iter().map(|facet| &facet.attribute);
        facet_attributes.chain(self.order_by.iter().map(|order_by| &order_by.attribute))
    }
}

/// Validates the result set options of the query at `path`.
pub fn result_set(path: &str, query: &Query) -> Result<ResultSetOptions, ApiError> {
    let max_total = max_total(&format!("{path}.max_total"), query.max_total)?;
    let facets = facets(&format!("{path}.facets"), &query.facets)?;
    if let Some(order_by) = &query.order_by {
        attribute_name(&format!("{path}.order_by.attribute"), &order_by.attribute)?;
        if query.diversity() > 0.0 {
            let problem = "cannot be combined with diversity";
            return Err(ApiError::invalid_field(format!("{path}.order_by"), problem));
        }
    }

    Ok(ResultSetOptions {
        max_total,
        facets,
        order_by: query.order_by.clone(),
    })
}

fn max_total(path: &str, max_total: u32) -> Result<usize, ApiError> {
    let max_total = max_total as usize;
    let limit = NamedLimit {
        name: "result set hits",
        max: MAX_TOTAL,
    };
    check_limit(path, max_total, limit, |count| format!("is {count}"))?;
    Ok(if max_total == 0 { DEFAULT_MAX_TOTAL } else { max_total })
}

fn facets(path: &str, facets: &[Facet]) -> Result<Vec<Facet>, ApiError> {
    let limit = NamedLimit {
        name: "facets",
        max: MAX_SEARCH_FACETS,
    };
    check_entry_count(path, facets.len(), limit)?;

    facets
        .iter()
        .enumerate()
        .map(|(i, facet)| validate_facet(&format!("{path}[{i}]"), facet))
        .collect()
}

fn validate_facet(path: &str, facet: &Facet) -> Result<Facet, ApiError> {
    attribute_name(&format!("{path}.attribute"), &facet.attribute)?;
    check_boundaries(&format!("{path}.boundaries"), &facet.boundaries)?;

    let max_values = match facet.max_values {
        0 => DEFAULT_FACET_VALUES,
        max_values => max_values,
    };
    let limit = NamedLimit {
        name: "facet values",
        max: MAX_FACET_VALUES,
    };
    check_limit(&format!("{path}.max_values"), max_values as usize, limit, |count| {
        format!("is {count}")
    })?;
    Ok(Facet {
        max_values,
        ..facet.clone()
    })
}

fn check_boundaries(path: &str, boundaries: &[f64]) -> Result<(), ApiError> {
    let limit = NamedLimit {
        name: "facet boundaries",
        max: MAX_FACET_BOUNDARIES,
    };
    check_entry_count(path, boundaries.len(), limit)?;

    if boundaries.iter().all(|boundary| boundary.is_finite()) && boundaries.is_sorted_by(|a, b| a < b) {
        Ok(())
    } else {
        Err(ApiError::invalid_field(path, "must be finite and strictly ascending"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn invalid_field(change: fn(&mut Query)) -> String {
        let mut query = Query {
            facets: vec![Facet {
                attribute: "price".into(),
                ..Facet::default()
            }],
            order_by: Some(OrderBy {
                attribute: "price".into(),
                descending: false,
            }),
            ..Query::default()
        };
        change(&mut query);
        result_set("q", &query).unwrap_err().fields[0].0.clone()
    }

    #[test]
    fn errors_name_the_invalid_field() {
        assert_eq!(invalid_field(|query| query.max_total = 10_001), "q.max_total");
        assert_eq!(invalid_field(|query| query.diversity = Some(0.5)), "q.order_by");
        assert_eq!(
            invalid_field(|query| query.facets.resize(17, Facet::default())),
            "q.facets"
        );
        assert_eq!(
            invalid_field(|query| query.facets[0].max_values = 1001),
            "q.facets[0].max_values"
        );
        assert_eq!(
            invalid_field(|query| query.facets[0].boundaries = vec![1.0, 1.0]),
            "q.facets[0].boundaries"
        );
        assert_eq!(
            invalid_field(|query| query.facets[0].boundaries = vec![f64::NAN]),
            "q.facets[0].boundaries"
        );
    }
}

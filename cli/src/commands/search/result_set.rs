//! The options and the output for a search's total, facets and sort order.
//!
//! All three work on the *result set*: the hits that reach a minimum relevance, up to `--max-total`.

use clap::Args;
use omma_cli_common::text::{format_count, format_thousands};
use omma_client::facet;
use omma_client::proto::{Facet, FacetCounts, FacetRange, OrderBy, Query, SearchResponse, Total};
use omma_terminal::table::{Column, Table};

use super::parse_number;
use crate::commands::image_cells::format_value;

const HEADING: &str = "Total, facets and sorting";

#[derive(Debug, Args)]
pub(super) struct ResultSetArgs {
    /// Count the matches.
    ///
    /// With --total, --facet or --order-by, --min-relevance defaults to 0.5, except for keywords alone.
    #[arg(long, help_heading = HEADING)]
    total: bool,
    /// Count the matches for each value of an attribute, or in numeric ranges, as in "price=50,100". May be repeated.
    #[arg(long = "facet", value_name = "NAME[=BOUNDARY,…]", value_parser = parse_facet, help_heading = HEADING)]
    facets: Vec<Facet>,
    /// Maximum number of values for each facet, up to 1000. Defaults to 10.
    #[arg(long, value_name = "N", requires = "facets", help_heading = HEADING)]
    facet_values: Option<u32>,
    /// Sort the matches by this attribute instead of by score. Prefix the name with '-' for descending order.
    #[arg(
        long,
        value_name = "ATTRIBUTE",
        allow_hyphen_values = true,
        value_parser = parse_order_by,
        conflicts_with = "diverse",
        help_heading = HEADING
    )]
    order_by: Option<OrderBy>,
    /// Number of best matches to count, sort or merge into moments, up to 10000. Defaults to 1000.
    #[arg(long, value_name = "N", help_heading = HEADING)]
    max_total: Option<u32>,
}

impl ResultSetArgs {
    pub(super) fn apply_to(self, query: &mut Query) {
        query.include_total = self.total;
        query.max_total = self.max_total.unwrap_or_default();
        query.order_by = self.order_by;
        query.facets = self.facets;
        for facet in query.facets.iter_mut().filter(|facet| facet.boundaries.is_empty()) {
            facet.max_values = self.facet_values.unwrap_or_default();
        }
    }
}

fn parse_facet(text: &str) -> Result<Facet, String> {
    let Some((attribute, boundaries)) = text.rsplit_once('=') else {
        return Ok(facet::values(text));
    };
    let boundaries: Vec<f64> = boundaries.split(',').map(parse_number).collect::<Result<_, _>>()?;
    Ok(facet::ranges(attribute.trim(), boundaries))
}

/// Parses `NAME` for ascending order, or `-NAME` for descending order.
pub(crate) fn parse_order_by(text: &str) -> Result<OrderBy, String> {
    let attribute = text.strip_prefix('-').unwrap_or(text);
    if attribute.is_empty() || attribute.starts_with('-') {
        return Err("expected an attribute name".to_owned());
    }
    Ok(OrderBy {
        attribute: attribute.to_owned(),
        descending: text.starts_with('-'),
    })
}

/// Formats the total and the facets, each after a blank line. Returns an empty string if there are no matches.
pub(super) fn render(response: &SearchResponse) -> String {
    let Some(total) = response.total.filter(|total| total.count > 0) else {
        return String::new();
    };
    let mut text = format!("\n{}\n", describe_total(total));
    for counts in &response.facets {
        text += &format!("\n{}", render_facet(counts));
    }
    text
}

fn describe_total(total: Total) -> String {
    let matches = format_count(total.count.into(), "match", "matches");
    if total.capped {
        format!("More than {matches}. Counts and sorting cover only the best ones: see --max-total.")
    } else {
        format!("{matches} in total.")
    }
}

fn render_facet(counts: &FacetCounts) -> String {
    if counts.values.is_empty() && counts.ranges.is_empty() && !counts.truncated {
        return format!("No match has the attribute {}.\n", counts.attribute);
    }

    let mut table = Table::new(&[Column::left(&counts.attribute), Column::right("matches")]);
    for entry in &counts.values {
        let value = entry.value.as_ref().map(format_value).unwrap_or_default();
        table.add_row([value, format_thousands(entry.count.into())]);
    }
    for range in &counts.ranges {
        table.add_row([describe_range(range), format_thousands(range.count.into())]);
    }

    let mut text = table.render();
    if counts.truncated {
        text += "There are more values: see --facet-values.\n";
    }
    text
}

fn describe_range(range: &FacetRange) -> String {
    match (range.at_least, range.less_than) {
        (Some(lower), Some(upper)) => format!("{lower} to under {upper}"),
        (Some(lower), None) => format!("{lower} or more"),
        (None, Some(upper)) => format!("under {upper}"),
        (None, None) => "any".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_facet_counts_values_unless_it_has_boundaries() {
        assert_eq!(parse_facet("brand"), Ok(facet::values("brand")));
        assert_eq!(parse_facet("price=-1, 9.5"), Ok(facet::ranges("price", [-1.0, 9.5])));
        for invalid in ["price=", "price=low", "price=nan"] {
            assert!(parse_facet(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn raising_the_cap_does_not_request_a_total_and_its_minimum_relevance() {
        let args = ResultSetArgs {
            total: false,
            facets: Vec::new(),
            facet_values: None,
            order_by: None,
            max_total: Some(5000),
        };
        let mut query = Query::default();
        args.apply_to(&mut query);
        assert_eq!((query.max_total, query.include_total), (5000, false));
    }

    #[test]
    fn the_output_mentions_the_cap_and_missing_attributes() {
        let response = SearchResponse {
            total: Some(Total {
                count: 1000,
                capped: true,
            }),
            facets: vec![FacetCounts {
                attribute: "brnd".into(),
                ..FacetCounts::default()
            }],
            ..SearchResponse::default()
        };
        let text = render(&response);
        assert!(text.contains("More than 1,000 matches."), "{text}");
        assert!(text.contains("No match has the attribute brnd."), "{text}");
    }
}

//! Tells the user how the server interpreted dates ("in March 2022") and negations ("without people") in a text query.

use omma_client::proto::ParsedQuery;

/// Returns a note about the query's date and a note about its negation, if it has them. Each starts with a blank line.
pub(super) fn explain(parsed_query: &ParsedQuery) -> String {
    let ParsedQuery {
        date, filter, negated, ..
    } = parsed_query;

    let mut text = String::new();
    if !date.is_empty() {
        text += &format!("\n{date:?} became the filter `{filter}`. To search for it as text, add --no-parse-dates.\n");
    }
    if !negated.is_empty() {
        text += &format!(
            "\nModels ignore negations. Remove it from the text, and use --negative-text {negated:?} instead.\n"
        );
    }
    text
}

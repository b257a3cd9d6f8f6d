//! Explains the date and the negation that the server found in the text of a query.

use omma_client::proto::ParsedQuery;

/// Returns one paragraph for a date and one for a negation, each after a blank line.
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

//! Says what a search has made of a date or a negation among its words.

use omma_client::proto::Reading;

pub(super) fn explained(
    Reading {
        date, filter, negated, ..
    }: &Reading,
) -> String {
    let of_date = match (date.as_str(), filter.as_str()) {
        ("", _) => String::new(),
        (_, "") => format!("\nNo picture was taken at the time that {date:?} names, so that was searched as words.\n"),
        _ => format!("\n{date:?} is the filter `{filter}`. In quotation marks it would be words.\n"),
    };
    match negated.as_str() {
        "" => of_date,
        _ => format!(
            "{of_date}\nModels ignore negations. Leave it out, and avoid the thing with --less-text {negated:?}.\n"
        ),
    }
}

//! Rewrites errors of the gRPC API for REST: with the names of JSON fields, parameters and routes.

use super::routes::ROUTES;

/// Names that differ, in gRPC and in REST.
const FIELDS: [(&str, &str); 8] = [
    ("mixture.parts", "parts"),
    ("mixture", "parts"),
    ("image_id", "like"),
    ("group_by.attribute", "group_by"),
    ("group_by.max_hits", "group_size"),
    ("id_prefix", "prefix"),
    ("request_id", "Idempotency-Key"),
    ("order.attribute", "order_by"),
];

/// Replaces gRPC's names in `text` by those of REST, except in quoted parts.
pub(super) fn with_rest_names(text: &str) -> String {
    let mut quoted = false;
    let parts = text.split('"').map(|part| {
        let said = if quoted { part.to_owned() } else { translated(part) };
        // An escaped quotation mark ends nothing.
        quoted = !quoted || part.ends_with('\\');
        said
    });
    parts.collect::<Vec<_>>().join("\"")
}

fn translated(text: &str) -> String {
    let text = FIELDS.iter().fold(text.to_owned(), |text, (grpc, rest)| replace_word(text, grpc, rest));
    ROUTES.iter().fold(text, |text, route| {
        let name = route.rpc.rsplit('/').next().unwrap_or_default();
        // "Search" is also a word of English.
        match name.matches(char::is_uppercase).count() {
            0 | 1 => text,
            _ => replace_word(text, name, &format!("{} {}", route.method, route.path)),
        }
    })
}

/// Replaces `word` where it is not a part of another one.
fn replace_word(text: String, word: &str, with: &str) -> String {
    let is_part = |c: Option<char>| c.is_some_and(|c| c.is_alphanumeric() || c == '_');
    let mut replaced = String::new();
    let mut rest = text.as_str();
    while let Some(at) = rest.find(word) {
        let (before, after) = (&rest[..at], &rest[at + word.len()..]);
        let whole = !is_part(before.chars().next_back()) && !is_part(after.chars().next());
        replaced.extend([before, if whole { with } else { word }]);
        rest = after;
    }
    replaced + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_of_rest() {
        for (grpc, rest) in [
            ("mixture.parts[0].image_id must not be empty", "parts[0].like must not be empty"),
            ("queries[1].group_by.max_hits is 0", "queries[1].group_size is 0"),
            (
                "page_token is not one that ListMoves returned",
                "page_token is not one that GET /v1/cluster/moves returned",
            ),
            ("there is no image \"image_id\\\" of ListMoves\"", "there is no image \"image_id\\\" of ListMoves\""),
            ("Search for image_ids", "Search for image_ids"),
        ] {
            assert_eq!(with_rest_names(grpc), rest);
        }
    }
}

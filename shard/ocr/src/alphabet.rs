//! Parses the alphabet of a text recognition (OCR) model from its YAML configuration.
//!
//! This is not a general YAML parser. It only reads the list `character_dict`, which has one item per line.

/// Returns the items of `character_dict`, or an empty vector if the configuration has no such list.
pub(crate) fn parse_character_dict(yaml: &str) -> Vec<String> {
    // Only ASCII spaces are indentation. Other whitespace, such as the ideographic space, can be an item.
    yaml.lines()
        .map(|line| line.trim_start_matches(' '))
        .skip_while(|line| *line != "character_dict:")
        .skip(1)
        .map_while(|line| line.strip_prefix("- "))
        .map(parse_scalar)
        .collect()
}

/// Parses a plain, single-quoted or double-quoted YAML scalar that represents one character.
fn parse_scalar(scalar: &str) -> String {
    let strip_quotes = |quote: char| scalar.strip_prefix(quote)?.strip_suffix(quote);
    if let Some(text) = strip_quotes('\'') {
        text.replace("''", "'")
    } else if let Some(text) = strip_quotes('"') {
        text.strip_prefix('\\').map_or_else(|| text.to_owned(), parse_escape)
    } else {
        scalar.to_owned()
    }
}

/// Parses an escape sequence, given without its leading backslash.
fn parse_escape(escape: &str) -> String {
    let code_point = escape
        .strip_prefix(['x', 'u', 'U'])
        .and_then(|digits| u32::from_str_radix(digits, 16).ok())
        .and_then(char::from_u32);
    match code_point {
        Some(character) => character.into(),
        None if ["\"", "\\", "/"].contains(&escape) => escape.to_owned(),
        // All remaining YAML escapes denote whitespace or control characters.
        None => " ".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_plain_quoted_and_escaped_items() {
        let lines = [
            "PostProcess:",
            "  name: CTC",
            "  character_dict:",
            "  - \u{3000}",
            "  - 一",
            "  - ''''",
            r#"  - '"'"#,
            "  - '-'",
            r"  - \",
            r#"  - "\U0001F600""#,
            r#"  - "\_""#,
            "PreProcess:",
            "  - other",
        ];
        let alphabet = parse_character_dict(&lines.join("\n"));
        assert_eq!(alphabet, ["\u{3000}", "一", "'", "\"", "-", "\\", "😀", " "]);
    }

    #[test]
    fn configuration_without_a_character_dict_gives_an_empty_alphabet() {
        assert!(parse_character_dict("name: DB\n- a").is_empty());
    }
}

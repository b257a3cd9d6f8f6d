//! Reads the alphabet of a recogniser: the list `character_dict` in its settings, which are YAML with one entry on each line.

/// The entries; none if there is no such list.
pub(crate) fn of_settings(yaml: &str) -> Vec<String> {
    // Other kinds of spaces are characters.
    let mut lines = yaml
        .lines()
        .map(|line| line.trim_start_matches(' '))
        .skip_while(|line| *line != "character_dict:");
    lines.next();
    lines.map_while(|line| line.strip_prefix("- ")).map(scalar).collect()
}

fn scalar(written: &str) -> String {
    let within = |quote: char| written.strip_prefix(quote)?.strip_suffix(quote);
    match (within('\''), within('"')) {
        (Some(text), _) => text.replace("''", "'"),
        (_, Some(text)) => text.strip_prefix('\\').map_or_else(|| text.to_owned(), escaped),
        _ => written.to_owned(),
    }
}

/// What a backslash and `code` stand for.
fn escaped(code: &str) -> String {
    let numbered = code
        .strip_prefix(['x', 'u', 'U'])
        .and_then(|digits| char::from_u32(u32::from_str_radix(digits, 16).ok()?));
    match numbered {
        Some(character) => character.into(),
        None if ["\"", "\\", "/"].contains(&code) => code.to_owned(),
        // The others are spaces and control characters.
        None => " ".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_may_be_quoted_or_escaped() {
        let yaml = "PostProcess:\n  name: CTC\n  character_dict:\n  - \u{3000}\n  - 一\n  - ''''\n  - '\"'\n  - '-'\n  - \\\n  \
                    - \"\\U0001F600\"\n  - \"\\_\"\nPreProcess:\n  - other\n";
        assert_eq!(of_settings(yaml), ["\u{3000}", "一", "'", "\"", "-", "\\", "😀", " "]);
        assert!(of_settings("name: DB\n- a").is_empty());
    }
}

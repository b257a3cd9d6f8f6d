//! Splits CSS into rules and declarations. The parser of resvg supports only CSS 2, and loses the rest of a block after
//! a custom property or a nested function.

use simplecss::Selector;

use super::{EXTERNAL_RESOURCE, Warnings};

/// The attribute that stands for `:root` in selectors, because simplecss lacks that pseudo-class.
pub(super) const ROOT_ATTRIBUTE: &str = "omma-root";
const MAX_RULE_DEPTH: usize = 8;
const UNSUPPORTED_RULE: &str = "some styles are not applied, because their CSS rules are not supported";

#[derive(Clone, Copy)]
pub(super) struct Declaration<'a> {
    pub(super) name: &'a str,
    pub(super) value: &'a str,
    pub(super) is_important: bool,
}

pub(super) struct Rule<'a> {
    pub(super) selector: Selector<'a>,
    pub(super) declarations: Vec<Declaration<'a>>,
}

/// Prepares CSS for the parsers in this module: removes comments, and replaces `:root`.
pub(super) fn preprocess(mut css: &str) -> String {
    let mut code = String::new();
    while let Some((before, comment)) = css.split_once("/*") {
        code.push_str(before);
        css = comment.split_once("*/").map_or("", |(_, after)| after);
    }
    code.push_str(css);
    code.replace(":root", &format!("[{ROOT_ATTRIBUTE}]"))
}

/// Splits `css` around the first of the ASCII `delimiters` that is outside of brackets and strings. If there is none,
/// the second part is empty.
pub(super) fn split_top_level<'a>(css: &'a str, delimiters: &[char]) -> (&'a str, &'a str) {
    let mut depth = 0_usize;
    let mut open_quote = None;
    for (offset, c) in css.char_indices() {
        match c {
            _ if open_quote == Some(c) => open_quote = None,
            _ if open_quote.is_some() => {}
            _ if depth == 0 && delimiters.contains(&c) => return (&css[..offset], &css[offset + 1..]),
            '"' | '\'' => open_quote = Some(c),
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    (css, "")
}

fn split_list(mut css: &str, delimiter: char) -> Vec<&str> {
    let mut items = Vec::new();
    while !css.is_empty() {
        let (item, rest) = split_top_level(css, &[delimiter]);
        items.push(item.trim());
        css = rest;
    }
    items
}

pub(super) fn parse_declarations(block: &str) -> Vec<Declaration<'_>> {
    let pairs = split_list(block, ';')
        .into_iter()
        .filter_map(|item| item.split_once(':'));
    pairs
        .map(|(name, value)| Declaration {
            name: name.trim(),
            value: value.trim_end_matches("!important").trim(),
            is_important: value.ends_with("!important"),
        })
        .collect()
}

/// Returns the rules that apply on a screen in light mode, in ascending order of precedence.
pub(super) fn parse_style_sheet<'a>(css: &'a str, warnings: &mut Warnings) -> Vec<Rule<'a>> {
    let mut rules = parse_rules(css, 0, warnings);
    rules.sort_by_key(|rule| rule.selector.specificity());
    rules
}

fn parse_rules<'a>(mut css: &'a str, depth: usize, warnings: &mut Warnings) -> Vec<Rule<'a>> {
    let mut rules = Vec::new();
    while !css.trim_start().is_empty() {
        let (prelude, rest) = split_top_level(css, &['{', ';']);
        let has_block = css[prelude.len()..].starts_with('{');
        let (block, after_rule) = if has_block {
            split_top_level(rest, &['}'])
        } else {
            ("", rest)
        };
        css = after_rule;

        match prelude.trim().strip_prefix('@') {
            None => rules.extend(parse_style_rule(prelude, block, warnings)),
            Some(at_rule) if depth < MAX_RULE_DEPTH && evaluate_at_rule(at_rule, warnings) => {
                rules.extend(parse_rules(block, depth + 1, warnings));
            }
            Some(_) => {}
        }
    }
    rules
}

fn parse_style_rule<'a>(selectors: &'a str, block: &'a str, warnings: &mut Warnings) -> Vec<Rule<'a>> {
    let selectors = split_list(selectors.trim(), ',');
    let rules: Vec<Rule> = selectors
        .iter()
        .filter_map(|selector| Selector::parse(selector))
        .map(|selector| Rule {
            selector,
            declarations: parse_declarations(block),
        })
        .collect();

    let has_nested_rules = block.contains('{');
    if rules.len() < selectors.len() || has_nested_rules {
        warnings.insert(UNSUPPORTED_RULE.to_owned());
    }
    rules
}

/// Returns whether the rules inside an at-rule apply. `prelude` is the text between the `@` and the block.
fn evaluate_at_rule(prelude: &str, warnings: &mut Warnings) -> bool {
    let words: Vec<&str> = prelude
        .split(|c: char| !c.is_alphanumeric() && c != '-')
        .filter(|word| !matches!(*word, "" | "only" | "screen" | "all" | "and"))
        .collect();
    match words[..] {
        ["supports", "not", ..] | ["media", "print" | "prefers-reduced-motion", ..] | ["media", .., "dark"] => false,
        ["supports" | "layer", ..] | ["media"] | ["media", "prefers-color-scheme", "light"] => true,
        ["media" | "container" | "scope", ..] => {
            warnings.insert(UNSUPPORTED_RULE.to_owned());
            false
        }
        // An imported web font needs no warning, because all text is rendered in the bundled font.
        ["import", ..] if !prelude.contains("font") => {
            warnings.insert(EXTERNAL_RESOURCE.to_owned());
            false
        }
        _ => false,
    }
}

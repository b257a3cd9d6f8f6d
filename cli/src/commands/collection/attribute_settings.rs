//! The settings for keyword search and attribute types, which `omma collection create` and `update` share.

use std::path::PathBuf;

use clap::Args;
use omma_client::CollectionChanges;
use omma_client::proto::{AttributeDeclaration, AttributeType, Collection};
use omma_terminal::exit::CliError;
use omma_terminal::json;

/// The number of synonym sets that the description of a collection lists.
const MAX_SHOWN_SYNONYMS: usize = 5;

#[derive(Debug, Args)]
pub(super) struct AttributeSettingsArgs {
    /// Attributes to include in keyword search, in addition to the ID, title, caption and keywords, or "" for none.
    ///
    /// A suffix sets the weight, as in "title^3,brand,description^0.5". A weight of 0 excludes the attribute.
    #[arg(long, value_name = "NAME[^WEIGHT],…", value_delimiter = ',', group = "settings")]
    text_attributes: Option<Vec<String>>,
    /// Languages for stemming and stop words, such as "en,de", or "none". New collections default to English.
    #[arg(long, value_name = "CODE,…", value_delimiter = ',', group = "settings")]
    languages: Option<Vec<String>>,
    /// A set of equivalent words or phrases, such as "sofa, couch", or "" for none. Repeat the option for each set.
    /// Replaces all previous sets.
    #[arg(long, value_name = "WORDS", group = "settings")]
    synonyms: Option<Vec<String>>,
    /// Read the sets of synonyms from this file, one per line. Lines that start with # are ignored.
    #[arg(long, value_name = "FILE", conflicts_with = "synonyms", group = "settings")]
    synonyms_file: Option<PathBuf>,
    /// Convert attributes to these types when they are written, as in "price:float,added:timestamp", or "" for none.
    ///
    /// The types are string, integer, float, boolean and timestamp. Values that are already stored are not converted.
    #[arg(long, value_name = "NAME:TYPE,…", value_delimiter = ',', group = "settings")]
    attribute_types: Option<Vec<String>>,
}

impl AttributeSettingsArgs {
    /// Returns the settings that were specified. An empty list clears its setting.
    pub(super) async fn read(self) -> Result<CollectionChanges, CliError> {
        let synonyms = match &self.synonyms_file {
            Some(path) => {
                let text = tokio::fs::read_to_string(path)
                    .await
                    .map_err(CliError::read_error(path))?;
                Some(parse_synonyms_file(&text))
            }
            None => self.synonyms.map(clean_list),
        };
        Ok(CollectionChanges {
            text_attributes: self.text_attributes.map(unique_names),
            languages: self.languages.map(trim_items),
            synonyms,
            attribute_types: self.attribute_types.map(parse_declarations).transpose()?,
            ..CollectionChanges::default()
        })
    }
}

fn trim_items(items: Vec<String>) -> Vec<String> {
    items.iter().map(|item| item.trim().to_owned()).collect()
}

/// Trims the items of a list, and drops empty ones.
fn clean_list(items: Vec<String>) -> Vec<String> {
    trim_items(items).into_iter().filter(|item| !item.is_empty()).collect()
}

fn unique_names(items: Vec<String>) -> Vec<String> {
    let mut names = clean_list(items);
    names.sort();
    names.dedup();
    names
}

fn parse_synonyms_file(text: &str) -> Vec<String> {
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    let sets = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    sets.map(str::to_owned).collect()
}

fn parse_declarations(items: Vec<String>) -> Result<Vec<AttributeDeclaration>, CliError> {
    let mut declarations = Vec::new();
    for item in clean_list(items) {
        let Some(declaration) = parse_declaration(&item) else {
            return Err(CliError::Usage(format!(
                "--attribute-types: {item:?} must be NAME:TYPE, with string, integer, float, boolean or timestamp"
            )));
        };
        declarations.push(declaration);
    }
    Ok(declarations)
}

fn parse_declaration(text: &str) -> Option<AttributeDeclaration> {
    let (attribute, type_name) = text.rsplit_once(':')?;
    let declared_type = AttributeType::from_str_name(&format!("ATTRIBUTE_TYPE_{}", type_name.trim().to_uppercase()))?;
    Some(AttributeDeclaration {
        attribute: attribute.trim().to_owned(),
        r#type: declared_type.into(),
    })
}

/// Describes the settings that are not empty, each after a line break.
pub(super) fn describe(collection: &Collection) -> String {
    let attribute_types: Vec<String> = collection
        .attribute_types
        .iter()
        .map(|declaration| format!("{}:{}", declaration.attribute, json::enum_name(declaration.r#type())))
        .collect();
    let synonyms = match collection.synonyms.split_at_checked(MAX_SHOWN_SYNONYMS) {
        Some((shown, rest)) if !rest.is_empty() => {
            format!("{}; and {} more (see --json)", shown.join("; "), rest.len())
        }
        _ => collection.synonyms.join("; "),
    };

    let mut text = String::new();
    for (label, value) in [
        ("Text attributes", collection.text_attributes.join(", ")),
        ("Languages", collection.languages.join(", ")),
        ("Synonyms", synonyms),
        ("Attribute types", attribute_types.join(", ")),
    ] {
        if !value.is_empty() {
            text += &format!("\n{label}: {value}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command_line::Cli;

    #[test]
    fn parsed_settings_are_described() {
        let collection = Collection {
            synonyms: parse_synonyms_file("\u{feff}# Furniture\r\nsofa, couch\r\n\r\ntv, television"),
            attribute_types: parse_declarations(vec!["og:price: Float".into(), String::new()]).unwrap(),
            ..Collection::default()
        };
        let expected = "\nSynonyms: sofa, couch; tv, television\nAttribute types: og:price:float";
        assert_eq!(describe(&collection), expected);
        assert_eq!(["price", "price:money"].map(parse_declaration), [None, None]);
    }

    #[test]
    fn only_an_update_requires_a_setting() {
        for (line, is_valid) in [
            ("create", true),
            ("create --languages de --synonyms a,b", true),
            ("update", false),
            ("update --keep-gps", true),
            ("update --languages de --synonyms a,b", true),
        ] {
            let result = Cli::from_args(["omma", "collection"].into_iter().chain(line.split(' ')));
            assert_eq!(result.is_ok(), is_valid, "{line}");
        }
    }
}

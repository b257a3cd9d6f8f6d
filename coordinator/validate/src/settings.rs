//! Validates a collection's settings for keyword search, and its declared attribute types. In all functions, `path` is
//! the location of the setting in the request.

use std::collections::HashSet;

use omma_cluster::schema::built_in;
use omma_common::error::ApiError;
use omma_common::limits::{MAX_ATTRIBUTE_DECLARATIONS, MAX_TEXT_ATTRIBUTE_NAME_BYTES, MAX_TEXT_ATTRIBUTES};
use omma_proto::v1::{AttributeDeclaration, AttributeType};

use super::{NamedLimit, attribute_name, bytes_at_most, check_entry_count, check_limit};

/// The maximum length of a text attribute with its weight, such as "title^0.5".
const MAX_ENTRY_BYTES: usize = MAX_TEXT_ATTRIBUTE_NAME_BYTES + 24;

/// Checks the attributes that keyword search covers, each with an optional weight.
pub fn text_attributes(path: &str, entries: &[String]) -> Result<(), ApiError> {
    let limit = NamedLimit {
        name: "text attributes",
        max: MAX_TEXT_ATTRIBUTES,
    };
    check_entry_count(path, entries.len(), limit)?;

    let mut names = HashSet::new();
    for (i, entry) in entries.iter().enumerate() {
        let path = format!("{path}[{i}]");
        bytes_at_most(&path, entry.len(), "text attribute bytes", MAX_ENTRY_BYTES)?;
        let (name, _) = omma_text::parse_text_attribute(entry)?;
        attribute_name(&path, name)?;
        bytes_at_most(
            &path,
            name.len(),
            "text attribute name bytes",
            MAX_TEXT_ATTRIBUTE_NAME_BYTES,
        )?;
        if !names.insert(name) {
            return Err(ApiError::invalid_field(path, format!("repeats {name:?}: list it once")));
        }
    }
    Ok(())
}

/// Checks the languages of keyword search.
pub fn languages(path: &str, codes: &[String]) -> Result<(), ApiError> {
    /// This limit is far longer than a valid code, so that a language's name gets the error that lists the valid codes.
    const MAX_CODE_BYTES: usize = 64;

    let longest_code = codes.iter().map(String::len).max().unwrap_or_default();
    let limit = NamedLimit {
        name: "language code bytes",
        max: MAX_CODE_BYTES,
    };
    check_limit(path, longest_code, limit, |bytes| {
        format!("has a code of {bytes} bytes")
    })?;
    omma_text::validate_languages(path, codes)
}

/// Checks type declarations, and sorts them by attribute, as in their JSON form.
pub fn attribute_types(path: &str, declarations: &mut [AttributeDeclaration]) -> Result<(), ApiError> {
    let limit = NamedLimit {
        name: "attribute declarations",
        max: MAX_ATTRIBUTE_DECLARATIONS,
    };
    check_entry_count(path, declarations.len(), limit)?;

    let mut names = HashSet::new();
    for (i, declaration) in declarations.iter().enumerate() {
        let name = &declaration.attribute;
        attribute_name(&format!("{path}[{i}].attribute"), name)?;

        let error = |problem: &str| ApiError::invalid_field(format!("{path}[{name:?}]"), problem);
        if name.starts_with(built_in::PREFIX) {
            return Err(error("has a reserved name"));
        }
        if declaration.r#type() == AttributeType::Unspecified {
            return Err(error("must be string, integer, float, boolean or timestamp"));
        }
        if !names.insert(name) {
            return Err(error("is declared twice"));
        }
    }

    declarations.sort_by(|a, b| a.attribute.cmp(&b.attribute));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_attribute_has_one_valid_weight() {
        let check = |entry: &str| text_attributes("text_attributes", &["title^3".to_owned(), entry.to_owned()]);
        let longest_name = "n".repeat(MAX_TEXT_ATTRIBUTE_NAME_BYTES);
        check(&format!("{longest_name}^0.5")).unwrap();
        for entry in ["title", "^2", "brand^101", &format!("{longest_name}n")] {
            assert!(check(entry).is_err(), "{entry}");
        }
    }

    #[test]
    fn an_attribute_has_one_valid_type() {
        let declare = |attribute: &str, r#type: i32| AttributeDeclaration {
            attribute: attribute.into(),
            r#type,
        };
        let check = |other| attribute_types("attribute_types", &mut [declare("a", 1), other]);
        check(declare("b", 5)).unwrap();
        for (name, number) in [("a", 2), ("b", 0), ("b", 99), ("", 1), ("omma.b", 1)] {
            assert!(check(declare(name, number)).is_err(), "{name} {number}");
        }
    }
}

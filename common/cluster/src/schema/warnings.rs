//! Reports which parts of a stored image could not be rendered or read.

use omma_common::attribute_keys::string_values;
use omma_common::file_attributes::WARNINGS;
use omma_proto::v1::FieldKind;
use omma_proto_internal::v1::StoredSchema;

use super::built_in::FILE_ATTRIBUTES;
use super::values::{Values, decode_attributes, is_text_truncated};

const TRUNCATED_OCR: &str = "the end of the text is not searchable, because the image has more text than OCR reads";

/// Returns the warnings of the decoder and of OCR for an image. The decoder is untrusted, so control characters are
/// replaced.
pub fn collect(schema: &StoredSchema, values: &Values) -> Vec<String> {
    let file_attributes = decode_attributes(values, FILE_ATTRIBUTES).attributes;
    let decoder_warnings = file_attributes.get(WARNINGS).map(string_values).unwrap_or_default();
    let mut warnings: Vec<String> = decoder_warnings
        .iter()
        .map(|warning| warning.replace(char::is_control, " "))
        .collect();

    let mut fields = schema.fields.iter();
    if fields.any(|(id, field)| field.kind() == FieldKind::Text && is_text_truncated(values, *id)) {
        warnings.push(TRUNCATED_OCR.to_owned());
    }
    warnings
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use omma_proto::attributes::strings;
    use omma_proto::v1::TextLine;
    use omma_proto_internal::v1::StoredField;

    use super::*;
    use crate::schema::values::{RecognizedText, encode_attributes};
    use omma_common::limits::MAX_TEXT_LINES;

    #[test]
    fn decoder_warnings_are_sanitized() {
        let attributes = [(WARNINGS.to_owned(), strings(["a\x1bb"]))].into();
        let values: Values = [(FILE_ATTRIBUTES, encode_attributes(attributes, Bytes::new()))].into();
        assert_eq!(collect(&StoredSchema::default(), &values), ["a b"]);
    }

    #[test]
    fn truncated_ocr_text_causes_a_warning() {
        let field_id = 99;
        let field = StoredField {
            kind: FieldKind::Text.into(),
            ..StoredField::default()
        };
        let mut schema = StoredSchema::default();
        schema.fields.insert(field_id, field);

        for (line_count, is_truncated, warning_count) in [(1, false, 0), (1, true, 1), (MAX_TEXT_LINES + 1, false, 1)] {
            let lines = vec![TextLine::default(); line_count];
            let values: Values = [(field_id, RecognizedText { lines, is_truncated }.encode())].into();
            assert_eq!(collect(&schema, &values).len(), warning_count);
        }
    }
}

//! Warnings about a file that was decoded, but could not be rendered or read in full.
//!
//! Warnings are part of the file's metadata, so they leave the sandbox with it, and are validated and stored with it.

use serde_json::Value;

use crate::output::DecoderOutput;

/// Equal to `omma_common::file_attributes::WARNINGS`.
const WARNINGS_ATTRIBUTE: &str = "warnings";
const MAX_WARNINGS: usize = 8;
const MAX_WARNING_BYTES: usize = 240;

impl DecoderOutput {
    /// Tells the user what is missing from the pixels or the text, and why. Repeated warnings are ignored.
    ///
    /// The message is shown after the file's name, as in "a.svg: an image is not rendered, because it is damaged".
    pub(crate) fn warn(&mut self, message: impl AsRef<str>) {
        let message = message.as_ref();
        let warning = Value::from(&message[..message.floor_char_boundary(MAX_WARNING_BYTES)]);

        let attribute = self
            .metadata
            .entry(WARNINGS_ATTRIBUTE)
            .or_insert(Value::Array(Vec::new()));
        if let Value::Array(warnings) = attribute
            && warnings.len() < MAX_WARNINGS
            && !warnings.contains(&warning)
        {
            warnings.push(warning);
        }
    }
}

//! Typed access to the metadata of a file.

use omma_common::file_attributes::{Attributes, SOURCE_FILE_NAME, TAKEN_ATTRIBUTE, TAKEN_SOURCE};
use omma_proto::v1::attribute_value::Kind;
use prost_types::Timestamp;

/// Substrings that identify an image editor in the attribute `software`. The presence of that attribute alone does not
/// mean that the file was edited, because cameras store their firmware version in it.
const EDITORS: [&str; 16] = [
    "photoshop",
    "lightroom",
    "gimp",
    "darktable",
    "therapee",
    "capture one",
    "affinity",
    "pixelmator",
    "snapseed",
    "picasa",
    "luminar",
    "dxo",
    "paint",
    "editor",
    "photos",
    "digikam",
];

/// The attributes of a file. The getters treat an attribute of an unexpected type as absent.
#[derive(Debug, Clone, Copy)]
pub struct FileAttributesView<'a>(pub &'a Attributes);

impl<'a> FileAttributesView<'a> {
    fn kind(self, name: &str) -> Option<&'a Kind> {
        self.0.get(name)?.kind.as_ref()
    }

    /// Returns the integer attribute `name`.
    pub fn integer(self, name: &str) -> Option<i64> {
        match self.kind(name)? {
            Kind::IntegerValue(number) => Some(*number),
            _ => None,
        }
    }

    /// Returns the float attribute `name`.
    pub fn float(self, name: &str) -> Option<f64> {
        match self.kind(name)? {
            Kind::FloatValue(number) => Some(*number),
            _ => None,
        }
    }

    /// Returns the string attribute `name`.
    pub fn string(self, name: &str) -> Option<&'a str> {
        match self.kind(name)? {
            Kind::StringValue(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the string list attribute `name`, or an empty list if it is absent.
    pub fn string_list(self, name: &str) -> &'a [String] {
        match self.kind(name) {
            Some(Kind::StringListValue(list)) => &list.values,
            _ => &[],
        }
    }

    /// Whether the boolean attribute `name` is present and true.
    pub fn flag(self, name: &str) -> bool {
        self.kind(name) == Some(&Kind::BoolValue(true))
    }

    /// Returns the capture time.
    pub fn capture_time(self) -> Option<Timestamp> {
        match self.kind(TAKEN_ATTRIBUTE)? {
            Kind::TimestampValue(time) => Some(*time),
            _ => None,
        }
    }

    /// Whether the attribute `traits`, which lists properties such as `animation` or `transparency`, contains `name`.
    pub fn has_detected_property(self, name: &str) -> bool {
        self.string_list("traits").iter().any(|item| item == name)
    }

    /// Whether the file has a capture time that was not guessed from its name.
    pub fn has_recorded_date(self) -> bool {
        self.capture_time().is_some() && self.string(TAKEN_SOURCE) != Some(SOURCE_FILE_NAME)
    }

    /// Whether the attribute `software` names a known image editor.
    pub fn was_saved_by_editor(self) -> bool {
        let software = self.string("software").unwrap_or_default().to_lowercase();
        EDITORS.iter().any(|editor| software.contains(editor))
    }

    /// Whether the image is a document page or a video frame other than the first. Each page or frame is stored as a
    /// separate image, and the first one represents the whole file.
    pub fn is_later_page(self) -> bool {
        self.integer("page").is_some_and(|page| page > 1)
    }
}

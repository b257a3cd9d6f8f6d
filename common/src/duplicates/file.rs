//! Typed access to what a file knows.

use omma_proto::v1::attribute_value::Kind;
use prost_types::Timestamp;

use crate::file_attributes::{Attributes, GUESSED, SOURCE, TAKEN};

/// Words in the names of programs that change pictures. Cameras name their firmware in the same place.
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

/// The attributes of a file. One of another type counts as absent.
#[derive(Debug, Clone, Copy)]
pub struct File<'a>(pub &'a Attributes);

#[allow(missing_docs, reason = "each returns the attribute of that name")]
impl<'a> File<'a> {
    fn kind(self, name: &str) -> Option<&'a Kind> {
        self.0.get(name)?.kind.as_ref()
    }

    pub fn integer(self, name: &str) -> Option<i64> {
        if let Kind::IntegerValue(number) = self.kind(name)? {
            Some(*number)
        } else {
            None
        }
    }

    pub fn float(self, name: &str) -> Option<f64> {
        if let Kind::FloatValue(number) = self.kind(name)? {
            Some(*number)
        } else {
            None
        }
    }

    pub fn text(self, name: &str) -> Option<&'a str> {
        if let Kind::StringValue(text) = self.kind(name)? {
            Some(text)
        } else {
            None
        }
    }

    pub fn texts(self, name: &str) -> &'a [String] {
        if let Some(Kind::StringListValue(list)) = self.kind(name) {
            &list.values
        } else {
            &[]
        }
    }

    pub fn flag(self, name: &str) -> bool {
        self.kind(name) == Some(&Kind::BoolValue(true))
    }

    pub fn taken(self) -> Option<Timestamp> {
        if let Kind::TimestampValue(time) = self.kind(TAKEN)? {
            Some(*time)
        } else {
            None
        }
    }
}

impl File<'_> {
    /// Whether `traits` has this one.
    pub fn has(self, name: &str) -> bool {
        self.texts("traits").iter().any(|own| own == name)
    }

    /// Whether it knows a time, and not just from its name.
    pub fn has_date(self) -> bool {
        self.taken().is_some() && self.text(SOURCE) != Some(GUESSED)
    }

    /// Whether it names a program that is known to change pictures.
    pub fn names_editor(self) -> bool {
        let software = self.text("software").unwrap_or_default().to_lowercase();
        EDITORS.iter().any(|editor| software.contains(editor))
    }

    /// Whether the image is a frame or a page after the first, so that the file counts elsewhere.
    pub fn is_further_part(self) -> bool {
        self.integer("page") > Some(1)
    }
}

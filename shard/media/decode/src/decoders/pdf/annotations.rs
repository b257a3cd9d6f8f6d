//! Reads the form fields and comments of a page (ISO 32000, 12.5 and 12.7).

use hayro::hayro_syntax::content::TypedIter;
use hayro::hayro_syntax::content::ops::TypedInstruction::{ShowText, ShowTexts, XObject};
use hayro::hayro_syntax::object::{Array, Dict, Name, Object};
use hayro::hayro_syntax::page::Page;

use super::strings::object_text;

/// The annotation flags `Hidden` and `NoView`.
const HIDDEN_FLAGS: u32 = (1 << 1) | (1 << 5);
const PASSWORD_FIELD_FLAG: u32 = 1 << 13;
/// The maximum depth of the field hierarchy, which may have cycles in a damaged file.
const MAX_FIELD_DEPTH: usize = 32;

pub(super) struct Annotation<'a>(Dict<'a>);

/// Returns the annotations that a viewer shows on `page`.
pub(super) fn visible_annotations<'a>(page: &Page<'a>) -> Vec<Annotation<'a>> {
    let Some(annotations) = page.raw().get::<Array<'a>>("Annots") else {
        return Vec::new();
    };
    annotations
        .filter_iter::<Dict<'a>>()
        .filter(|annotation| annotation.get::<u32>("F").unwrap_or(0) & HIDDEN_FLAGS == 0)
        .map(Annotation)
        .collect()
}

impl<'a> Annotation<'a> {
    /// Returns the value of a form field, or the text of a comment.
    pub(super) fn text(&self) -> Option<String> {
        let text = match self.0.get::<Name<'_>>("Subtype")?.as_str() {
            "Widget" => self.field_value()?,
            "Link" | "Popup" => return None,
            _ => object_text(self.0.get("Contents")?)?,
        };
        (!text.trim().is_empty()).then_some(text)
    }

    /// Whether the annotation shows text on the page, but leaves its typesetting to the viewer. hayro cannot render
    /// such text.
    pub(super) fn lacks_appearance(&self) -> bool {
        let subtype = self.0.get::<Name<'_>>("Subtype");
        let shows_text = subtype.is_some_and(|subtype| matches!(subtype.as_str(), "Widget" | "FreeText"));
        shows_text && self.text().is_some() && self.appearance().is_none_or(is_stream_without_text)
    }

    /// Whether the annotation has no appearance for its current state on purpose, like most unchecked checkboxes.
    pub(super) fn is_in_blank_state(&self) -> bool {
        let Some(Object::Dict(states)) = self.appearance() else {
            return false;
        };
        let current_state = self.0.get::<Name<'_>>("AS");
        !states.contains_key("Off") && current_state.is_none_or(|state| !states.contains_key(state))
    }

    /// Returns the normal appearance, which is a stream, or a dictionary with a stream for each state.
    fn appearance(&self) -> Option<Object<'a>> {
        self.0.get::<Dict<'a>>("AP")?.get("N")
    }

    fn field_value(&self) -> Option<String> {
        let flags = self.field_and_ancestors().find_map(|field| field.get::<u32>("Ff"));
        if flags.unwrap_or(0) & PASSWORD_FIELD_FLAG != 0 {
            return None;
        }

        match self.field_and_ancestors().find_map(|field| field.get("V"))? {
            Object::Array(choices) => {
                let choices: Vec<String> = choices.iter().filter_map(object_text).collect();
                Some(choices.join("\n"))
            }
            value => object_text(value),
        }
    }

    fn field_and_ancestors(&self) -> impl Iterator<Item = Dict<'a>> {
        std::iter::successors(Some(self.0.clone()), |field| field.get("Parent")).take(MAX_FIELD_DEPTH)
    }
}

fn is_stream_without_text(appearance: Object<'_>) -> bool {
    let Object::Stream(stream) = appearance else {
        return false;
    };
    let content = stream.decoded().unwrap_or_default();
    let mut instructions = TypedIter::new(&content);
    while let Some(instruction) = instructions.next() {
        if matches!(instruction, ShowText(_) | ShowTexts(_) | XObject(_)) {
            return false;
        }
    }
    true
}

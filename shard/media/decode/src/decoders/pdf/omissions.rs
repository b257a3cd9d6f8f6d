//! Finds out what is missing from a rendered page, so that the user can be warned.

use std::collections::BTreeSet;

use hayro::hayro_interpret::InterpreterWarning;
use hayro::hayro_syntax::content::ops::TypedInstruction;
use hayro::hayro_syntax::object::{Dict, Object};
use hayro::hayro_syntax::page::Page;

use super::annotations::Annotation;

/// A part of a page that is missing from its pixels or its text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Omission {
    Content,
    Image,
    Font,
    GlyphShapes,
    UnmappedText,
    ExcessGlyphs,
    Annotation,
    XfaForm,
}

impl Omission {
    pub(super) fn message(self) -> &'static str {
        match self {
            Self::Content => "part of the page is not rendered, because it is damaged or not supported",
            Self::Image => "an image is not rendered, because it cannot be decoded",
            Self::Font => "some text may be wrong or missing, because its font cannot be loaded",
            Self::GlyphShapes => "some characters are rendered as boxes, because their font is not embedded",
            Self::UnmappedText => "some text cannot be extracted, because its font has no Unicode mapping",
            Self::ExcessGlyphs => "some text is not searchable, because the page has too many characters",
            Self::Annotation => "a form field or comment is not rendered, because its appearance is not in the file",
            Self::XfaForm => "the form is neither rendered nor searchable, because XFA forms are not supported",
        }
    }
}

/// Returns the omissions that hayro has reported in `warnings`, and those that it makes silently.
pub(super) fn find_omissions(
    page: &Page<'_>,
    annotations: &[Annotation<'_>],
    warnings: &[InterpreterWarning],
) -> BTreeSet<Omission> {
    let mut omissions = BTreeSet::new();
    // hayro also warns once about each annotation that is meant to be blank.
    let mut blank_annotations = annotations.iter().filter(|annotation| annotation.is_in_blank_state());
    for warning in warnings {
        omissions.insert(match warning {
            InterpreterWarning::ImageDecodeFailure => Omission::Image,
            InterpreterWarning::UnsupportedFont => Omission::Font,
            InterpreterWarning::UnresolvedAnnotationAppearance => match blank_annotations.next() {
                Some(_) => continue,
                None => Omission::Annotation,
            },
            _ => Omission::Content,
        });
    }

    omissions.extend(missing_resources(page));
    if !has_readable_contents(page) {
        omissions.insert(Omission::Content);
    }
    if annotations.iter().any(Annotation::lacks_appearance) {
        omissions.insert(Omission::Annotation);
    }
    if is_xfa_placeholder(page) {
        omissions.insert(Omission::XfaForm);
    }
    omissions
}

fn has_readable_contents(page: &Page<'_>) -> bool {
    match page.raw().get("Contents") {
        Some(Object::Array(parts)) => {
            let is_readable = |part: &Object<'_>| matches!(part, Object::Stream(stream) if stream.decoded().is_ok());
            parts.iter().filter(is_readable).count() == parts.raw_iter().count()
        }
        _ => page.page_stream().is_some() || page.raw().get_ref("Contents").is_none(),
    }
}

/// Finds fonts, images and other objects that the page uses but the file lacks, for example because it is truncated.
fn missing_resources(page: &Page<'_>) -> BTreeSet<Omission> {
    let resources = page.resources();
    let mut omissions = BTreeSet::new();
    let mut instructions = page.typed_operations();
    while let Some(instruction) = instructions.next() {
        omissions.insert(match instruction {
            TypedInstruction::TextFont(font) if resources.get_font(font.0).is_none() => Omission::Font,
            TypedInstruction::XObject(object) if resources.get_x_object(object.0).is_none() => Omission::Content,
            _ => continue,
        });
    }
    omissions
}

/// Whether the viewer is expected to replace the page with a form that it generates from XML.
fn is_xfa_placeholder(page: &Page<'_>) -> bool {
    let catalog = page.xref().get::<Dict<'_>>(page.xref().root_id());
    catalog.and_then(|catalog| catalog.get("NeedsRendering")) == Some(true)
}

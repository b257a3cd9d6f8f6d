//! Recognizes the text in an image with an [`omma_ocr`] model.
//!
//! A *flow* is the unit of fair queuing in the encoder: either the queries ("urgent") or the writes of one tenant.

use omma_cluster::schema::built_in::FILE_ATTRIBUTES;
use omma_cluster::schema::values::RecognizedText;
use omma_cluster::schema::{FieldView, values};
use omma_common::attribute_keys::string_values;
use omma_common::error::{ApiError, Reason};
use omma_common::file_attributes::{Attributes, HAS_RASTER_CONTENT, PAGE_TEXT, WARNINGS};
use omma_proto::v1::FieldKind;
use omma_server::threads::{blocking, blocking_with_permit};

use super::deriver::{Deriver, ImageContext, Input, Source, ValueFuture};

/// Registers this module as a source of field values, which the server computes for each image.
pub(super) const SOURCE: Source =
    Source::new("ocr", &Ocr).user_addable(FieldKind::Text, "the text in the image; requires an OCR model");

/// A document page with less embedded text than this may show its actual text as vector outlines.
const MIN_EMBEDDED_TEXT_BYTES: usize = 100;

/// Whether an image is a document page whose embedded text makes OCR unnecessary.
fn has_complete_text_layer(file_attributes: &Attributes) -> bool {
    let texts = file_attributes.get(PAGE_TEXT).map(string_values).unwrap_or_default();
    let has_outlines = file_attributes
        .get("traits")
        .is_some_and(|traits| string_values(traits).iter().any(|name| name == "outlines"));
    texts.iter().any(|text| text.len() >= MIN_EMBEDDED_TEXT_BYTES)
        && !has_outlines
        && !file_attributes.contains_key(HAS_RASTER_CONTENT)
        && !file_attributes.contains_key(WARNINGS)
}

struct Ocr;

impl Deriver for Ocr {
    fn input(&self) -> Input {
        Input::Original
    }

    fn derive<'a>(&'a self, field: FieldView<'a>, image: &'a ImageContext) -> ValueFuture<'a> {
        Box::pin(async move {
            if has_complete_text_layer(&values::decode_attributes(&image.values, FILE_ATTRIBUTES).attributes) {
                return Ok(RecognizedText::default().encode());
            }

            let not_loaded_error = || {
                let problem = format!(
                    "the node {} has not loaded the model {}",
                    image.node.config.advertise, field.model
                );
                ApiError::new(Reason::ModelNotReady, format!("{problem}: `omma status` says why"))
            };
            let engine = image
                .node
                .models
                .ocr_engine(&field.model)
                .ok_or_else(not_loaded_error)?;
            let deadline = image.deadline;

            // The permit limits how many images are in OCR at once, so acquire it before decoding any pixels. It moves
            // into the blocking tasks, because they keep running even if the request is canceled.
            let mut permit = engine.acquire_permit(image.flow.tenant, deadline).await?;

            // The prefilter skips the expensive OCR of the full image if no text is detected in the thumbnail.
            if field.has_ocr_prefilter() && !image.thumbnail().is_empty() {
                let engine = engine.clone();
                let thumbnail = image.decode_thumbnail().await?;
                let has_text;
                (has_text, permit) = blocking(move || (engine.has_text(&thumbnail), permit)).await;
                if !has_text? {
                    return Ok(RecognizedText::default().encode());
                }
            }

            let pixels = image
                .node
                .inference
                .encoder
                .decode_high_resolution(image.content.clone(), image.flow, deadline)
                .await?;
            blocking_with_permit(permit, move || engine.read_text(&pixels, deadline))
                .await
                .map(RecognizedText::encode)
        })
    }
}

#[cfg(test)]
mod tests {
    use omma_proto::attributes::{boolean, string, strings};

    use super::*;

    #[test]
    fn scans_and_outlines_need_ocr_despite_a_long_footer() {
        assert!(!has_complete_text_layer(&Attributes::new()));

        let mut page = Attributes::from([(PAGE_TEXT.to_owned(), string("Certified copy. ".repeat(20)))]);
        assert!(has_complete_text_layer(&page));

        let mut poster = page.clone();
        poster.insert("traits".to_owned(), strings(["document", "outlines"]));
        assert!(!has_complete_text_layer(&poster));

        page.insert(HAS_RASTER_CONTENT.to_owned(), boolean(true));
        assert!(!has_complete_text_layer(&page));
    }
}

//! The text in a picture, which a model of [`omma_ocr`] reads.

use omma_common::error::{ApiError, Reason};
use omma_common::file_attributes::TEXT;
use omma_common::schema::built_in::FILE;
use omma_common::schema::{FieldView, values};
use omma_common::words;
use omma_proto::v1::FieldKind;

use super::deriver::{Deriver, Draft, Input, Source, ValueFuture};
use crate::runtime::blocking;

pub(super) const SOURCE: Source =
    Source::new("ocr", &Ocr).addable(FieldKind::Text, "the text in the picture; it needs a model");

/// A document with so many bytes of its own text is not read. Less may be just the mark of a scanner.
const OWN_TEXT_BYTES: usize = 100;

struct Ocr;

impl Deriver for Ocr {
    fn input(&self) -> Input {
        Input::Original
    }

    fn derive<'a>(&'a self, field: FieldView<'a>, image: &'a Draft) -> ValueFuture<'a> {
        Box::pin(async move {
            let own_text = values::attributes_value(&image.values, FILE)
                .attributes
                .remove(TEXT)
                .unwrap_or_default();
            if words::strings(&own_text)
                .iter()
                .any(|text| text.len() >= OWN_TEXT_BYTES)
            {
                return Ok(values::of_lines([]));
            }
            let not_loaded = || {
                let problem = format!(
                    "the node {} has not loaded the model {}",
                    image.node.config.advertise, field.model
                );
                ApiError::new(Reason::ModelNotReady, format!("{problem}: `omma status` says why"))
            };
            let reader = image.node.models.reader(&field.model).ok_or_else(not_loaded)?;
            let deadline = image.deadline;
            // Before any pixels are in memory. The blocking work keeps it, even if the caller goes away.
            let mut turn = reader.acquire_permit(image.flow.client, deadline).await?;
            if field.gated && !image.thumbnail().is_empty() {
                let reader = reader.clone();
                let thumbnail = image.pixels().await?;
                let seen;
                (seen, turn) = blocking(move || (reader.has_text(&thumbnail), turn)).await;
                if !seen? {
                    return Ok(values::of_lines([]));
                }
            }
            let pixels = image
                .node
                .encoder
                .large_pixels(image.picture.clone(), image.flow, deadline)
                .await?;
            blocking(move || (reader.read_text(&pixels, deadline), turn).0)
                .await
                .map(values::of_lines)
        })
    }
}

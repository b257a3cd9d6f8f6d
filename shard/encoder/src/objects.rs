//! Turns a detector's predictions into the objects that have certain labels. See `transformer::detector`.

mod predictions;

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_proto::v1::ObjectSettings;
pub use predictions::ObjectSelector;

use crate::LoadedModel;

impl LoadedModel {
    /// Whether the model is an object detector. Instead of an embedding of the whole image, a detector returns
    /// predictions, which [`ObjectSelector::select`] interprets.
    pub fn is_detector(&self) -> bool {
        self.inner.model.object_dimension().is_some()
    }

    /// Embeds the labels of `settings` with this detector. The embeddings are cached, so call this for every image.
    ///
    /// # Errors
    /// Fails like [`Self::embed_text`].
    pub async fn object_selector(
        &self,
        settings: ObjectSettings,
        tenant: u64,
        deadline: Deadline,
    ) -> Result<ObjectSelector, ApiError> {
        let mut label_embeddings = Vec::new();
        for label in &settings.labels {
            let text = self.embed_text(&prompt(label), tenant, deadline).await?;
            label_embeddings.push(text.embedding.unwrap_or_default());
        }
        Ok(ObjectSelector {
            settings,
            label_embeddings,
            dimension: self.info().dimension as usize,
        })
    }
}

/// Puts a label into one of the prompt templates that the model was trained with.
fn prompt(label: &str) -> String {
    format!("a photo of a {label}")
}

#[cfg(test)]
mod tests;

//! Open-vocabulary object detection with OWL-ViT (Minderer et al. 2022).
//!
//! For each patch of an image, the model predicts a box, and an embedding of the object in it. These *predictions* do
//! not depend on the labels. They pass through the pipeline in place of an embedding, so a detector is queued, batched
//! and offloaded like any other model. The node that decoded the image then compares them with the labels.
//!
//! `graph` computes the predictions, and `predictions` turns them into objects.

pub(super) mod graph;
mod predictions;

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_proto::v1::ObjectSettings;
pub use predictions::ObjectSelector;

use super::{Architecture, Transformer};
use crate::LoadedModel;

/// Without this prefix, the tensors of the two encoders have the same names as in CLIP.
pub(super) const BACKBONE_PREFIX: &str = "owlvit.";

impl Transformer {
    /// Returns the dimension of a detector's object and label embeddings, or `None` if the model is not a detector.
    pub(crate) fn object_dimension(&self) -> Option<usize> {
        if self.architecture() != Architecture::OwlVit {
            return None;
        }
        let [dimension, _] = self.tensors.shape("class_head.dense0.weight").ok()?;
        Some(dimension)
    }
}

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

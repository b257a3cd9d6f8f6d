//! Open-vocabulary object detection with OWL-ViT (Minderer et al. 2022).
//!
//! For each patch of an image, the model predicts a box, and an embedding of the object in it. These *predictions* do
//! not depend on the labels. They pass through the pipeline in place of an embedding, so a detector is queued, batched
//! and offloaded like any other model. The node that decoded the image then compares them with the labels.
//!
//! `graph` computes the predictions, and the module `objects` turns them into objects.

pub(super) mod graph;

use super::{Architecture, Transformer};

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

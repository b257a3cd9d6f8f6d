//! Turns a detector's predictions into objects: gives each box its best label, and drops weak and redundant boxes.

use omma_common::boxes;
use omma_common::limits::MAX_OBJECTS;
use omma_proto::v1::{BoundingBox, DetectedObject, ObjectSettings};

/// The number of values in a prediction that precede the embedding.
const HEADER_LEN: usize = 6;
/// Two boxes with the same label show the same object if their intersection over union (IoU) is higher than this.
const MAX_IOU: f32 = 0.5;
/// Prevents a division by zero when an embedding is normalized.
const NORM_EPSILON: f32 = 1e-6;

/// Finds the objects with certain labels in a detector's predictions. See [`crate::LoadedModel::object_selector`].
pub struct ObjectSelector {
    pub(super) settings: ObjectSettings,
    /// One unit vector for each label.
    pub(super) label_embeddings: Vec<Vec<f32>>,
    pub(super) dimension: usize,
}

impl ObjectSelector {
    /// Returns up to [`MAX_OBJECTS`] objects, in descending order of score. Their boxes pass [`boxes::check`].
    ///
    /// `predictions` is the detector's output for one image. With many labels, this blocks for tens of milliseconds.
    pub fn select(&self, predictions: &[f32]) -> Vec<DetectedObject> {
        let candidates = predictions
            .chunks_exact(HEADER_LEN + self.dimension)
            .filter_map(|prediction| self.classify(prediction))
            .filter(|object| object.score >= self.settings.min_score());
        suppress_non_maxima(candidates.collect())
    }

    /// Returns the object that one patch predicts, unless its box is empty.
    fn classify(&self, prediction: &[f32]) -> Option<DetectedObject> {
        let (&[x, y, width, height, shift, scale], embedding) = prediction.split_first_chunk::<HEADER_LEN>()?;
        let products = self.label_embeddings.iter().map(|label| dot(label, embedding));
        let (product, label) = products.zip(&self.settings.labels).max_by(|a, b| a.0.total_cmp(&b.0))?;

        let cosine = product / (dot(embedding, embedding).sqrt() + NORM_EPSILON);
        let logit = (cosine + shift) * (elu(scale) + 1.0);

        let (left, width) = clip_span(x, width);
        let (top, height) = clip_span(y, height);
        let bounds = boxes::check(boxes::from_array([left, top, width, height])).ok()?;
        Some(DetectedObject {
            label: label.clone(),
            score: sigmoid(logit),
            r#box: Some(bounds),
        })
    }
}

fn dot(a: &[f32], b: &[f32]) -> f32 {
    a.iter().zip(b).map(|(a, b)| a * b).sum()
}

/// The exponential linear unit (Clevert et al. 2015).
fn elu(x: f32) -> f32 {
    if x > 0.0 { x } else { x.exp_m1() }
}

fn sigmoid(x: f32) -> f32 {
    (1.0 + (-x).exp()).recip()
}

/// Returns the start and the length of the part of a span that lies between 0 and 1.
fn clip_span(center: f32, length: f32) -> (f32, f32) {
    let start = (center - length / 2.0).max(0.0);
    let end = (center + length / 2.0).min(1.0);
    (start, end - start)
}

/// Greedy non-maximum suppression. Labels do not suppress each other, so a coat cannot hide the person who wears it.
fn suppress_non_maxima(mut candidates: Vec<DetectedObject>) -> Vec<DetectedObject> {
    candidates.sort_by(|a, b| b.score.total_cmp(&a.score));

    let mut objects: Vec<DetectedObject> = Vec::new();
    for candidate in candidates {
        if objects.len() < MAX_OBJECTS && !objects.iter().any(|object| is_same_object(object, &candidate)) {
            objects.push(candidate);
        }
    }
    objects
}

fn is_same_object(a: &DetectedObject, b: &DetectedObject) -> bool {
    a.label == b.label && iou(a.r#box.unwrap_or_default(), b.r#box.unwrap_or_default()) > MAX_IOU
}

/// Returns the area of the intersection of two boxes, divided by the area of their union.
pub(super) fn iou(a: BoundingBox, b: BoundingBox) -> f32 {
    let width = (a.left + a.width).min(b.left + b.width) - a.left.max(b.left);
    let height = (a.top + a.height).min(b.top + b.height) - a.top.max(b.top);
    let intersection = width.max(0.0) * height.max(0.0);
    intersection / (a.width * a.height + b.width * b.height - intersection)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn selector(min_score: f32) -> ObjectSelector {
        ObjectSelector {
            settings: ObjectSettings {
                labels: vec!["person".to_owned(), "coat".to_owned()],
                min_score: Some(min_score),
            },
            label_embeddings: vec![vec![1.0, 0.0], vec![0.0, 1.0]],
            dimension: 2,
        }
    }

    #[test]
    fn only_weak_boxes_and_overlapping_boxes_of_one_label_are_dropped() {
        let person = |x, shift| [x, 0.5, 0.25, 0.5, shift, 0.0, 3.0, 0.0];
        let coat = [0.25, 0.5, 0.25, 0.5, 0.0, 0.0, 0.0, 3.0];
        let predictions = [
            person(0.26, 1.0),
            coat,
            person(0.25, 2.0),
            person(0.75, 0.5),
            person(0.5, -2.0),
        ];

        let objects = selector(0.5).select(predictions.as_flattened());
        let found: Vec<_> = objects
            .iter()
            .map(|object| (object.label.as_str(), object.r#box.unwrap().left))
            .collect();
        assert_eq!(found, [("person", 0.125), ("person", 0.625), ("coat", 0.125)]);
    }

    #[test]
    fn a_crowd_is_cut_off_at_the_limit() {
        let person = |index: u8| [f32::from(index) / 200.0, 0.5, 0.004, 0.5, 0.0, 0.0, 1.0, 0.0];
        let predictions: Vec<f32> = (1..200).flat_map(person).collect();
        assert_eq!(selector(0.0).select(&predictions).len(), MAX_OBJECTS);
    }

    proptest! {
        #[test]
        fn any_predictions_give_valid_objects(
            predictions in prop::collection::vec(prop_oneof![9 => -0.2f32..1.2, 1 => any::<f32>()], 0..400),
        ) {
            let objects = selector(0.0).select(&predictions);
            prop_assert!(objects.is_sorted_by(|a, b| a.score >= b.score));
            for object in objects {
                prop_assert!((0.0..=1.0).contains(&object.score));
                prop_assert!(boxes::check(object.r#box.unwrap()).is_ok());
            }
        }
    }
}

//! Selects which of the objects in a query image to search for.
//!
//! A detector's score says how well a box fits its label, not whether it is a subject of the photo. Each carton on a
//! shelf in the background can outscore the pile of apples in front of it, so the size of a box counts as well.

use omma_proto::v1::DetectedObject;

/// An object is clutter if it has less than this fraction of the highest prominence in its image.
const MIN_RELATIVE_PROMINENCE: f32 = 0.1;
/// An object with at least this score is never clutter, however small it is.
const CONFIDENT_SCORE: f32 = 0.1;

/// Drops clutter, and returns up to `limit` of the most prominent objects, in descending order of score.
pub(super) fn select(mut objects: Vec<DetectedObject>, limit: usize) -> Vec<DetectedObject> {
    let highest_prominence = objects.iter().map(prominence).fold(0.0, f32::max);
    let min_prominence = MIN_RELATIVE_PROMINENCE * highest_prominence;
    objects.retain(|object| object.score >= CONFIDENT_SCORE || prominence(object) >= min_prominence);

    objects.sort_by(|a, b| prominence(b).total_cmp(&prominence(a)));
    objects.truncate(limit);

    objects.sort_by(|a, b| b.score.total_cmp(&a.score));
    objects
}

/// Returns an object's score times the square root of its share of the image: 0 to 1.
fn prominence(object: &DetectedObject) -> f32 {
    let bounds = object.r#box.unwrap_or_default();
    object.score * (bounds.width * bounds.height).sqrt()
}

#[cfg(test)]
mod tests {
    use omma_common::boxes;

    use super::*;

    fn square(label: &str, score: f32, side: f32) -> DetectedObject {
        DetectedObject {
            label: label.to_owned(),
            score,
            r#box: Some(boxes::from_array([0.0, 0.0, side, side])),
        }
    }

    fn selected_labels(objects: &[DetectedObject], limit: usize) -> Vec<String> {
        let selected = select(objects.to_vec(), limit);
        selected.into_iter().map(|object| object.label).collect()
    }

    #[test]
    fn small_objects_do_not_crowd_out_a_large_one() {
        let objects = [
            square("carton", 0.15, 0.1),
            square("bottle", 0.12, 0.1),
            square("apples", 0.04, 0.5),
            square("shelf", 0.01, 1.0),
        ];
        assert_eq!(selected_labels(&objects, 1), ["apples"]);
        assert_eq!(selected_labels(&objects, 2), ["carton", "apples"]);
    }

    #[test]
    fn a_weak_object_is_only_dropped_beside_a_prominent_one() {
        let objects = [
            square("coat", 0.6, 0.8),
            square("watch", 0.2, 0.03),
            square("hat", 0.03, 0.3),
        ];
        assert_eq!(selected_labels(&objects, 8), ["coat", "watch"]);
        assert_eq!(selected_labels(&objects[1..], 8), ["watch", "hat"]);
    }
}

//! Compares a tiny detector with the `transformers` library. `models/fixtures/publishers/make.py` generates the model
//! and the expected objects.

use omma_common::boxes;
use omma_common::models::DETECTOR_PREFIX;
use omma_proto::v1::ObjectSettings;
use serde::Deserialize;

use super::predictions::iou;
use crate::Precision::{Float, Float16, Int8};
use crate::tests::deadline;
use crate::transformer::tests::{fixtures, modified_copy, start};

/// The output of `transformers` for one label, with one entry for each patch.
#[derive(Deserialize)]
struct Expected {
    label: String,
    scores: Vec<f32>,
    boxes: Vec<[f32; 4]>,
}

#[tokio::test]
async fn every_box_and_score_agrees_with_transformers() {
    let read = |name| std::fs::read(fixtures().join(name)).unwrap();
    let expected: Vec<Expected> = serde_json::from_slice(&read("expected_objects.json")).unwrap();

    for (precision, min_iou, tolerance) in [(Float, 0.999, 0.0001), (Float16, 0.95, 0.01), (Int8, 0.8, 0.08)] {
        let encoder = start(&fixtures().join("owlvit"), precision).unwrap();
        let model = encoder.default_model();
        assert!(model.is_detector() && model.info().space_id.starts_with(DETECTOR_PREFIX));
        let predictions = encoder.embed(bytes::Bytes::from(read("picture.png"))).await.unwrap();

        for reference in &expected {
            let settings = ObjectSettings {
                labels: vec![reference.label.clone()],
                min_score: None,
            };
            let selector = model.object_selector(settings, 0, deadline()).await.unwrap();
            let row_len = predictions.len() / reference.scores.len();
            for (patch, row) in predictions.chunks(row_len).enumerate() {
                let object = selector.select(row).remove(0);
                let overlap = iou(object.r#box.unwrap(), boxes::from_array(reference.boxes[patch]));
                let error = (object.score - reference.scores[patch]).abs();
                assert!(
                    overlap > min_iou && error < tolerance,
                    "{precision:?}, patch {patch}, {object:?}: IoU {overlap}, score error {error}"
                );
            }
        }
    }
}

#[test]
fn a_detector_that_cannot_embed_labels_is_rejected() {
    let folder = modified_copy("owlvit", "vocab.json", Vec::clear);
    let error = start(folder.path(), Int8).err().unwrap();
    assert!(error.message.contains("vocab.json"), "{error}");
}

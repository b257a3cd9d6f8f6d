use omma_common::file_attributes::from_json;
use serde_json::{Value, json};

use super::*;

/// A JPEG of 200 x 100 pixels with quality 80, after applying `changes`.
fn file(changes: Value) -> FileQuality {
    let mut attributes = json!({ "width": 200, "height": 100, "format": "JPEG", "quality": 80, "evidence.pixels": 1 });
    let attributes = attributes.as_object_mut().unwrap();
    attributes.extend(changes.as_object().unwrap().clone());
    FileQuality::new("a", &from_json(attributes))
}

#[test]
fn only_metadata_may_differ_between_files_with_the_same_pixels() {
    let original = file(json!({}));

    for (copy, is_same) in [
        (json!({ "camera": "X" }), true),
        (json!({ "evidence.pixels": 2 }), false),
        (json!({ "evidence.tint": 5 }), false),
        (json!({ "width": 100, "height": 200 }), false),
        (json!({ "width": 100, "height": 50 }), false),
        (json!({ "height": 101 }), false),
    ] {
        assert_eq!(original.has_same_pixels(&file(copy.clone())), is_same, "{copy}");
    }
}

#[test]
fn missing_measurements_prove_nothing() {
    for changes in [json!({ "evidence.pixels": null }), json!({ "width": null })] {
        let unmeasured = file(changes);
        assert!(!unmeasured.has_same_pixels(&unmeasured));
    }
}

#[test]
fn the_larger_file_is_suggested_unless_only_the_smaller_one_has_the_size_of_its_camera() {
    for (large_is_native, small_is_native) in [(1, 0), (1, 1), (0, 0), (0, 1)] {
        let large = file(json!({ "evidence.native": large_is_native }));
        let small = file(json!({ "width": 100, "height": 50, "evidence.native": small_is_native }));

        let expected = if small_is_native > large_is_native {
            (None, Some(KeepReason::NotUpscaled))
        } else {
            (Some(KeepReason::MorePixels), None)
        };
        assert_eq!((large.advantage_over(&small), small.advantage_over(&large)), expected);
    }
}

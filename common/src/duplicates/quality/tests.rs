use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::file_attributes::from_json;

/// A JPEG of 100 x 100 pixels with quality 80 and a flat spectrum, after applying `changes`.
fn file(changes: Value) -> FileQuality {
    let mut attributes = json!({
        "width": 100, "height": 100, "format": "JPEG", "quality": 80,
        "evidence.pixels": 1, "evidence.spectrum": "50".repeat(16),
    });
    let attributes = attributes.as_object_mut().unwrap();
    attributes.extend(changes.as_object().unwrap().clone());
    FileQuality::new("a", &from_json(attributes))
}

/// Any encoding of an image of 100 x 100 pixels, with this pixel hash.
fn encoding(pixel_hash: i64) -> impl Strategy<Value = FileQuality> {
    let quality = prop::option::of(1..=100);
    (quality, any::<u128>(), any::<[bool; 3]>()).prop_map(move |(quality, spectrum, [camera, native, damaged])| {
        file(json!({
            "quality": quality,
            "camera": camera.then_some("X"),
            "traits": damaged.then_some(["damage"]),
            "evidence.native": u8::from(native),
            "evidence.pixels": pixel_hash,
            "evidence.spectrum": format!("{spectrum:032x}"),
        }))
    })
}

proptest! {
    #[test]
    fn no_encoding_replaces_another_one_of_the_same_size(first in encoding(1), second in encoding(2)) {
        prop_assert!(!first.makes_redundant(&second));
    }

    #[test]
    fn no_file_replaces_a_larger_one(small in encoding(1), mut large in encoding(1), extra_pixels in 1..1_000_000_u64) {
        large.pixel_count += extra_pixels;
        prop_assert!(!small.makes_redundant(&large));
    }
}

#[test]
fn a_copy_is_replaced_only_if_it_has_the_same_pixels_or_is_clearly_downscaled() {
    let original = file(json!({}));
    let sharper = "60".repeat(16);

    for (copy, is_replaced) in [
        (json!({ "camera": "X" }), true),
        (json!({ "evidence.tint": 5 }), false),
        (json!({ "width": 50, "height": 50, "quality": 98 }), true),
        (json!({ "width": 90, "height": 90 }), false),
        (
            json!({ "width": 50, "height": 50, "evidence.spectrum": sharper }),
            false,
        ),
        (json!({ "width": 50, "height": 50, "evidence.spectrum": null }), false),
        (json!({ "width": 50, "height": 50, "evidence.native": 1 }), false),
        (json!({ "width": null }), false),
    ] {
        assert_eq!(original.makes_redundant(&file(copy.clone())), is_replaced, "{copy}");
    }
}

#[test]
fn without_spectra_only_the_size_recorded_by_the_camera_counts() {
    for (large_is_native, small_is_native, is_replaced) in [(1, 0, true), (1, 1, false), (0, 1, false), (0, 0, false)] {
        let large = file(json!({ "evidence.spectrum": null, "evidence.native": large_is_native }));
        let small = file(json!({ "width": 50, "height": 50, "evidence.native": small_is_native }));
        assert_eq!(large.makes_redundant(&small), is_replaced);
    }
}

#[test]
fn an_original_is_preferred_to_its_upscaled_copy() {
    let soft = "4a".repeat(5) + "4442" + &"30".repeat(9);
    let original = file(json!({}));
    let upscaled = file(json!({ "width": 200, "height": 200, "evidence.spectrum": soft }));

    assert_eq!(original.advantage_over(&upscaled), Some(KeepReason::NotUpscaled));
    assert_eq!(upscaled.advantage_over(&original), None);
}

#[test]
fn colors_differ_if_compression_does_not_explain_it() {
    let with_red = |level: i64| file(json!({ "evidence.tint": (64 * level) << 48 }));

    assert!(!with_red(100).has_different_colors(&with_red(101)));
    assert!(with_red(100).has_different_colors(&with_red(105)));
}

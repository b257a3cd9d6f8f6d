use omma_proto::v1::KeepReason::*;
use serde_json::{Value, json};

use super::*;

/// A JPEG of 100 x 100 pixels and quality 80 with a flat spectrum, but for `changes`.
fn file(changes: Value) -> Merits {
    let mut file = json!({ "width": 100, "height": 100, "format": "JPEG", "bytes": 900, "quality": 80, "evidence.pixels": 1,
        "evidence.parities": 0, "evidence.ruled_out": 75, "evidence.chroma": 1000, "evidence.spectrum": "50".repeat(16) });
    file.as_object_mut()
        .unwrap()
        .extend(changes.as_object().unwrap().clone());
    Merits::of("a", &crate::file_attributes::from_json(file.as_object().unwrap()))
}

#[test]
fn the_original_is_known_by_evidence_or_not_at_all() {
    let (soft, sharp) = ("4a".repeat(5) + "4442" + &"30".repeat(9), "56".repeat(16));
    for (copy, expected) in [
        (
            json!({ "width": 50, "height": 50, "evidence.spectrum": sharp, "quality": 95 }),
            Some(MorePixels),
        ),
        (
            json!({ "width": 200, "height": 200, "evidence.spectrum": soft }),
            Some(NotEnlarged),
        ),
        (json!({ "quality": 50 }), Some(LessCompressed)),
        (
            json!({ "quality": 98, "evidence.earlier_quality": 81 }),
            Some(NotSavedAgain),
        ),
        (
            json!({ "format": "PNG", "quality": 100, "evidence.earlier_quality": 80 }),
            Some(NotSavedAgain),
        ),
        (
            json!({ "evidence.parities": 3, "evidence.chroma": 980 }),
            Some(NotSavedAgain),
        ),
        (
            json!({ "format": "WebP", "quality": null, "bytes": 500 }),
            Some(NotSavedAgain),
        ),
        (json!({ "traits": ["damage"], "quality": 99 }), Some(NotDamaged)),
        (json!({ "format": "WebP", "quality": null, "bytes": 5000 }), None),
        (json!({ "evidence.parities": -1, "evidence.chroma": 980 }), None),
        (json!({ "quality": 90, "evidence.ruled_out": 60 }), None),
        (
            json!({ "quality": 98, "evidence.ruled_out": 90, "evidence.spectrum": soft }),
            None,
        ),
        (json!({ "width": 200, "height": 200, "evidence.spectrum": null }), None),
    ] {
        let (original, other) = (file(json!({})), file(copy.clone()));
        assert_eq!(
            (original.reason_over(&other), other.reason_over(&original)),
            (expected, None),
            "{copy}"
        );
    }
}

#[test]
fn a_cameras_data_count_unless_the_other_has_more() {
    let camera = file(json!({ "camera": "X" }));
    assert_eq!(
        camera.reason_over(&file(json!({ "width": 107, "height": 107, "evidence.spectrum": null }))),
        Some(HasDate)
    );
    let larger = file(json!({ "width": 400, "height": 400 }));
    assert_eq!(
        (camera.reason_over(&larger), larger.reason_over(&camera)),
        (None, Some(MorePixels))
    );
}

#[test]
fn a_higher_quality_without_traces_does_not_beat_a_cameras_own_file() {
    let copy = file(json!({ "camera": "X", "quality": 98, "evidence.ruled_out": 97 }));
    for sign in ["evidence.own_steps", "evidence.upright"] {
        let original = file(json!({ "camera": "X", sign: 1 }));
        assert!(copy.reason_over(&original).is_none() && original > copy, "{sign}");
    }
    let tinted = |red: i64| file(json!({ "evidence.tint": (64 * red) << 48 }));
    assert_eq!(
        [101, 105].map(|red| tinted(100).has_other_tint_than(&tinted(red))),
        [false, true]
    );
}

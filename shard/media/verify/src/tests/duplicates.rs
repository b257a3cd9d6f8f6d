//! Edited copies are recognized, and their differences are reported.

use omma_media::compare::Difference::{self, Brightness, Grayscale, Mirrored, Overlay, Rotated, Sharpness};
use omma_media::compare::Kind;

use super::canvas::{BLACK, Canvas, WHITE};
use super::{verified_kind, verify};
use crate::affine::Affine;

/// Asserts that `copy` is the same image as `original` with exactly the given differences. Also asserts that the
/// original is never marked as edited, and that the copy is if a difference reveals the direction of the edit.
#[track_caller]
fn assert_same_image(original: &Canvas, copy: &Canvas, differences: &[Difference]) {
    let result = verify(original, copy).unwrap();
    assert_eq!(result.kind, Kind::SameImage);
    assert_eq!(result.differences, differences);

    let [original_is_edited, copy_is_edited] = result.is_edited;
    assert!(!original_is_edited);
    if differences
        .iter()
        .any(|difference| [Grayscale, Overlay, Sharpness].contains(difference))
    {
        assert!(copy_is_edited);
    }
}

#[test]
fn resized_and_filtered_copies_are_the_same_image() {
    let scene = Canvas::scene(1);
    assert_same_image(&scene, &scene, &[]);
    assert_same_image(&scene, &scene.resized(120, 90), &[]);
    assert_same_image(&scene, &scene.resized(180, 180), &[]);
    assert_same_image(&scene, &scene.blurred(2.0), &[Sharpness]);
    assert_same_image(&scene, &scene.with_gain(1.5), &[Brightness]);

    let grayscale = scene.map_colors(|[r, g, b]| [0.3 * r + 0.59 * g + 0.11 * b; 3]);
    assert_same_image(&scene, &grayscale, &[Grayscale]);
}

#[test]
fn clipped_highlights_mark_an_image_as_edited_only_if_the_other_has_detail_there() {
    let scene = Canvas::scene(1);
    let overexposed = scene.with_gain(1.8);
    assert_eq!(verify(&scene, &overexposed).unwrap().is_edited, [false, true]);

    let darkened = overexposed.with_gain(0.7);
    assert_eq!(verify(&overexposed, &darkened).unwrap().is_edited, [false; 2]);
}

#[test]
fn rotated_and_mirrored_copies_are_the_same_image() {
    let scene = Canvas::scene(2);
    let warp = |width, height, transform| scene.pasted_on(&Canvas::solid(width, height, BLACK), transform);

    let mirrored = warp(240, 180, Affine([-1.0, 0.0, 0.0, 1.0, 240.0, 0.0]));
    assert_same_image(&scene, &mirrored, &[Mirrored]);

    let rotated_90_degrees = warp(180, 240, Affine([0.0, 1.0, -1.0, 0.0, 180.0, 0.0]));
    assert_same_image(&scene, &rotated_90_degrees, &[Rotated]);

    let rotation = Affine::translation([-120.0, -90.0]).then(Affine([0.96, 0.28, -0.28, 0.96, 0.0, 0.0]));
    let on_larger_canvas = warp(282, 240, rotation.then(Affine::translation([141.0, 120.0])));
    assert_same_image(&scene, &on_larger_canvas, &[Rotated]);

    let on_same_canvas = warp(240, 180, rotation.then(Affine::translation([120.0, 90.0])));
    assert_same_image(&scene, &on_same_canvas, &[Rotated]);
}

#[test]
fn captions_and_borders_are_overlays() {
    let scene = Canvas::scene(3);

    let with_caption = scene.clone().with_text(1, [30, 150], 12, 3, WHITE);
    assert_same_image(&scene, &with_caption, &[Overlay]);

    let with_banner = scene
        .clone()
        .with_rectangle([0, 80, 240, 20], WHITE)
        .with_text(1, [9, 85], 9, 2, BLACK);
    assert_same_image(&scene, &with_banner, &[Overlay]);

    let with_border = scene.pasted_on(&Canvas::solid(270, 210, WHITE), Affine::translation([15.0, 15.0]));
    assert_same_image(&scene, &with_border, &[Overlay]);

    let caption_bar = Canvas::solid(240, 220, WHITE).with_text(1, [20, 12], 12, 3, BLACK);
    let with_caption_bar = scene.pasted_on(&caption_bar, Affine::translation([0.0, 40.0]));
    assert_same_image(&scene, &with_caption_bar, &[Overlay]);
}

#[test]
fn crop_is_a_part_and_the_transform_gives_its_position() {
    let scene = Canvas::scene(4);
    let crop = scene.cropped([120.0, 18.0], 108, 81).resized(216, 162);

    let result = verify(&crop, &scene).unwrap();

    assert_eq!(result.kind, Kind::FirstIsPart);
    for (actual, expected) in result.transform.iter().zip([0.45, 0.0, 0.0, 0.45, 0.5, 0.1]) {
        assert!((actual - expected).abs() < 0.002, "{:?}", result.transform);
    }
}

#[test]
fn mirrored_image_pasted_into_another_is_a_part() {
    let scene = Canvas::scene(5);
    let placement = Affine([-0.6, 0.0, 0.0, 0.6, 200.0, 30.0]);
    let collage = scene.blurred(0.6).pasted_on(&Canvas::scene(6), placement);

    let result = verify(&collage, &scene).unwrap();

    assert_eq!(result.kind, Kind::SecondIsPart);
    assert_eq!(result.differences, [Mirrored]);
    assert_eq!(verified_kind(&Canvas::scene(7), &scene), None);
}

#[test]
fn least_altered_copy_has_the_highest_similarity() {
    let scene = Canvas::scene(8);
    let similarity = |copy: &Canvas| verify(&scene, copy).unwrap().similarity;

    let identical = similarity(&scene);
    let slightly_blurred = similarity(&scene.blurred(1.0));
    let heavily_blurred = similarity(&scene.blurred(2.5));

    assert!(identical > 0.999, "{identical}");
    assert!(identical > slightly_blurred, "{identical} {slightly_blurred}");
    assert!(
        slightly_blurred > heavily_blurred,
        "{slightly_blurred} {heavily_blurred}"
    );
    assert!(heavily_blurred > 0.0, "{heavily_blurred}");
}

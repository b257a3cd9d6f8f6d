//! Altered copies are recognised, and their differences named.

use super::canvas::{BLACK, Canvas, WHITE};
use super::{kind, likeness};
use crate::Difference::{self, Brightness, Grey, Mirrored, Overlay, Sharpness, Turned};
use crate::Kind;
use crate::affine::Affine;

#[track_caller]
fn assert_same(original: &Canvas, copy: &Canvas, differences: &[Difference]) {
    let found = likeness(original, copy).unwrap();
    assert_eq!((found.kind, &found.differences[..]), (Kind::SamePicture, differences));
    let shows_it = [Grey, Overlay, Sharpness].iter().any(|sign| differences.contains(sign));
    assert!(
        !found.is_edited[0] && (found.is_edited[1] || !shows_it),
        "{:?}",
        found.is_edited
    );
}

#[test]
fn filters_leave_the_same_picture() {
    let scene = Canvas::scene(1);
    assert_same(&scene, &scene, &[]);
    assert_same(&scene, &scene.resized(120, 90), &[]);
    assert_same(&scene, &scene.resized(180, 180), &[]);
    assert_same(&scene, &scene.blurred(2.0), &[Sharpness]);
    assert_same(
        &scene,
        &scene.recoloured(|colour| colour.map(|value| value * 1.5)),
        &[Brightness],
    );
    assert_same(
        &scene,
        &scene.recoloured(|[r, g, b]| [0.3 * r + 0.59 * g + 0.11 * b; 3]),
        &[Grey],
    );
}

#[test]
fn a_brighter_copy_is_the_edited_one_and_a_darker_one_is_not_taken_for_the_original() {
    let scene = Canvas::scene(1);
    let bright = scene.recoloured(|colour| colour.map(|value| (value * 1.8).min(255.0)));
    assert_eq!(likeness(&scene, &bright).unwrap().is_edited, [false, true]);
    assert_eq!(
        likeness(&bright, &bright.recoloured(|colour| colour.map(|value| value * 0.7)))
            .unwrap()
            .is_edited,
        [false; 2]
    );
}

#[test]
fn turned_and_mirrored_pictures_are_the_same() {
    let scene = Canvas::scene(2);
    let black = |width, height| Canvas::plain(width, height, BLACK);
    assert_same(
        &scene,
        &scene.on(&black(240, 180), Affine([-1.0, 0.0, 0.0, 1.0, 240.0, 0.0])),
        &[Mirrored],
    );
    assert_same(
        &scene,
        &scene.on(&black(180, 240), Affine([0.0, 1.0, -1.0, 0.0, 180.0, 0.0])),
        &[Turned],
    );
    let turn = Affine::shift([-120.0, -90.0]).then(Affine([0.96, 0.28, -0.28, 0.96, 0.0, 0.0]));
    assert_same(
        &scene,
        &scene.on(&black(282, 240), turn.then(Affine::shift([141.0, 120.0]))),
        &[Turned],
    );
    assert_same(
        &scene,
        &scene.on(&black(240, 180), turn.then(Affine::shift([120.0, 90.0]))),
        &[Turned],
    );
}

#[test]
fn captions_and_borders_are_overlays() {
    let scene = Canvas::scene(3);
    assert_same(&scene, &scene.clone().words(1, [30, 150], 12, 3, WHITE), &[Overlay]);
    assert_same(
        &scene,
        &scene
            .clone()
            .rectangle([0, 80, 240, 20], WHITE)
            .words(1, [9, 85], 9, 2, BLACK),
        &[Overlay],
    );
    assert_same(
        &scene,
        &scene.on(&Canvas::plain(270, 210, WHITE), Affine::shift([15.0, 15.0])),
        &[Overlay],
    );
    let bar = Canvas::plain(240, 220, WHITE).words(1, [20, 12], 12, 3, BLACK);
    assert_same(&scene, &scene.on(&bar, Affine::shift([0.0, 40.0])), &[Overlay]);
}

#[test]
fn a_crop_is_a_part_and_its_place_is_told() {
    let scene = Canvas::scene(4);
    let crop = scene.cut([120.0, 18.0], 108, 81).resized(216, 162);
    let found = likeness(&crop, &scene).unwrap();
    assert_eq!(found.kind, Kind::FirstIsPart);
    let is_near = found
        .transform
        .iter()
        .zip([0.45, 0.0, 0.0, 0.45, 0.5, 0.1])
        .all(|(a, b)| (a - b).abs() < 0.002);
    assert!(is_near, "{:?}", found.transform);
}

#[test]
fn a_mirrored_picture_pasted_into_another_is_a_part() {
    let scene = Canvas::scene(5);
    let collage = scene
        .blurred(0.6)
        .on(&Canvas::scene(6), Affine([-0.6, 0.0, 0.0, 0.6, 200.0, 30.0]));
    let found = likeness(&collage, &scene).unwrap();
    assert_eq!((found.kind, found.differences), (Kind::SecondIsPart, vec![Mirrored]));
    assert_eq!(kind(&Canvas::scene(7), &scene), None);
}

#[test]
fn the_least_altered_copy_agrees_most() {
    let scene = Canvas::scene(8);
    let copies = [scene.clone(), scene.blurred(1.0), scene.blurred(2.5)];
    let [same, soft, softer] = copies.map(|copy| likeness(&scene, &copy).unwrap().agreement);
    assert!(
        same > 0.999 && same > soft && soft > softer && softer > 0.0,
        "{same} {soft} {softer}"
    );
}

//! Tests of finding an image inside another one.

use super::canvas::{BLACK, Canvas, WHITE};
use crate::affine::Affine;
use crate::locate;

fn find(part: &Canvas, whole: &Canvas) -> Option<[f32; 4]> {
    locate(&part.to_thumbnail(), &whole.to_thumbnail())
}

/// Asserts that `part` is found within 2 pixels of `expected`, which is `[left, top, width, height]` in pixels.
#[track_caller]
fn assert_found_at(part: &Canvas, whole: &Canvas, expected: [usize; 4]) {
    let [left, top, width, height] = find(part, whole).unwrap();
    let [whole_width, whole_height] = whole.to_thumbnail().size();
    let actual = [
        left * whole_width,
        top * whole_height,
        width * whole_width,
        height * whole_height,
    ];
    let is_close = (0..4).all(|i| (actual[i] - expected[i] as f32).abs() < 2.0);
    assert!(is_close, "found at {actual:?}, expected {expected:?}");
}

#[test]
fn enlarged_and_brightened_crop_is_found_only_in_its_source() {
    let source = Canvas::scene(1);
    let unrelated = Canvas::scene(2);
    for bounds in [[101, 63, 28, 25], [0, 70, 40, 110], [0, 0, 240, 180]] {
        let [left, top, width, height] = bounds;
        let part = source
            .cropped([left as f32, top as f32], width, height)
            .resized(width * 3 / 2, height * 3 / 2)
            .with_gain(1.15);

        assert_found_at(&part, &source, bounds);
        assert_eq!(find(&part, &unrelated), None);
    }
}

#[test]
fn image_is_found_in_a_panorama() {
    let part = Canvas::scene(1);
    let panorama = Canvas::scene(2).resized(1024, 256);
    let whole = part
        .resized(80, 60)
        .pasted_on(&panorama, Affine::translation([900.0, 150.0]));
    assert_found_at(&part, &whole, [900, 150, 80, 60]);
}

#[test]
fn crop_without_detail_is_not_found() {
    let ramp = Canvas::from_fn(240, 180, |[x, y]| [40.0 + (x + y) / 2.0; 3]);
    let edge = Canvas::from_fn(240, 180, |[x, y]| if 2.0 * y > x + 60.0 { BLACK } else { WHITE }).blurred(1.0);
    for whole in [ramp, edge, Canvas::solid(240, 180, WHITE)] {
        assert_eq!(find(&whole.cropped([80.0, 60.0], 80, 60), &whole), None);
    }
}

#[test]
fn product_with_a_different_label_or_color_is_not_found() {
    let product = |label_seed, lid_color| {
        let label = Canvas::scene(label_seed).resized(80, 90);
        let lid = Canvas::solid(160, 160, WHITE).with_rectangle([40, 20, 80, 30], lid_color);
        label.pasted_on(&lid, Affine::translation([40.0, 50.0]))
    };
    let red = [200.0, 60.0, 60.0];
    let green = [40.0, 140.0, 60.0];
    let whole = product(1, red)
        .resized(80, 80)
        .pasted_on(&Canvas::solid(240, 180, WHITE), Affine::translation([30.0, 50.0]));

    assert_found_at(&product(1, red), &whole, [30, 50, 80, 80]);
    assert_eq!(find(&product(2, red), &whole), None);
    assert_eq!(find(&product(1, green), &whole), None);
}

#[test]
fn extreme_sizes_give_a_valid_box_or_none() {
    let scene = Canvas::scene(1);
    let sizes = [
        (1, 1),
        (1, 1024),
        (24, 24),
        (25, 37),
        (24, 1024),
        (1024, 24),
        (1024, 256),
        (300, 600),
    ];
    let thumbnails = sizes.map(|(width, height)| scene.tiled(width, height).to_thumbnail());

    for part in &thumbnails {
        for bounds in thumbnails.iter().filter_map(|whole| locate(part, whole)) {
            assert!(bounds.iter().all(|value| (0.0..=1.0).contains(value)), "{bounds:?}");
        }
    }
}

#[test]
fn document_is_not_found_in_another_with_the_same_layout() {
    let document = |seed: u64| {
        let mut page = Canvas::solid(256, 360, WHITE).with_rectangle([16, 12, 224, 30], [10.0, 10.0, 120.0]);
        for line in 0..36 {
            page = page.with_text(100 * seed + line, [18, 54 + 8 * line as usize], 50, 1, BLACK);
        }
        page
    };
    let top_half = document(1).cropped([0.0; 2], 256, 180);

    assert_found_at(&top_half, &document(1), [0, 0, 256, 180]);
    assert_eq!(find(&top_half, &document(2)), None);
}

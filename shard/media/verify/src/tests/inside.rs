//! Finding a picture inside another.

use super::canvas::{BLACK, Canvas, WHITE};
use crate::affine::Affine;
use crate::locate;

fn place(part: &Canvas, whole: &Canvas) -> Option<[f32; 4]> {
    locate(&part.picture(), &whole.picture())
}

fn assert_found(part: &Canvas, whole: &Canvas, pixels: [usize; 4]) {
    let (found, size) = (place(part, whole).unwrap(), whole.picture().size());
    assert!(
        (0..4).all(|i| (found[i] * size[i % 2] - pixels[i] as f32).abs() < 2.0),
        "{found:?} {pixels:?}"
    );
}

#[test]
fn a_larger_and_brighter_cut_is_found_only_in_its_scene() {
    let (scene, other) = (Canvas::scene(1), Canvas::scene(2));
    for pixels @ [left, top, width, height] in [[101, 63, 28, 25], [0, 70, 40, 110], [0, 0, 240, 180]] {
        let part = scene
            .cut([left as f32, top as f32], width, height)
            .resized(width * 3 / 2, height * 3 / 2);
        let part = part.recoloured(|colour| colour.map(|level| 1.15 * level));
        assert_found(&part, &scene, pixels);
        assert_eq!(place(&part, &other), None);
    }
}

#[test]
fn a_picture_is_found_in_a_long_one() {
    let part = Canvas::scene(1);
    let whole = part
        .resized(80, 60)
        .on(&Canvas::scene(2).resized(1024, 256), Affine::shift([900.0, 150.0]));
    assert_found(&part, &whole, [900, 150, 80, 60]);
}

#[test]
fn what_has_no_detail_is_nowhere() {
    let ramp = Canvas::from_fn(240, 180, |[x, y]| [40.0 + (x + y) / 2.0; 3]);
    let edge = Canvas::from_fn(240, 180, |[x, y]| if 2.0 * y > x + 60.0 { BLACK } else { WHITE }).blurred(1.0);
    for whole in [ramp, edge, Canvas::plain(240, 180, WHITE)] {
        assert_eq!(place(&whole.cut([80.0, 60.0], 80, 60), &whole), None);
    }
}

#[test]
fn a_product_on_white_is_not_one_with_another_label_or_colour() {
    let product = |seed, colour| {
        let label = Canvas::scene(seed).resized(80, 90);
        label.on(
            &Canvas::plain(160, 160, WHITE).rectangle([40, 20, 80, 30], colour),
            Affine::shift([40.0, 50.0]),
        )
    };
    let (red, green) = ([200.0, 60.0, 60.0], [40.0, 140.0, 60.0]);
    let whole = product(1, red)
        .resized(80, 80)
        .on(&Canvas::plain(240, 180, WHITE), Affine::shift([30.0, 50.0]));
    assert_found(&product(1, red), &whole, [30, 50, 80, 80]);
    assert_eq!(place(&product(2, red), &whole), None);
    assert_eq!(place(&product(1, green), &whole), None);
}

#[test]
fn no_size_panics() {
    let scene = Canvas::scene(1);
    let tiled = |(width, height)| Canvas::from_fn(width, height, |[x, y]| scene.at([x % 240.0, y % 180.0])).picture();
    let pictures = [
        (1, 1),
        (1, 1024),
        (24, 24),
        (25, 37),
        (24, 1024),
        (1024, 24),
        (1024, 256),
        (300, 600),
    ]
    .map(tiled);
    for part in &pictures {
        let mut numbers = pictures.iter().filter_map(|whole| locate(part, whole)).flatten();
        assert!(numbers.all(|number| (0.0..=1.0).contains(&number)));
    }
}

#[test]
fn a_page_is_not_found_in_another_one_of_the_same_form() {
    let page = |seed: u64| {
        let head = Canvas::plain(256, 360, [255.0; 3]).rectangle([16, 12, 224, 30], [10.0, 10.0, 120.0]);
        (0..36).fold(head, |page, line| {
            page.words(100 * seed + line, [18, 54 + 8 * line as usize], 50, 1, [0.0; 3])
        })
    };
    let top = page(1).cut([0.0; 2], 256, 180);
    assert_found(&top, &page(1), [0, 0, 256, 180]);
    assert_eq!(locate(&top.picture(), &page(2).picture()), None);
}

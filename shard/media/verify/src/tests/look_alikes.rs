//! What only looks like a copy is not called one.

use super::canvas::{BLACK, Canvas, Colour, WHITE};
use super::{kind, likeness};
use crate::Difference::{self, Colours, Content};
use crate::Kind;
use crate::affine::distance;

#[track_caller]
fn assert_another_shot(first: &Canvas, second: &Canvas, difference: Difference) {
    let found = likeness(first, second).unwrap();
    assert!(
        found.kind == Kind::AnotherShot && found.differences.contains(&difference),
        "{found:?}"
    );
}

#[test]
fn two_shots_of_a_shelf_differ_by_parallax() {
    let scene = Canvas::scene(1).blurred(1.0);
    let shot = Canvas::from_fn(240, 180, |[x, y]| {
        scene.at([x + if (70.0..110.0).contains(&y) { 0.7 } else { 0.0 }, y])
    });
    assert_another_shot(&scene, &shot, Content);
}

#[test]
fn frames_of_a_film_differ_by_what_moves() {
    let scene = Canvas::scene(2);
    let frame = |x| scene.clone().disc([x, 90.0], 4.0, [230.0; 3]);
    assert_another_shot(&frame(100.0), &frame(103.0), Content);
    assert_another_shot(&frame(100.0), &frame(150.0), Content);
    assert_another_shot(&scene, &frame(100.0), Content);
    for pan in [0.8, 10.0] {
        assert_another_shot(
            &scene.cut([0.0, 0.0], 220, 180),
            &scene.cut([pan, 0.0], 220, 180),
            Content,
        );
    }
}

fn page(seed: impl Fn(u64) -> u64, lines: u64) -> Canvas {
    let write = |page: Canvas, line| page.words(seed(line), [20, 20 + 12 * line as usize], 28, 1, BLACK);
    (0..lines).fold(Canvas::plain(180, 240, WHITE), write)
}

#[test]
fn pages_differ_by_their_text() {
    let first = page(|line| line, 16);
    assert_eq!(kind(&first, &first.resized(150, 200)), Some(Kind::SamePicture));
    assert!(matches!(
        kind(&first, &page(|line| line + 50, 16)),
        None | Some(Kind::AnotherShot)
    ));
    assert_another_shot(&first, &page(|line| if line == 9 { 99 } else { line }, 16), Content);
}

#[test]
fn screenshots_differ_by_a_word_or_one_more_message() {
    let app = |lines| page(|line| line, lines).rectangle([0, 0, 180, 14], [30.0, 90.0, 200.0]);
    assert_another_shot(&app(8), &app(9), Content);
    let with_word = |seed| app(8).words(seed, [60, 200], 4, 1, BLACK);
    assert_another_shot(&with_word(1), &with_word(2), Content);
}

#[test]
fn products_differ_by_their_colour() {
    let cloth = Canvas::scene(3);
    let product = |dye: Colour| {
        let dyed = |point| dye.map(|value| value * (0.6 + cloth.at(point)[1] / 300.0));
        Canvas::from_fn(240, 180, |point| {
            if distance(point, [120.0, 90.0]) < 75.0 {
                dyed(point)
            } else {
                WHITE
            }
        })
    };
    // The first two have equal levels, the last two the same hue.
    assert_another_shot(&product([190.0, 60.0, 60.0]), &product([40.0, 130.0, 95.0]), Colours);
    assert_another_shot(&product([60.0, 80.0, 160.0]), &product([42.0, 56.0, 112.0]), Colours);
    let in_a_scene = |dye| cloth.clone().disc([120.0, 90.0], 20.0, dye);
    assert_another_shot(
        &in_a_scene([190.0, 60.0, 60.0]),
        &in_a_scene([40.0, 130.0, 95.0]),
        Colours,
    );
}

#[test]
fn templates_differ_by_their_words() {
    let scene = Canvas::scene(4);
    let meme = |seed, letters| scene.clone().words(seed, [30, 150], letters, 3, WHITE);
    assert_another_shot(&meme(1, 12), &meme(2, 12), Content);
    assert_another_shot(&meme(1, 12), &meme(2, 4), Content);
    let with_bar = |seed| {
        scene
            .clone()
            .rectangle([0, 0, 240, 36], WHITE)
            .words(seed, [20, 12], 16, 2, BLACK)
    };
    assert_another_shot(&with_bar(1), &with_bar(2), Content);
}

//! Odd sizes, and pictures without features.

use super::canvas::{BLACK, Canvas, WHITE};
use super::kind;
use crate::{Kind, Picture, compare};

#[test]
fn the_length_must_fit() {
    assert!(Picture::new(2, 1, &[0; 6]).is_some());
    for (width, height, length) in [(2, 1, 5), (2, 1, 9), (0, 5, 0), (5, 0, 0), (u32::MAX, u32::MAX, 3)] {
        assert!(Picture::new(width, height, &vec![0; length]).is_none());
    }
}

#[test]
fn every_size_is_the_same_as_itself_and_compares_with_all() {
    let sizes = [
        (1, 1),
        (1, 1024),
        (3, 2),
        (23, 40),
        (24, 24),
        (25, 37),
        (1024, 51),
        (300, 600),
    ];
    let scene = Canvas::scene(1);
    let tiled = |(width, height)| Canvas::from_fn(width, height, |[x, y]| scene.at([x % 240.0, y % 180.0])).picture();
    let pictures = sizes.map(tiled);
    for (i, first) in pictures.iter().enumerate() {
        for (j, second) in pictures.iter().enumerate() {
            let is_same = compare(first, second).is_some_and(|likeness| likeness.kind == Kind::SamePicture);
            assert_eq!(is_same, i == j, "{:?} {:?}", sizes[i], sizes[j]);
        }
    }
}

#[test]
fn blank_pictures_are_the_same_only_in_one_colour() {
    let grey = Canvas::plain(80, 60, [100.0; 3]);
    assert_eq!(kind(&grey, &Canvas::plain(40, 30, [101.0; 3])), Some(Kind::SamePicture));
    assert_eq!(kind(&grey, &Canvas::plain(80, 60, [110.0; 3])), None);
    assert_eq!(kind(&grey, &Canvas::plain(80, 60, [130.0, 85.0, 100.0])), None);
    let white = Canvas::plain(120, 90, WHITE);
    assert_eq!(kind(&white, &white.clone().words(1, [30, 40], 3, 1, BLACK)), None);
    assert_eq!(
        kind(&white, &Canvas::scene(1).rectangle([20, 20, 130, 100], WHITE)),
        None
    );
}

#[test]
fn a_clear_sky_is_no_part_and_no_other_sky() {
    let sky = |more: f32| {
        Canvas::from_fn(160, 120, |[_, y]| {
            [60.0 + more + y / 2.0, 120.0 + more + y / 2.0, 230.0]
        })
    };
    assert_eq!(kind(&sky(0.0), &sky(0.0).resized(80, 60)), Some(Kind::SamePicture));
    assert_eq!(kind(&sky(0.0), &sky(15.0)), None);
    assert_eq!(kind(&sky(0.0), &sky(0.0).cut([10.0, 10.0], 80, 60)), None);
}

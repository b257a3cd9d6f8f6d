//! Tests with extreme image sizes and with featureless images.

use omma_media::compare::Kind;

use super::canvas::{BLACK, Canvas, WHITE};
use super::verified_kind;
use crate::{Thumbnail, compare};

#[test]
fn from_rgb_rejects_empty_images_and_wrong_buffer_lengths() {
    assert!(Thumbnail::from_rgb(2, 1, &[0; 6]).is_some());
    for (width, height, length) in [(2, 1, 5), (2, 1, 9), (0, 5, 0), (5, 0, 0), (u32::MAX, u32::MAX, 3)] {
        assert!(Thumbnail::from_rgb(width, height, &vec![0; length]).is_none());
    }
}

#[test]
fn image_of_any_size_is_the_same_only_as_itself() {
    let scene = Canvas::scene(1);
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
    let thumbnails = sizes.map(|(width, height)| scene.tiled(width, height).to_thumbnail());

    for (i, first) in thumbnails.iter().enumerate() {
        for (j, second) in thumbnails.iter().enumerate() {
            let is_same = compare(first, second).is_some_and(|result| result.kind == Kind::SameImage);
            assert_eq!(is_same, i == j, "{:?} {:?}", sizes[i], sizes[j]);
        }
    }
}

#[test]
fn blank_image_matches_only_a_blank_image_of_the_same_color() {
    let gray = Canvas::solid(80, 60, [100.0; 3]);
    assert_eq!(
        verified_kind(&gray, &Canvas::solid(40, 30, [101.0; 3])),
        Some(Kind::SameImage)
    );
    assert_eq!(verified_kind(&gray, &Canvas::solid(80, 60, [110.0; 3])), None);
    assert_eq!(verified_kind(&gray, &Canvas::solid(80, 60, [130.0, 85.0, 100.0])), None);

    let white = Canvas::solid(120, 90, WHITE);
    let with_text = white.clone().with_text(1, [30, 40], 3, 1, BLACK);
    let scene_with_white_area = Canvas::scene(1).with_rectangle([20, 20, 130, 100], WHITE);
    assert_eq!(verified_kind(&white, &with_text), None);
    assert_eq!(verified_kind(&white, &scene_with_white_area), None);
}

#[test]
fn clear_sky_matches_its_resized_copy_but_not_a_crop_or_another_sky() {
    let sky = |haze: f32| {
        Canvas::from_fn(160, 120, |[_, y]| {
            [60.0 + haze + y / 2.0, 120.0 + haze + y / 2.0, 230.0]
        })
    };
    let clear = sky(0.0);

    assert_eq!(verified_kind(&clear, &clear.resized(80, 60)), Some(Kind::SameImage));
    assert_eq!(verified_kind(&clear, &sky(15.0)), None);
    assert_eq!(verified_kind(&clear, &clear.cropped([10.0, 10.0], 80, 60)), None);
}

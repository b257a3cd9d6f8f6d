//! Makes the inputs of the graphs of pixels. The filters are those of OpenCV, with which the graphs were trained. Pure.

use omma_encoder::RgbImage;

use crate::geometry::Quad;

/// Linear interpolation has weights of 11 bits.
const ONE: u32 = 1 << 11;

/// The planes blue, green and red of a picture that is resized to `size` by linear interpolation. Each row has `stride` numbers, of which
/// those after the picture are 0. A level from 0 to 1 loses the `mean` of its plane, and is divided by its `deviation`.
pub(crate) fn planes(
    picture: &RgbImage,
    (width, height): (usize, usize),
    stride: usize,
    mean: [f32; 3],
    deviation: [f32; 3],
) -> Vec<f32> {
    let taps = |side: u32, new_side: usize| {
        let tap = |at: usize| {
            let place =
                (((at as f64 + 0.5) * f64::from(side) / new_side as f64 - 0.5) as f32).clamp(0.0, side as f32 - 1.0);
            (
                place as u32,
                (place as u32 + 1).min(side - 1),
                (place.fract() * ONE as f32).round_ties_even() as u32,
            )
        };
        Vec::from_iter((0..new_side).map(tap))
    };
    let (columns, mut planes) = (taps(picture.width(), width), vec![0.0; 3 * height * stride]);
    for (y, (above, below, down)) in taps(picture.height(), height).into_iter().enumerate() {
        for (x, &(left, right, across)) in columns.iter().enumerate() {
            let corners = [(left, above), (right, above), (left, below), (right, below)].map(|at| picture[at].0);
            for plane in 0..3 {
                let [a, b, c, d] = corners.map(|pixel| u32::from(pixel[2 - plane]));
                let row =
                    |left: u32, right: u32, share: u32| (((left * (ONE - across) + right * across) >> 4) * share) >> 16;
                let level = (row(a, b, ONE - down) + row(c, d, down) + 2) >> 2;
                planes[(plane * height + y) * stride + x] = (level as f32 / 255.0 - mean[plane]) / deviation[plane];
            }
        }
    }
    planes
}

/// The weights of four neighbours, for a place this far after the second one (Keys' cubic convolution, with a = -0.75).
fn cubic(share: f32) -> [f32; 4] {
    const A: f32 = -0.75;
    let near = |t: f32| ((A + 2.0) * t - (A + 3.0)) * t * t + 1.0;
    let far = |t: f32| ((A * t - 5.0 * A) * t + 8.0 * A) * t - 4.0 * A;
    [far(share + 1.0), near(share), near(1.0 - share), far(2.0 - share)]
}

/// The part of a picture within `quad`, which has a size, as an upright picture.
pub(crate) fn straightened(picture: &RgbImage, quad: Quad) -> RgbImage {
    let (width, height) = quad.size();
    let taps = |place: f32, side: u32| {
        let whole = place as i32;
        (
            [-1, 0, 1, 2].map(|step| (whole + step).clamp(0, side as i32 - 1) as u32),
            cubic(place - whole as f32),
        )
    };
    RgbImage::from_fn(width, height, |x, y| {
        let [across, down] = quad.at(x as f32 / width as f32, y as f32 / height as f32);
        let ((columns, of_columns), (rows, of_rows), mut sum) =
            (taps(across, picture.width()), taps(down, picture.height()), [0.5; 3]);
        for (row, of_row) in rows.into_iter().zip(of_rows) {
            for (column, of_column) in columns.into_iter().zip(of_columns) {
                sum.iter_mut()
                    .zip(picture[(column, row)].0)
                    .for_each(|(sum, level)| *sum += of_row * of_column * f32::from(level));
            }
        }
        sum.map(|level| level as u8).into()
    })
}

/// A picture after so many quarters of a turn against the clock.
pub(crate) fn turned(picture: &RgbImage, quarters: u32) -> RgbImage {
    (0..quarters).fold(picture.clone(), |old, _| {
        RgbImage::from_fn(old.height(), old.width(), |x, y| old[(old.width() - 1 - y, x)])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbered() -> RgbImage {
        RgbImage::from_fn(8, 6, |x, y| [10 * x as u8, 10 * y as u8, 255].into())
    }

    #[test]
    fn an_upright_part_keeps_its_pixels() {
        let part = straightened(&numbered(), Quad([[2.0, 1.0], [6.0, 1.0], [6.0, 3.0], [2.0, 3.0]]));
        assert_eq!(part, RgbImage::from_fn(4, 2, |x, y| numbered()[(x + 2, y + 1)]));
        assert_eq!(turned(&part, 1)[(0, 0)], part[(3, 0)]);
        assert_eq!(turned(&part, 4), part);
    }

    #[test]
    fn blue_comes_first_and_rows_are_padded() {
        let levels = planes(&numbered(), (2, 1), 3, [0.0; 3], [1.0 / 255.0; 3]);
        assert_eq!(
            Vec::from_iter(levels.iter().map(|level| level.round() as u8)),
            [255, 255, 0, 25, 25, 0, 15, 55, 0]
        );
    }
}

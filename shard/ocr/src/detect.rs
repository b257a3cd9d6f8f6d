//! Finds the lines of text. The graph says for each pixel how likely it is in the core of one (Liao et al. 2020, "Real-time scene text
//! detection with differentiable binarization"). The constants are its publisher's.

use omma_common::error::ApiError;
use omma_encoder::{Graph, RgbImage};

use crate::geometry::{Point, Quad, Rectangle};
use crate::{sample, unusable};

const MEAN: [f32; 3] = [0.485, 0.456, 0.406];
const DEVIATION: [f32; 3] = [0.229, 0.224, 0.225];
/// The sides of the input are multiples of this.
const STEP: f32 = 32.0;
/// Its fewest and most pixels. With a limit on the longer side, the text of a long receipt would vanish.
const AREA: [f32; 2] = [512.0 * 512.0, 1280.0 * 960.0];
/// Longest side.
const MAX_SIDE: f32 = 8192.0;
/// Pixels from this likelihood on form cores, and a core needs this mean.
const OF_PIXEL: f32 = 0.2;
const OF_CORE: f32 = 0.45;
/// A line is larger than its core by this, times its area, over its perimeter.
const GROWTH: f32 = 1.4;
/// Shortest side of a core.
const MIN_SIDE: f32 = 3.0;
const MAX_CORES: usize = 3000;
/// A thumbnail with so many pixels of [`OF_CORE`] has text.
const GATE_PIXELS: usize = 8;

/// The likelihood of each pixel, row by row.
struct Map {
    width: usize,
    likelihoods: Vec<f32>,
}

impl Map {
    fn of(detector: &mut Graph, picture: &RgbImage, least_area: f32) -> Result<Self, ApiError> {
        let area = picture.width() as f32 * picture.height() as f32;
        let scale = (area.clamp(least_area, AREA[1]) / area).sqrt();
        let side = |side: u32| ((side as f32 * scale / STEP).round() * STEP).clamp(STEP, MAX_SIDE) as usize;
        let (width, height) = (side(picture.width()), side(picture.height()));
        let input = sample::planes(picture, (width, height), width, MEAN, DEVIATION);
        match detector.run([1, 3, height, width], &input, |_, output| output.to_vec())? {
            likelihoods if likelihoods.len() == width * height => Ok(Self { width, likelihoods }),
            _ => Err(unusable("its detector gives no number for each pixel")),
        }
    }

    fn height(&self) -> usize {
        self.likelihoods.len() / self.width
    }

    /// The connected areas of likely pixels, each as the ends of its runs.
    fn cores(&self) -> impl Iterator<Item = Vec<Point>> {
        let (mut is_left, width) = (
            Vec::from_iter(self.likelihoods.iter().map(|own| *own > OF_PIXEL)),
            self.width,
        );
        (0..is_left.len()).filter_map(move |first| {
            let (mut ends, mut open) = (
                Vec::new(),
                is_left[first].then(|| vec![(first % width, first / width)])?,
            );
            while let Some((x, y)) = open.pop() {
                let row = &mut is_left[y * width..][..width];
                let Some(length) = Some(row[x..].iter().take_while(|own| **own).count()).filter(|length| *length > 0)
                else {
                    continue;
                };
                let run = x - row[..x].iter().rev().take_while(|own| **own).count()..x + length;
                row[run.clone()].fill(false);
                ends.extend([run.start, run.end - 1].map(|x| [x as f32, y as f32]));
                for y in [y.wrapping_sub(1), y + 1].into_iter().filter(|y| *y < self.height()) {
                    let beside = run.start.saturating_sub(1)..(run.end + 1).min(width);
                    open.extend(beside.filter(|x| is_left[y * width + x]).map(|x| (x, y)));
                }
            }
            Some(ends)
        })
    }

    fn mean_within(&self, core: Rectangle) -> f32 {
        let ([[left, top], [right, bottom]], core) = (core.quad().extremes(), core.grown(0.5));
        let span = |from: f32, to: f32, side: usize| from as usize..side.min(to as usize + 2);
        let around = span(top, bottom, self.height()).flat_map(|y| span(left, right, self.width).map(move |x| (x, y)));
        let inside = around.filter(|(x, y)| core.contains([*x as f32, *y as f32]));
        let (sum, count) = inside.fold((0.0, 0.0), |(sum, count), (x, y)| {
            (sum + self.likelihoods[y * self.width + x], count + 1.0)
        });
        sum / f32::max(count, 1.0)
    }

    /// The lines, in a picture of this size.
    fn lines(&self, (width, height): (u32, u32)) -> Vec<Quad> {
        let place = |at: f32, own_side: usize, side: u32| {
            (at / own_side as f32 * side as f32)
                .round_ties_even()
                .clamp(0.0, side as f32 - 1.0)
        };
        let line = |core: Rectangle| {
            let margin = GROWTH * core.area() / (2.0 * core.sides().iter().sum::<f32>());
            let Quad(corners) = core.quad().offset(margin)?.quad();
            Some(Quad(corners.map(|[x, y]| {
                [place(x, self.width, width), place(y, self.height(), height)]
            })))
        };
        let cores = self
            .cores()
            .filter_map(Rectangle::around)
            .filter(|core| core.sides().iter().all(|side| *side >= MIN_SIDE));
        let lines = cores
            .take(MAX_CORES)
            .filter(|core| self.mean_within(*core) >= OF_CORE)
            .filter_map(line);
        in_reading_order(
            lines
                .filter(|line| line.size().0.min(line.size().1) > MIN_SIDE as u32)
                .collect(),
        )
    }
}

/// From the top, and from the left among those whose middles are within the height of the first.
fn in_reading_order(mut lines: Vec<Quad>) -> Vec<Quad> {
    let middle = |line: &Quad| line.at(0.5, 0.5)[1];
    lines.sort_by(|a, b| middle(a).total_cmp(&middle(b)));
    let mut rest = &mut lines[..];
    while let Some(first) = rest.first() {
        let bottom = middle(first) + first.size().0.min(first.size().1) as f32 / 2.0;
        let (row, others) = rest.split_at_mut(rest.partition_point(|line| middle(line) <= bottom));
        row.sort_by(|a, b| a.0[0][0].total_cmp(&b.0[0][0]));
        rest = others;
    }
    lines
}

/// The lines of a picture in the order of reading. Each has a size.
pub(crate) fn lines(detector: &mut Graph, picture: &RgbImage) -> Result<Vec<Quad>, ApiError> {
    Ok(Map::of(detector, picture, AREA[0])?.lines(picture.dimensions()))
}

/// Whether there are any, as far as so few pixels tell.
pub(crate) fn shows_text(detector: &mut Graph, thumbnail: &RgbImage) -> Result<bool, ApiError> {
    Ok(Map::of(detector, thumbnail, 0.0)?
        .likelihoods
        .iter()
        .filter(|own| **own > OF_CORE)
        .count()
        >= GATE_PIXELS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn likely_cores_become_larger_lines_in_the_order_of_reading() {
        let mut map = Map {
            width: 100,
            likelihoods: vec![0.0; 100 * 60],
        };
        // A right one that is a little higher, a left one, a lower one at the edge, a faint one, and a speck.
        for (xs, ys, likelihood) in [
            (60..91, 9..16, 0.9),
            (10..41, 10..17, 0.9),
            (0..100, 53..60, 0.5),
            (10..41, 30..37, 0.3),
            (70..72, 30..32, 1.0),
        ] {
            ys.for_each(|y: usize| map.likelihoods[y * 100..][xs.clone()].fill(likelihood));
        }
        let found = Vec::from_iter(map.lines((200, 120)).into_iter().map(|line| line.extremes()));
        assert_eq!(
            found,
            [
                [[14.0, 14.0], [88.0, 40.0]],
                [[114.0, 12.0], [188.0, 38.0]],
                [[0.0, 98.0], [199.0, 119.0]]
            ]
        );
    }
}

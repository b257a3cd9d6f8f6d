//! Finds blobs: extrema of differences of Gaussians over place and scale (Lowe 2004, sections 3 and 4).

use crate::affine::Point;
use crate::plane::Plane;

/// Scales searched in each octave.
const LAYERS: usize = 3;
/// The blur of an octave's first level. Below Lowe's 1.6, which stands in for his doubling of the picture.
const FIRST_SIGMA: f32 = 1.15;
/// The blur that a thumbnail has by itself.
const OWN_SIGMA: f32 = 0.5;
/// The weakest blob, in levels; low, since a crop may show nothing but cloth.
const WEAKEST: f32 = 0.4;
/// Blobs longer than this, against their width, are edges and slide along them.
const LONGEST: f32 = 12.0;
/// Blobs this near to the edge are shaped by it.
const MARGIN: usize = 3;
/// The shortest side of an octave.
const SMALLEST_OCTAVE: usize = 14;

/// A blob. Place and scale are in the pixels of its octave, each of which is `2 ^ octave` pixels of the picture.
pub(super) struct Blob {
    pub(super) octave: usize,
    pub(super) level: usize,
    pub(super) place: Point,
    pub(super) sigma: f32,
    /// Negative for bright blobs.
    pub(super) response: f32,
}

impl Blob {
    /// Its place in the picture. An octave keeps the even pixels of the one before.
    pub(super) fn in_picture(&self) -> Point {
        self.place.map(|at| (at - 0.5) * self.step() + 0.5)
    }

    pub(super) fn step(&self) -> f32 {
        (1 << self.octave) as f32
    }
}

/// The blurred levels of each octave, and the blobs in them.
pub(super) fn blobs(grey: &Plane) -> (Vec<Vec<Plane>>, Vec<Blob>) {
    let (mut octaves, mut blobs) = (Vec::new(), Vec::new());
    let mut first = grey.blurred((FIRST_SIGMA.powi(2) - OWN_SIGMA.powi(2)).sqrt());
    while first.width.min(first.height) >= SMALLEST_OCTAVE {
        let mut levels = vec![first];
        for level in 0..LAYERS + 2 {
            let more = (sigma(level as f32 + 1.0).powi(2) - sigma(level as f32).powi(2)).sqrt();
            levels.push(levels[level].blurred(more));
        }
        (1..=LAYERS).for_each(|level| search(&levels, octaves.len(), level, &mut blobs));
        let twice = &levels[LAYERS];
        first = Plane::from_fn(twice.width.div_ceil(2), twice.height.div_ceil(2), |x, y| {
            twice.at(2 * x, 2 * y)
        });
        levels.truncate(LAYERS + 1);
        octaves.push(levels);
    }
    (octaves, blobs)
}

fn sigma(level: f32) -> f32 {
    FIRST_SIGMA * (level / LAYERS as f32).exp2()
}

/// Adds the blobs of one level.
fn search(levels: &[Plane], octave: usize, level: usize, blobs: &mut Vec<Blob>) {
    let (sharp, soft) = (&levels[level], &levels[level + 1]);
    let values = soft
        .values
        .iter()
        .zip(&sharp.values)
        .map(|(soft, sharp)| soft - sharp)
        .collect();
    let differences = Plane { values, ..*sharp };
    let count = sharp.width - 2 * MARGIN;
    let mut is_peak = vec![false; count];
    for y in MARGIN..sharp.height - MARGIN {
        // Without branches, so that the compiler takes several pixels at once.
        let line = |dx: usize, dy: usize| &differences.row(y + dy - 1)[MARGIN + dx - 1..][..count];
        let around = [
            line(0, 0),
            line(1, 0),
            line(2, 0),
            line(0, 1),
            line(2, 1),
            line(0, 2),
            line(1, 2),
            line(2, 2),
        ];
        for (i, (is_peak, &value)) in is_peak.iter_mut().zip(line(1, 1)).enumerate() {
            let (mut low, mut high) = (-WEAKEST, WEAKEST);
            for line in around {
                low = if line[i] < low { line[i] } else { low };
                high = if line[i] > high { line[i] } else { high };
            }
            *is_peak = (value < low) | (value > high);
        }
        let peaks = (MARGIN..).zip(&is_peak).filter(|(_, is_peak)| **is_peak);
        blobs.extend(peaks.filter_map(|(x, _)| locate(levels, octave, level, x, y)));
    }
}

/// The blob at a peak of one level, if that is a peak in scale too, and no edge.
fn locate(levels: &[Plane], octave: usize, level: usize, x: usize, y: usize) -> Option<Blob> {
    let difference = |level: usize, x: usize, y: usize| levels[level + 1].at(x, y) - levels[level].at(x, y);
    let (response, finer, coarser) = (
        difference(level, x, y),
        difference(level - 1, x, y),
        difference(level + 1, x, y),
    );
    if (response - finer) * response <= 0.0 || (response - coarser) * response <= 0.0 {
        return None;
    }
    let at = |x, y| difference(level, x, y);
    let (gx, gy) = ((at(x + 1, y) - at(x - 1, y)) / 2.0, (at(x, y + 1) - at(x, y - 1)) / 2.0);
    let (xx, yy) = (
        at(x + 1, y) + at(x - 1, y) - 2.0 * response,
        at(x, y + 1) + at(x, y - 1) - 2.0 * response,
    );
    let xy = (at(x + 1, y + 1) + at(x - 1, y - 1) - at(x + 1, y - 1) - at(x - 1, y + 1)) / 4.0;
    let determinant = xx * yy - xy * xy;
    if (xx + yy).powi(2) * LONGEST >= (LONGEST + 1.0).powi(2) * determinant {
        return None;
    }
    let [dx, dy] = [xy * gy - yy * gx, xy * gx - xx * gy].map(|offset| (offset / determinant).clamp(-1.0, 1.0));
    let between = (finer - coarser) / (2.0 * (finer + coarser - 2.0 * response));
    let place = [x as f32 + 0.5 + dx, y as f32 + 0.5 + dy];
    Some(Blob {
        octave,
        level,
        place,
        sigma: sigma(level as f32 + between),
        response,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::affine::distance;

    #[test]
    fn a_spot_is_found_with_its_place_and_size() {
        for size in [2.5, 7.0] {
            let spot =
                |x, y| 200.0 * (-0.5 * (distance([x as f32 + 0.5, y as f32 + 0.5], [50.3, 41.8]) / size).powi(2)).exp();
            let (_, blobs) = blobs(&Plane::from_fn(100, 90, spot));
            let blob = blobs.iter().min_by(|a, b| a.response.total_cmp(&b.response)).unwrap();
            assert!(
                distance(blob.in_picture(), [50.3, 41.8]) < 0.3,
                "{:?}",
                blob.in_picture()
            );
            assert!((blob.sigma * blob.step() / size - 0.9).abs() < 0.1, "{}", blob.sigma);
        }
    }
}

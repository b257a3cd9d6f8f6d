//! What two pictures both show, on one grid: that of the picture which has fewer pixels of it.

use std::ops::Range;

use crate::affine::{Affine, Point, corners};
use crate::picture::Picture;
use crate::plane::Plane;

/// Both pictures are blurred by so many pixels, which hides how they were resampled and most ringing of JPEG.
const SMOOTHING: f32 = 0.8;
/// So many pixels along the edges are left out: a border or a filled corner bleeds into them.
const MARGIN: f32 = 2.5;
/// Every so many-th row is enough for a mean.
const ROW_STEP: usize = 3;

/// Two pictures on one grid. Index 0 is the coarser picture, 1 the finer.
pub(crate) struct Overlap<'a> {
    pub(super) pictures: [&'a Picture; 2],
    /// From the grid to the pixels of each picture.
    pub(super) maps: [Affine; 2],
    pub(super) planes: [Plane; 2],
    /// For each row, the pixels that lie well inside both pictures; never one at the edge of the grid.
    pub(super) spans: Vec<Range<usize>>,
    finer: Plane,
    first_is_finer: bool,
}

impl<'a> Overlap<'a> {
    /// `map` takes pixels of `first` to pixels of `second`. `None` if they do not overlap.
    pub(crate) fn new(first: &'a Picture, second: &'a Picture, map: Affine) -> Option<Self> {
        let first_is_finer = map.scale() < 1.0;
        let (pictures, map) = if first_is_finer {
            ([second, first], map.inverse())
        } else {
            ([first, second], map)
        };
        let reached = corners(pictures[1].size()).map(|corner| map.inverse().apply(corner));
        let [columns, rows] = [0, 1].map(|axis| {
            let (low, high) = reached
                .iter()
                .fold((f32::MAX, 0.0_f32), |(l, h), p| (l.min(p[axis]), h.max(p[axis])));
            low as usize..high.ceil().min(pictures[0].size()[axis]) as usize
        });
        if columns.is_empty() || rows.is_empty() {
            return None;
        }
        let mut coarser = Plane {
            width: columns.len(),
            height: rows.len(),
            values: Vec::new(),
        };
        for y in rows.clone() {
            coarser.values.extend(
                pictures[0].grey.row(y)[columns.clone()]
                    .iter()
                    .map(|&level| f32::from(level)),
            );
        }
        let coarser = coarser.blurred(SMOOTHING);
        // A pixel is a blur of about half its side by itself.
        let sigma = ((SMOOTHING.powi(2) + 0.25) * map.scale().powi(2) - 0.25).sqrt();
        let finer = pictures[1].grey.map(f32::from).blurred(sigma);
        let origin = Affine::shift([columns.start as f32, rows.start as f32]);
        let (maps, planes) = ([origin, origin.then(map)], [coarser.clone(), coarser]);
        let mut overlap = Self {
            pictures,
            maps,
            planes,
            spans: Vec::new(),
            finer,
            first_is_finer,
        };
        overlap.correct(Affine::IDENTITY);
        Some(overlap)
    }

    /// Turns the values of the coarser and the finer picture into those of the first and the second.
    pub(super) fn in_order<T>(&self, [coarser, finer]: [T; 2]) -> [T; 2] {
        if self.first_is_finer {
            [finer, coarser]
        } else {
            [coarser, finer]
        }
    }

    /// From pixels of the first picture to pixels of the second.
    pub(crate) fn map(&self) -> Affine {
        let map = self.maps[0].inverse().then(self.maps[1]);
        if self.first_is_finer { map.inverse() } else { map }
    }

    pub(super) fn size(&self) -> Point {
        self.planes[0].size()
    }

    /// Samples the finer picture anew, at the places to which `correction` takes the grid.
    pub(super) fn correct(&mut self, correction: Affine) {
        let map = correction.then(self.maps[1]);
        let width = self.planes[1].width;
        for (y, row) in self.planes[1].values.chunks_exact_mut(width).enumerate() {
            if map == Affine::IDENTITY && width == self.finer.width {
                row.copy_from_slice(self.finer.row(y));
                continue;
            }
            // In pieces, since only those near the edge take the slow way.
            for (x, piece) in (0..).step_by(32).zip(row.chunks_mut(32)) {
                self.finer
                    .sample_line(map.apply([x as f32 + 0.5, y as f32 + 0.5]), [map.0[0], map.0[1]], piece);
            }
        }
        self.maps[1] = map;
        self.keep_away_from_edges(0.0);
    }

    /// Leaves out `more` pixels along the edges than usual.
    pub(super) fn keep_away_from_edges(&mut self, more: f32) {
        let ([width, height], map, margin) = (self.size(), self.maps[1], MARGIN + more);
        let span = |y: usize| {
            let (y, mut low, mut high) = (y as f32 + 0.5, margin, width - margin);
            for axis in 0..2 {
                let (start, step, inset) = (map.apply([0.0, y])[axis], map.0[axis], margin * map.scale());
                let step = if step.abs() < f32::EPSILON { f32::EPSILON } else { step };
                let ends = [inset, self.finer.size()[axis] - inset].map(|edge| (edge - start) / step);
                (low, high) = (
                    low.max(ends[usize::from(step < 0.0)]),
                    high.min(ends[usize::from(step > 0.0)]),
                );
            }
            let is_inside = low < high && (margin..=height - margin).contains(&y);
            if is_inside {
                low.round() as usize..high.round() as usize
            } else {
                0..0
            }
        };
        self.spans = (0..self.planes[0].height).map(span).collect();
    }

    pub(super) fn contains(&self, x: usize, y: usize) -> bool {
        self.spans.get(y).is_some_and(|span| span.contains(&x))
    }

    /// The mean difference in levels.
    pub(super) fn distance(&self) -> f32 {
        let (mut sum, mut count) = (0.0, 0);
        for (y, span) in self.spans.iter().enumerate().step_by(ROW_STEP) {
            let [ours, theirs] = self.planes.each_ref().map(|plane| &plane.row(y)[span.clone()]);
            sum += ours.iter().zip(theirs).map(|(a, b)| (a - b).abs()).sum::<f32>();
            count += span.len();
        }
        sum / count.max(1) as f32
    }
}

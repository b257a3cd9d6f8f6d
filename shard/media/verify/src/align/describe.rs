//! Chooses blobs and describes each by the gradients around it (Lowe 2004, sections 5 and 6), with the square roots of
//! Arandjelović and Zisserman, "Three things everyone should know to improve object retrieval" (2012).

use std::array::from_fn;
use std::f32::consts::{FRAC_1_SQRT_2, TAU};
use std::sync::LazyLock;

use super::detect::{self, Blob};
use crate::affine::Point;
use crate::plane::Plane;

/// The most features of a picture: matching costs its square.
const MOST_FEATURES: usize = 360;
/// Features are spread over a grid of so many cells a side, so that every crop has some.
const GRID: usize = 6;
/// Directions tried for a feature's axis.
const AXES: usize = 16;
/// Samples a side from which the axis is found, and their distance in units of the blob's sigma.
const AXIS_SAMPLES: (usize, f32) = (9, 1.2);
/// A descriptor has so many cells a side, and so many directions in each.
const CELLS: usize = 4;
const DIRECTIONS: usize = 8;
/// Samples a side of a descriptor: three a cell, and a rim for the gradients. Their distance in units of sigma.
const SAMPLES: (usize, f32) = (3 * CELLS + 2, 1.1);
/// Makes bytes of a descriptor of length 1, whose entries seldom pass a third.
const TO_BYTES: f32 = 700.0;

/// The cosines and the sines of evenly spread directions.
type Turns<const D: usize> = [[f32; D]; 2];
static TURNS: LazyLock<(Turns<AXES>, Turns<DIRECTIONS>)> = LazyLock::new(|| (turns(), turns()));

fn turns<const D: usize>() -> Turns<D> {
    [0, 1].map(|part| from_fn(|i| unit(TAU * i as f32 / D as f32)[part]))
}

/// A place that can be recognised in a copy.
#[derive(Debug, Clone)]
pub(crate) struct Feature {
    pub(super) place: Point,
    /// Points along the main gradient, and is as long as the blob is large.
    pub(super) axis: Point,
    pub(super) is_bright: bool,
    /// By row, column and direction, all counted from the axis.
    pub(super) descriptor: [u8; CELLS * CELLS * DIRECTIONS],
}

impl Feature {
    /// What it would be if the picture's y were negated.
    pub(super) fn mirrored(&self) -> Self {
        let mut descriptor = self.descriptor;
        let cells = self.descriptor.as_chunks::<DIRECTIONS>().0;
        for (i, cell) in descriptor.as_chunks_mut::<DIRECTIONS>().0.iter_mut().enumerate() {
            let opposite = cells[(CELLS - 1 - i / CELLS) * CELLS + i % CELLS];
            *cell = from_fn(|direction| opposite[(DIRECTIONS - direction) % DIRECTIONS]);
        }
        Self {
            place: [self.place[0], -self.place[1]],
            axis: [self.axis[0], -self.axis[1]],
            descriptor,
            ..*self
        }
    }
}

/// The features of a picture, the dark ones first.
pub(crate) fn features(grey: &Plane) -> Vec<Feature> {
    let (octaves, blobs) = detect::blobs(grey);
    let mut chosen = choose(blobs, grey.size());
    chosen.sort_by_key(|blob| (blob.response < 0.0, blob.octave, blob.level));
    let feature = |blob: &Blob| {
        let level = &octaves[blob.octave][blob.level];
        let axis = axis(level, blob).map(|part| part * blob.sigma);
        let descriptor = descriptor(level, blob.place, axis);
        let axis = axis.map(|part| part * blob.step());
        Feature {
            place: blob.in_picture(),
            axis,
            is_bright: blob.response < 0.0,
            descriptor,
        }
    };
    chosen.iter().map(feature).collect()
}

/// Prefers strong blobs, large ones (a smaller copy has only those), and those with few rivals nearby.
fn choose(mut blobs: Vec<Blob>, size: Point) -> Vec<Blob> {
    let worth = |blob: &Blob| blob.response.abs() * blob.sigma * blob.step();
    blobs.sort_by(|a, b| worth(b).total_cmp(&worth(a)));
    let mut rivals = [[0.0; GRID]; GRID];
    let rank = |blob: Blob| {
        let [x, y] = [0, 1].map(|i| ((blob.in_picture()[i] / size[i] * GRID as f32) as usize).min(GRID - 1));
        rivals[y][x] += 1.0;
        (worth(&blob).sqrt() / rivals[y][x], blob)
    };
    let mut ranked: Vec<_> = blobs.into_iter().map(rank).collect();
    ranked.sort_by(|a, b| b.0.total_cmp(&a.0));
    ranked.into_iter().take(MOST_FEATURES).map(|(_, blob)| blob).collect()
}

fn unit(angle: f32) -> Point {
    [angle.cos(), angle.sin()]
}

/// A square of samples around `centre`, whose rows run in steps of `[dx, dy]`.
fn square<const N: usize>(level: &Plane, centre: Point, [dx, dy]: Point) -> [[f32; N]; N] {
    let mut samples = [[0.0; N]; N];
    for (row, samples) in samples.iter_mut().enumerate() {
        let (u, v) = (-(N as f32 - 1.0) / 2.0, row as f32 - (N as f32 - 1.0) / 2.0);
        level.sample_line(
            [centre[0] + u * dx - v * dy, centre[1] + u * dy + v * dx],
            [dx, dy],
            samples,
        );
    }
    samples
}

/// How much of the gradient at a sample goes in each of `D` directions; one gets nothing from 45 degrees away.
#[inline]
fn votes<const N: usize, const D: usize>(samples: &[[f32; N]; N], x: usize, y: usize, turns: &Turns<D>) -> [f32; D] {
    let (gx, gy) = (
        samples[y][x + 1] - samples[y][x - 1],
        samples[y + 1][x] - samples[y - 1][x],
    );
    let floor = (gx * gx + gy * gy).sqrt() * FRAC_1_SQRT_2;
    let mut votes = [0.0; D];
    for (i, vote) in votes.iter_mut().enumerate() {
        let along = gx * turns[0][i] + gy * turns[1][i] - floor;
        *vote = if along > 0.0 { along } else { 0.0 };
    }
    votes
}

#[inline]
fn add<const D: usize>(sums: &mut [f32; D], values: &[f32; D], weight: f32) {
    sums.iter_mut()
        .zip(values)
        .for_each(|(sum, value)| *sum += weight * value);
}

/// The main direction of the gradients around a blob.
fn axis(level: &Plane, blob: &Blob) -> Point {
    const N: usize = AXIS_SAMPLES.0;
    let (samples, turns) = (
        square::<N>(level, blob.place, [blob.sigma * AXIS_SAMPLES.1, 0.0]),
        TURNS.0,
    );
    let (mut sums, middle) = ([0.0; AXES], (N / 2) as f32);
    for y in 1..N - 1 {
        for x in 1..N - 1 {
            let weight = 1.0 - ((x as f32 - middle).powi(2) + (y as f32 - middle).powi(2)) / middle.powi(2);
            add(&mut sums, &votes(&samples, x, y, &turns), weight.max(0.0));
        }
    }
    let best = (0..AXES).fold(0, |best, i| if sums[i] > sums[best] { i } else { best });
    let (before, after) = (sums[(best + AXES - 1) % AXES], sums[(best + 1) % AXES]);
    let between = (after - before) / (2.0 * (2.0 * sums[best] - before - after)).max(f32::EPSILON);
    unit(TAU * (best as f32 + between) / AXES as f32)
}

fn descriptor(level: &Plane, place: Point, axis: Point) -> [u8; CELLS * CELLS * DIRECTIONS] {
    const N: usize = SAMPLES.0;
    let samples = square::<N>(level, place, axis.map(|part| part * SAMPLES.1));
    let turns = TURNS.1;
    // Each sample is shared between the two nearest cells; a rim of cells takes what falls outside.
    let shares = |i: usize| ((i + 1) / 3, ((i + 1) % 3) as f32 / 3.0);
    let mut cells = [[[0.0; DIRECTIONS]; CELLS + 2]; CELLS + 2];
    for y in 1..N - 1 {
        let mut row = [[0.0; DIRECTIONS]; CELLS + 2];
        for x in 1..N - 1 {
            let (votes, (cell, share)) = (votes(&samples, x, y, &turns), shares(x));
            add(&mut row[cell], &votes, 1.0 - share);
            add(&mut row[cell + 1], &votes, share);
        }
        let (cell, share) = shares(y);
        for (x, votes) in row.iter().enumerate() {
            add(&mut cells[cell][x], votes, 1.0 - share);
            add(&mut cells[cell + 1][x], votes, share);
        }
    }
    let inner: [[[f32; DIRECTIONS]; CELLS]; CELLS] = from_fn(|y| from_fn(|x| cells[y + 1][x + 1]));
    let inner = inner.as_flattened().as_flattened();
    let factor = TO_BYTES.powi(2) / inner.iter().sum::<f32>().max(f32::EPSILON);
    let mut descriptor = [0; CELLS * CELLS * DIRECTIONS];
    descriptor
        .iter_mut()
        .zip(inner)
        .for_each(|(byte, sum)| *byte = (sum * factor).sqrt() as u8);
    descriptor
}

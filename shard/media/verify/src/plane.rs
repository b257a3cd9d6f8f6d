//! One channel of a picture.

use crate::affine::Point;

/// A Gaussian is cut off after so many standard deviations.
const REACH: f32 = 2.5;

/// Values row by row, on a scale of 0 to 255. No side is 0.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Plane<T = f32> {
    pub(crate) width: usize,
    pub(crate) height: usize,
    pub(crate) values: Vec<T>,
}

impl<T: Copy> Plane<T> {
    pub(crate) fn from_fn(width: usize, height: usize, mut value: impl FnMut(usize, usize) -> T) -> Self {
        let mut values = Vec::with_capacity(width * height);
        (0..height).for_each(|y| values.extend((0..width).map(|x| value(x, y))));
        Self { width, height, values }
    }

    pub(crate) fn size(&self) -> Point {
        [self.width as f32, self.height as f32]
    }

    #[inline]
    pub(crate) fn at(&self, x: usize, y: usize) -> T {
        self.values[y * self.width + x]
    }

    #[inline]
    pub(crate) fn row(&self, y: usize) -> &[T] {
        &self.values[y * self.width..][..self.width]
    }

    pub(crate) fn map<U>(&self, change: impl Fn(T) -> U) -> Plane<U> {
        Plane {
            width: self.width,
            height: self.height,
            values: self.values.iter().copied().map(change).collect(),
        }
    }
}

impl Plane {
    /// The value between the pixels, bilinear; beyond the edge, that of the edge.
    #[inline]
    pub(crate) fn sample(&self, [x, y]: Point) -> f32 {
        let split = |at: f32, side: usize| {
            let (at, last) = ((at - 0.5).max(0.0), side as i32 - 1);
            let whole = (at as i32).min(last);
            (whole as usize, usize::from(whole < last), at - whole as f32)
        };
        let ((x, right, across), (y, below, down)) = (split(x, self.width), split(y, self.height));
        let along = |at: usize| self.values[at] + across * (self.values[at + right] - self.values[at]);
        let (upper, lower) = (along(y * self.width + x), along((y + below) * self.width + x));
        upper + down * (lower - upper)
    }

    /// Fills `out` with samples from `start` on, in steps of `step`.
    pub(crate) fn sample_line(&self, start: Point, step: Point, out: &mut [f32]) {
        let at = |i: usize| [start[0] + i as f32 * step[0], start[1] + i as f32 * step[1]];
        let is_inside = |point: Point| (0..2).all(|i| (1.0..self.size()[i] - 1.0).contains(&point[i]));
        if !(is_inside(start) && is_inside(at(out.len()))) {
            return out
                .iter_mut()
                .enumerate()
                .for_each(|(i, value)| *value = self.sample(at(i)));
        }
        // Away from the edge, fixed point with 16 bits of fraction takes half of the time.
        let fixed = |value: f32| (value * 65536.0) as isize;
        let (mut x, mut y, step) = (fixed(start[0] - 0.5), fixed(start[1] - 0.5), step.map(fixed));
        for value in out {
            let (across, down) = (f32::from(x as u16) / 65536.0, f32::from(y as u16) / 65536.0);
            let near = &self.values[(y >> 16) as usize * self.width + (x >> 16) as usize..][..self.width + 2];
            let along = |at: usize| near[at] + across * (near[at + 1] - near[at]);
            let (upper, lower) = (along(0), along(self.width));
            *value = upper + down * (lower - upper);
            (x, y) = (x + step[0], y + step[1]);
        }
    }

    /// Blurred by a Gaussian with this standard deviation in pixels.
    pub(crate) fn blurred(&self, sigma: f32) -> Self {
        let (width, radius) = (self.width, ((REACH * sigma).round() as usize).max(1));
        let mut kernel: Vec<f32> = (0..=radius)
            .map(|i| (-0.5 * (i as f32 / sigma.max(0.01)).powi(2)).exp())
            .collect();
        let sum = 2.0 * kernel.iter().sum::<f32>() - kernel[0];
        kernel.iter_mut().for_each(|weight| *weight /= sum);
        let (mut values, mut line) = (vec![0.0; self.values.len()], vec![0.0; width + 2 * radius]);
        for (y, out) in values.chunks_exact_mut(width).enumerate() {
            let rows = |i: usize| (self.row(y.saturating_sub(i)), self.row((y + i).min(self.height - 1)));
            convolve(&mut line[radius..radius + width], &kernel, rows);
            let (left, right) = (line[radius], line[radius + width - 1]);
            line[..radius].fill(left);
            line[radius + width..].fill(right);
            convolve(out, &kernel, |i| (&line[radius - i..], &line[radius + i..]));
        }
        Self { values, ..*self }
    }

    /// Made smaller with a tent filter.
    pub(crate) fn resized(&self, width: usize, height: usize) -> Self {
        let (columns, mut line) = (tents(self.width, width), vec![0.0; self.width]);
        let mut values = Vec::with_capacity(width * height);
        for (top, weights) in tents(self.height, height) {
            line.fill(0.0);
            for (y, weight) in (top..).zip(weights) {
                line.iter_mut()
                    .zip(self.row(y))
                    .for_each(|(sum, value)| *sum += weight * value);
            }
            let across = |(left, weights): &(usize, Vec<f32>)| -> f32 {
                weights
                    .iter()
                    .zip(&line[*left..])
                    .map(|(weight, value)| weight * value)
                    .sum()
            };
            values.extend(columns.iter().map(across));
        }
        Self { width, height, values }
    }

    /// The gradient in levels a pixel, at a pixel that is not at the edge.
    #[inline]
    pub(crate) fn gradient(&self, x: usize, y: usize) -> Point {
        [
            (self.at(x + 1, y) - self.at(x - 1, y)) / 2.0,
            (self.at(x, y + 1) - self.at(x, y - 1)) / 2.0,
        ]
    }

    pub(crate) fn mean(&self) -> f32 {
        self.values.iter().sum::<f32>() / self.values.len() as f32
    }
}

/// Applies a symmetric kernel; `pair` gives the values that lie so many steps before and after.
fn convolve<'a>(out: &mut [f32], kernel: &[f32], pair: impl Fn(usize) -> (&'a [f32], &'a [f32])) {
    out.iter_mut()
        .zip(pair(0).0)
        .for_each(|(sum, value)| *sum = kernel[0] * value);
    for (i, weight) in kernel.iter().enumerate().skip(1) {
        let (before, after) = pair(i);
        out.iter_mut()
            .zip(before)
            .zip(after)
            .for_each(|((sum, before), after)| *sum += weight * (before + after));
    }
}

/// For each new pixel, the first old one that it is made of, and the weights from there on.
fn tents(old: usize, new: usize) -> Vec<(usize, Vec<f32>)> {
    let step = old as f32 / new as f32;
    let reach = step.max(1.0);
    let tent = |i: usize| {
        let centre = (i as f32 + 0.5) * step;
        let pixels = (centre - reach + 0.5) as usize..((centre + reach + 0.5) as usize).min(old);
        let weight = |at: usize| (reach - (at as f32 + 0.5 - centre).abs()).max(0.0);
        let sum: f32 = pixels.clone().map(weight).sum();
        (pixels.start, pixels.map(|at| weight(at) / sum).collect())
    };
    (0..new).map(tent).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ramp_stays_where_it_is() {
        let ramp = Plane::from_fn(40, 30, |x, y| x as f32 + 0.5 + 2.0 * (y as f32 + 0.5));
        assert!((ramp.sample([10.25, 7.75]) - 25.75).abs() < 1e-3);
        assert!((ramp.blurred(2.0).sample([20.0, 15.0]) - 50.0).abs() < 1e-3);
        assert!((ramp.resized(20, 10).sample([10.0, 5.0]) - 50.0).abs() < 1e-3);
        assert_eq!(ramp.sample([-5.0, 99.0]), ramp.at(0, 29));
    }

    #[test]
    fn a_blur_spreads_as_far_as_asked() {
        let line = Plane::from_fn(41, 1, |x, _| f32::from(x == 20)).blurred(2.0);
        let variance: f32 = (0..41).map(|x| line.at(x, 0) * (x as f32 - 20.0).powi(2)).sum();
        assert!((variance - 4.0).abs() < 0.3, "{variance}");
    }
}

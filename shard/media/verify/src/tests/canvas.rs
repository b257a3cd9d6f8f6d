//! Draws pictures for the tests.

use crate::Picture;
use crate::affine::{Affine, Point, distance};
use crate::plane::Plane;

pub(super) type Colour = [f32; 3];
pub(super) const WHITE: Colour = [255.0; 3];
pub(super) const BLACK: Colour = [0.0; 3];

/// Red, green and blue.
#[derive(Clone)]
pub(super) struct Canvas([Plane; 3]);

/// Numbers from 0 to 1 that depend only on the seed.
pub(super) fn dice(seed: u64) -> impl FnMut() -> f32 {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    move || {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (state >> 40) as f32 / (1 << 24) as f32
    }
}

impl Canvas {
    pub(super) fn from_fn(width: usize, height: usize, colour: impl Fn(Point) -> Colour) -> Self {
        let pixels = Plane::from_fn(width, height, |x, y| colour([x as f32 + 0.5, y as f32 + 0.5]));
        Self([0, 1, 2].map(|channel| pixels.map(|pixel| pixel[channel])))
    }

    pub(super) fn plain(width: usize, height: usize, colour: Colour) -> Self {
        Self::from_fn(width, height, |_| colour)
    }

    /// A stand-in for a photo of 240 × 180 pixels: discs on discs, ever smaller.
    pub(super) fn scene(seed: u64) -> Self {
        let (mut roll, mut canvas) = (dice(seed), Self::plain(240, 180, [120.0; 3]));
        for i in 0..500 {
            let level = 50.0 + 110.0 * roll();
            let colour = [0; 3].map(|_| level + 50.0 * roll() - 25.0);
            canvas = canvas.disc(
                [240.0 * roll(), 180.0 * roll()],
                2.0 + 600.0 / (i as f32 + 12.0),
                colour,
            );
        }
        canvas.blurred(0.8)
    }

    pub(super) fn disc(mut self, centre: Point, radius: f32, colour: Colour) -> Self {
        let size = self.0[0].size();
        let near = |i: usize| (centre[i] - radius) as usize..(centre[i] + radius + 1.0).min(size[i]) as usize;
        for (x, y) in near(1).flat_map(|y| near(0).map(move |x| (x, y))) {
            if distance([x as f32 + 0.5, y as f32 + 0.5], centre) < radius {
                self.set(x, y, colour);
            }
        }
        self
    }

    pub(super) fn rectangle(mut self, [left, top, width, height]: [usize; 4], colour: Colour) -> Self {
        (0..width * height).for_each(|i| self.set(left + i % width, top + i / width, colour));
        self
    }

    /// A line of made-up letters, each of 3 × 5 dots of `dot` pixels.
    pub(super) fn words(mut self, seed: u64, [left, top]: [usize; 2], letters: usize, dot: usize, ink: Colour) -> Self {
        let mut roll = dice(seed);
        for (letter, i) in (0..letters).flat_map(|letter| (0..15).map(move |i| (letter, i))) {
            if roll() < 0.55 {
                self = self.rectangle([left + (5 * letter + i % 3) * dot, top + i / 3 * dot, dot, dot], ink);
            }
        }
        self
    }

    fn set(&mut self, x: usize, y: usize, colour: Colour) {
        self.0
            .iter_mut()
            .zip(colour)
            .for_each(|(plane, value)| plane.values[y * plane.width + x] = value);
    }

    pub(super) fn at(&self, point: Point) -> Colour {
        self.0.each_ref().map(|plane| plane.sample(point))
    }

    /// This picture, put on `ground` by `map`.
    pub(super) fn on(&self, ground: &Self, map: Affine) -> Self {
        let (back, size) = (map.inverse(), self.0[0].size());
        Self::from_fn(ground.0[0].width, ground.0[0].height, |point| {
            let ours = back.apply(point);
            if (0..2).all(|i| (0.0..size[i]).contains(&ours[i])) {
                self.at(ours)
            } else {
                ground.at(point)
            }
        })
    }

    pub(super) fn cut(&self, [left, top]: Point, width: usize, height: usize) -> Self {
        Self::from_fn(width, height, |[x, y]| self.at([x + left, y + top]))
    }

    pub(super) fn recoloured(&self, change: impl Fn(Colour) -> Colour) -> Self {
        Self::from_fn(self.0[0].width, self.0[0].height, |point| change(self.at(point)))
    }

    pub(super) fn blurred(&self, sigma: f32) -> Self {
        Self(self.0.each_ref().map(|plane| plane.blurred(sigma)))
    }

    pub(super) fn resized(&self, width: usize, height: usize) -> Self {
        Self(self.0.each_ref().map(|plane| plane.resized(width, height)))
    }

    pub(super) fn picture(&self) -> Picture {
        let pixel = |i: usize| self.0.each_ref().map(|plane| plane.values[i].round() as u8);
        let rgb: Vec<u8> = (0..self.0[0].values.len()).flat_map(pixel).collect();
        Picture::new(self.0[0].width as u32, self.0[0].height as u32, &rgb).unwrap()
    }
}

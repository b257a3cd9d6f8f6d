//! Draws synthetic images for the tests.

use crate::Thumbnail;
use crate::affine::{Affine, Point, distance};
use crate::plane::Plane;

/// Red, green and blue, each from 0 to 255.
pub(super) type Color = [f32; 3];
pub(super) const WHITE: Color = [255.0; 3];
pub(super) const BLACK: Color = [0.0; 3];

/// An RGB image with floating-point pixels.
#[derive(Clone)]
pub(super) struct Canvas {
    channels: [Plane; 3],
}

/// Returns a linear congruential generator of numbers that are uniformly distributed from 0 to 1.
fn seeded_random(seed: u64) -> impl FnMut() -> f32 {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    move || {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (state >> 40) as f32 / (1 << 24) as f32
    }
}

impl Canvas {
    /// Creates an image by evaluating `color_at` at the center of each pixel.
    pub(super) fn from_fn(width: usize, height: usize, color_at: impl Fn(Point) -> Color) -> Self {
        let pixels = Plane::from_fn(width, height, |x, y| color_at([x as f32 + 0.5, y as f32 + 0.5]));
        Self {
            channels: [0, 1, 2].map(|channel| pixels.map(|pixel| pixel[channel])),
        }
    }

    pub(super) fn solid(width: usize, height: usize, color: Color) -> Self {
        Self::from_fn(width, height, |_| color)
    }

    /// Creates a photo-like image of 240 x 180 pixels from random overlapping disks of decreasing size (a "dead leaves"
    /// model).
    pub(super) fn scene(seed: u64) -> Self {
        let mut random = seeded_random(seed);
        let mut canvas = Self::solid(240, 180, [120.0; 3]);
        for i in 0..500 {
            let level = 50.0 + 110.0 * random();
            let color = [0; 3].map(|_| level + 50.0 * random() - 25.0);
            let center = [240.0 * random(), 180.0 * random()];
            let radius = 2.0 + 600.0 / (i as f32 + 12.0);
            canvas = canvas.with_disk(center, radius, color);
        }
        canvas.blurred(0.8)
    }

    pub(super) fn with_disk(mut self, center: Point, radius: f32, color: Color) -> Self {
        let size = self.size();
        let extent =
            |axis: usize| (center[axis] - radius) as usize..(center[axis] + radius + 1.0).min(size[axis]) as usize;
        for y in extent(1) {
            for x in extent(0) {
                if distance([x as f32 + 0.5, y as f32 + 0.5], center) < radius {
                    self.set_pixel(x, y, color);
                }
            }
        }
        self
    }

    pub(super) fn with_rectangle(mut self, [left, top, width, height]: [usize; 4], color: Color) -> Self {
        for y in top..top + height {
            for x in left..left + width {
                self.set_pixel(x, y, color);
            }
        }
        self
    }

    /// Draws a line of random glyphs. Each consists of 3 x 5 square dots with a side of `dot_size` pixels.
    pub(super) fn with_text(
        mut self,
        seed: u64,
        [left, top]: [usize; 2],
        glyph_count: usize,
        dot_size: usize,
        color: Color,
    ) -> Self {
        let mut random = seeded_random(seed);
        for glyph in 0..glyph_count {
            for dot in 0..15 {
                if random() < 0.55 {
                    let x = left + (5 * glyph + dot % 3) * dot_size;
                    let y = top + dot / 3 * dot_size;
                    self = self.with_rectangle([x, y, dot_size, dot_size], color);
                }
            }
        }
        self
    }

    fn set_pixel(&mut self, x: usize, y: usize, color: Color) {
        for (plane, value) in self.channels.iter_mut().zip(color) {
            plane.values[y * plane.width + x] = value;
        }
    }

    fn width(&self) -> usize {
        self.channels[0].width
    }

    fn height(&self) -> usize {
        self.channels[0].height
    }

    fn size(&self) -> Point {
        self.channels[0].size()
    }

    /// Returns the bilinearly interpolated color at a point.
    pub(super) fn sample(&self, point: Point) -> Color {
        self.channels.each_ref().map(|plane| plane.sample(point))
    }

    /// Returns `background` with this image pasted onto it. `transform` maps pixels of this image to the background.
    pub(super) fn pasted_on(&self, background: &Self, transform: Affine) -> Self {
        let inverse = transform.inverse();
        let size = self.size();
        Self::from_fn(background.width(), background.height(), |point| {
            let source = inverse.apply(point);
            if (0..2).all(|axis| (0.0..size[axis]).contains(&source[axis])) {
                self.sample(source)
            } else {
                background.sample(point)
            }
        })
    }

    pub(super) fn cropped(&self, [left, top]: Point, width: usize, height: usize) -> Self {
        Self::from_fn(width, height, |[x, y]| self.sample([x + left, y + top]))
    }

    /// Repeats this image until it fills the given size.
    pub(super) fn tiled(&self, width: usize, height: usize) -> Self {
        let [tile_width, tile_height] = self.size();
        Self::from_fn(width, height, |[x, y]| self.sample([x % tile_width, y % tile_height]))
    }

    pub(super) fn map_colors(&self, convert: impl Fn(Color) -> Color) -> Self {
        Self::from_fn(self.width(), self.height(), |point| convert(self.sample(point)))
    }

    /// Multiplies all channels by `gain`, and clips them at 255.
    pub(super) fn with_gain(&self, gain: f32) -> Self {
        self.map_colors(|color| color.map(|value| (value * gain).min(255.0)))
    }

    pub(super) fn blurred(&self, sigma: f32) -> Self {
        Self {
            channels: self.channels.each_ref().map(|plane| plane.blurred(sigma)),
        }
    }

    pub(super) fn resized(&self, width: usize, height: usize) -> Self {
        Self {
            channels: self.channels.each_ref().map(|plane| plane.resized(width, height)),
        }
    }

    pub(super) fn to_thumbnail(&self) -> Thumbnail {
        let pixel = |index: usize| self.channels.each_ref().map(|plane| plane.values[index].round() as u8);
        let rgb: Vec<u8> = (0..self.width() * self.height()).flat_map(pixel).collect();
        Thumbnail::from_rgb(self.width() as u32, self.height() as u32, &rgb).unwrap()
    }
}

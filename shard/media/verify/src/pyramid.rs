//! An image pyramid (mipmap) for resampling at any scale. See Williams, "Pyramidal parametrics" (1983).

use std::iter::successors;

use crate::affine::Affine;
use crate::plane::Plane;

/// A level is halved again only if both of its sides have at least this many pixels.
const MIN_SIDE_TO_HALVE: usize = 8;

/// A plane (a single-channel image) at successively halved resolutions.
#[derive(Debug)]
pub(crate) struct Pyramid {
    /// The levels, starting with the full resolution.
    levels: Vec<Plane>,
}

impl Pyramid {
    pub(crate) fn new(plane: Plane) -> Self {
        let halve = |level: &Plane| {
            let is_large_enough = level.width.min(level.height) >= MIN_SIDE_TO_HALVE;
            is_large_enough.then(|| level.resized(level.width / 2, level.height / 2))
        };
        Self {
            levels: successors(Some(plane), halve).collect(),
        }
    }

    /// Samples a plane of `width` x `height` pixels from the level that is closest in scale.
    /// `output_to_image` maps the pixels of the returned plane to pixels of the full-resolution image.
    pub(crate) fn resample(&self, output_to_image: Affine, [width, height]: [usize; 2]) -> Plane {
        // Level `n` is downscaled by a factor of 2^n. Adding 0.5 rounds to the nearest level.
        let nearest_level = (output_to_image.scale().log2() + 0.5) as usize;
        let level = &self.levels[nearest_level.min(self.levels.len() - 1)];
        let image_to_level = Affine::scaling([0, 1].map(|axis| level.size()[axis] / self.levels[0].size()[axis]));
        let output_to_level = output_to_image.then(image_to_level);

        let mut values = vec![0.0; width * height];
        for (y, row) in values.chunks_exact_mut(width).enumerate() {
            // Pixel centers lie at half-integer coordinates.
            let start = output_to_level.apply([0.5, y as f32 + 0.5]);
            level.sample_line(start, output_to_level.x_step(), row);
        }
        Plane { width, height, values }
    }
}

//! A picture at any scale, after Williams, "Pyramidal parametrics" (1983).

use std::iter::successors;

use crate::affine::Affine;
use crate::plane::Plane;

/// A plane, halved again and again.
#[derive(Debug)]
pub(crate) struct Pyramid(Vec<Plane>);

impl Pyramid {
    pub(crate) fn new(plane: Plane) -> Self {
        let halved = |plane: &Plane| {
            (plane.width.min(plane.height) >= 8).then(|| plane.resized(plane.width / 2, plane.height / 2))
        };
        Self(successors(Some(plane), halved).collect())
    }

    /// So many columns and rows of cells, which `map` puts on the picture.
    pub(super) fn view(&self, map: Affine, [width, height]: [usize; 2]) -> Plane {
        let level = &self.0[((map.scale().log2() + 0.5) as usize).min(self.0.len() - 1)];
        let map = map.then(Affine::scaling([0, 1].map(|i| level.size()[i] / self.0[0].size()[i])));
        let mut values = vec![0.0; width * height];
        for (y, row) in values.chunks_exact_mut(width).enumerate() {
            level.sample_line(map.apply([0.5, y as f32 + 0.5]), [map.0[0], map.0[1]], row);
        }
        Plane { width, height, values }
    }
}

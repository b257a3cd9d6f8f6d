//! Affine maps of the plane. In pixels, the centre of the first pixel is (0.5, 0.5).

/// From so many degrees, a picture is turned.
const TURNED: f32 = 0.7;

/// x and y.
pub(crate) type Point = [f32; 2];

/// The distance of two points.
#[inline]
pub(crate) fn distance(p: Point, q: Point) -> f32 {
    ((p[0] - q[0]).powi(2) + (p[1] - q[1]).powi(2)).sqrt()
}

/// The corners of a rectangle of this size at the origin.
pub(crate) fn corners([width, height]: Point) -> [Point; 4] {
    [[0.0, 0.0], [width, 0.0], [0.0, height], [width, height]]
}

/// `[a, b, c, d, e, f]` takes (x, y) to (a x + c y + e, b x + d y + f).
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Affine(pub(crate) [f32; 6]);

impl Affine {
    pub(crate) const IDENTITY: Self = Self([1.0, 0.0, 0.0, 1.0, 0.0, 0.0]);

    pub(crate) fn scaling([x, y]: Point) -> Self {
        Self([x, 0.0, 0.0, y, 0.0, 0.0])
    }

    pub(crate) fn shift([x, y]: Point) -> Self {
        Self([1.0, 0.0, 0.0, 1.0, x, y])
    }

    #[inline]
    pub(crate) fn apply(self, [x, y]: Point) -> Point {
        let [a, b, c, d, e, f] = self.0;
        [a * x + c * y + e, b * x + d * y + f]
    }

    /// This map, and after it `next`.
    pub(crate) fn then(self, next: Self) -> Self {
        let ([a, b, c, d, e, f], [p, q, r, s, ..]) = (self.0, next.0);
        let [e, f] = next.apply([e, f]);
        Self([p * a + r * b, q * a + s * b, p * c + r * d, q * c + s * d, e, f])
    }

    pub(crate) fn inverse(self) -> Self {
        let ([a, b, c, d, e, f], det) = (self.0, self.determinant());
        Self([d, -b, -c, a, c * f - d * e, b * e - a * f].map(|value| value / det))
    }

    fn determinant(self) -> f32 {
        self.0[0] * self.0[3] - self.0[1] * self.0[2]
    }

    /// By how much lengths grow, on average.
    pub(crate) fn scale(self) -> f32 {
        self.determinant().abs().sqrt()
    }

    pub(crate) fn mirrors(self) -> bool {
        self.determinant() < 0.0
    }

    pub(crate) fn turns(self) -> bool {
        self.turn() > TURNED
    }

    /// Whether it turns by right angles at most.
    pub(crate) fn is_upright(self) -> bool {
        (self.turn() + TURNED) % 90.0 <= 2.0 * TURNED
    }

    /// The angle by which it turns, in degrees from 0 to 180, apart from mirroring left and right.
    fn turn(self) -> f32 {
        self.0[2].atan2(self.0[3]).abs().to_degrees()
    }

    /// By which share lengths grow more in one direction than in another; 0 if shapes are kept.
    pub(crate) fn distortion(self) -> f32 {
        let [a, b, c, d, ..] = self.0;
        let (turning, mirroring) = ((a + d).hypot(b - c), (a - d).hypot(b + c));
        2.0 * turning.min(mirroring) / turning.max(mirroring)
    }

    /// The farthest that it moves a point of a rectangle of this size.
    pub(crate) fn largest_move(self, size: Point) -> f32 {
        corners(size)
            .into_iter()
            .map(|corner| distance(corner, self.apply(corner)))
            .fold(0.0, f32::max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_map_and_its_inverse_move_nothing() {
        let map = Affine([0.5, 2.0, -1.5, 0.25, 7.0, -3.0]);
        assert!(map.then(map.inverse()).largest_move([100.0, 100.0]) < 1e-3);
        assert_eq!(
            Affine::shift([1.0, 2.0])
                .then(Affine::scaling([2.0, 3.0]))
                .apply([1.0, 1.0]),
            [4.0, 9.0]
        );
    }

    #[test]
    fn mirroring_neither_turns_nor_distorts() {
        let mirror = Affine::scaling([-2.0, 2.0]);
        assert_eq!(
            (mirror.mirrors(), mirror.turn(), mirror.distortion(), mirror.scale()),
            (true, 0.0, 0.0, 2.0)
        );
        assert!((Affine::scaling([1.0, 1.1]).distortion() - 0.095).abs() < 0.001);
    }
}

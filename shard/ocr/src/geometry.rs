//! Turned rectangles around sets of points. Pure.

use omma_proto::v1::BoundingBox;

/// Across and down, in pixels.
pub(crate) type Point = [f32; 2];

fn minus(a: Point, b: Point) -> Point {
    [a[0] - b[0], a[1] - b[1]]
}

fn dot(a: Point, b: Point) -> f32 {
    a[0] * b[0] + a[1] * b[1]
}

fn distance(a: Point, b: Point) -> f32 {
    dot(minus(a, b), minus(a, b)).sqrt()
}

/// The corners of the convex hull of whole-numbered points (Andrew's monotone chain).
fn hull(mut points: Vec<Point>) -> Vec<Point> {
    points.sort_by(|a, b| a[0].total_cmp(&b[0]).then(a[1].total_cmp(&b[1])));
    let mut hull = Vec::new();
    for _ in 0..2 {
        let start = hull.len();
        for &point in &points {
            while let [.., a, b] = hull[start..]
                && dot(minus(b, a), [point[1] - a[1], a[0] - point[0]]) <= 0.0
            {
                hull.pop();
            }
            hull.push(point);
        }
        hull.pop();
        points.reverse();
    }
    hull
}

/// A rectangle in any direction.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rectangle {
    /// Of unit length, along its sides.
    axes: [Point; 2],
    /// Where it begins and ends on each axis.
    spans: [[f32; 2]; 2],
}

impl Rectangle {
    /// The smallest one around whole-numbered points. One of its sides lies on their hull. `None` for a single point.
    pub(crate) fn around(points: Vec<Point>) -> Option<Self> {
        let hull = hull(points);
        let along = |(&a, &b): (&Point, &Point)| {
            let [x, y] = minus(b, a).map(|part| part / distance(a, b));
            let span = |axis| {
                hull.iter()
                    .map(|point| dot(*point, axis))
                    .fold([f32::MAX, f32::MIN], |[from, to], at| [from.min(at), to.max(at)])
            };
            Self {
                axes: [[x, y], [-y, x]],
                spans: [[x, y], [-y, x]].map(span),
            }
        };
        let edges = hull.iter().zip(hull.iter().cycle().skip(1)).filter(|(a, b)| a != b);
        edges.map(along).min_by(|a, b| a.area().total_cmp(&b.area()))
    }

    pub(crate) fn sides(self) -> [f32; 2] {
        self.spans.map(|[from, to]| to - from)
    }

    pub(crate) fn area(self) -> f32 {
        self.sides().iter().product()
    }

    /// With a margin on each side.
    pub(crate) fn grown(self, margin: f32) -> Self {
        Self {
            spans: self.spans.map(|[from, to]| [from - margin, to + margin]),
            ..self
        }
    }

    pub(crate) fn contains(self, point: Point) -> bool {
        self.axes
            .iter()
            .zip(self.spans)
            .all(|(axis, [from, to])| (from..=to).contains(&dot(point, *axis)))
    }

    /// Its corners.
    pub(crate) fn quad(self) -> Quad {
        let ([a, b], [along, across]) = (self.axes, self.spans);
        let corner = |i: usize| [0, 1].map(|at| a[at] * along[i / 2] + b[at] * across[i % 2]);
        let mut corners = [0, 1, 2, 3].map(corner);
        corners.sort_by(|a, b| a[0].total_cmp(&b[0]));
        let upper_first = |a: Point, b: Point| if a[1] <= b[1] { (a, b) } else { (b, a) };
        let ((top_left, bottom_left), (top_right, bottom_right)) =
            (upper_first(corners[0], corners[1]), upper_first(corners[2], corners[3]));
        Quad([top_left, top_right, bottom_right, bottom_left])
    }
}

/// Four corners, clockwise from the top left one.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Quad(pub(crate) [Point; 4]);

impl Quad {
    /// Its width and height when it is straightened.
    pub(crate) fn size(self) -> (u32, u32) {
        let [a, b, c, d] = self.0;
        (
            distance(a, b).max(distance(c, d)) as u32,
            distance(a, d).max(distance(b, c)) as u32,
        )
    }

    /// The rectangle around all that is within `margin` of it, on the grid of pixels: its corners are cut to whole numbers, and each
    /// becomes an arc of whole-numbered points. PP-OCR does so, and one pixel more or less changes what is read of poor print.
    pub(crate) fn offset(self, margin: f32) -> Option<Rectangle> {
        /// How far a chord may be from its arc, in pixels.
        const TOLERANCE: f32 = 0.25;
        // A whole number may have become a little less.
        let corners = self.0.map(|corner| corner.map(|at| (at + 1e-3).trunc()));
        let outward = |edge: usize| {
            let [x, y] = minus(corners[(edge + 1) % 4], corners[edge % 4]);
            (-x).atan2(y)
        };
        let step = 2.0 * (1.0 - TOLERANCE / margin.max(1.0)).acos();
        let arc = |corner: usize| {
            let (from, to, [x, y]) = (outward(corner + 3), outward(corner), corners[corner]);
            let steps = ((to - from).rem_euclid(std::f32::consts::TAU) / step).round().max(1.0) as u16;
            let angles = (0..steps).map(move |count| from + f32::from(count) * step).chain([to]);
            angles.map(move |angle| [(x + margin * angle.cos()).round(), (y + margin * angle.sin()).round()])
        };
        Rectangle::around((0..4).flat_map(arc).collect())
    }

    /// The point at these shares of its width and height, in perspective (Heckbert 1989, "Fundamentals of texture mapping", 2.2.3).
    pub(crate) fn at(self, across: f32, down: f32) -> Point {
        let ([a, b, c, d], cross) = (self.0, |a: Point, b: Point| a[0] * b[1] - a[1] * b[0]);
        let (right, bottom, skew) = (minus(b, c), minus(d, c), minus(minus(a, b), minus(d, c)));
        let [g, h] = [cross(skew, bottom), cross(right, skew)].map(|own| own / cross(right, bottom));
        // A triangle, as at the edge of a picture, has no perspective.
        let [g, h] = if g + h > -1.0 && g > -1.0 && h > -1.0 && (g + h).is_finite() {
            [g, h]
        } else {
            [0.0; 2]
        };
        let along = |at: usize| (b[at] - a[at]) * (1.0 + g) * across + (d[at] - a[at]) * (1.0 + h) * down;
        [0, 1].map(|at| a[at] + along(at) / (g * across + h * down + 1.0))
    }

    /// The least and the greatest coordinates.
    pub(crate) fn extremes(self) -> [Point; 2] {
        [f32::min, f32::max].map(|pick| {
            self.0
                .iter()
                .fold(self.0[0], |known, own| [pick(known[0], own[0]), pick(known[1], own[1])])
        })
    }

    /// The upright box around it in a picture of this size.
    pub(crate) fn bounds(self, (width, height): (u32, u32)) -> BoundingBox {
        let [[left, top], [right, bottom]] = self.extremes().map(|[x, y]| [x / width as f32, y / height as f32]);
        BoundingBox {
            left,
            top,
            width: right - left,
            height: bottom - top,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_slanted_line_gets_a_slanted_rectangle() {
        let points = (0..=10).flat_map(|step| {
            [
                [4.0 * step as f32, 3.0 * step as f32],
                [4.0 * step as f32 - 3.0, 3.0 * step as f32 + 4.0],
            ]
        });
        let quad = Rectangle::around(points.collect()).unwrap().quad();
        assert_eq!(
            quad.0.map(|corner| corner.map(f32::round)),
            [[0.0, 0.0], [40.0, 30.0], [37.0, 34.0], [-3.0, 4.0]]
        );
        assert!(Rectangle::around(vec![[1.0, 1.0]; 2]).is_none());
    }

    proptest! {
        #[test]
        fn it_has_all_points_and_is_no_larger_than_an_upright_one(points in prop::collection::vec([0u8..40, 0u8..40], 2..30)) {
            let points = Vec::from_iter(points.into_iter().map(|point| point.map(f32::from)));
            let Some(found) = Rectangle::around(points.clone()) else { return Ok(()) };
            prop_assert!(points.iter().all(|point| found.grown(0.01).contains(*point)));
            let side = |at: usize| points.iter().map(|p| p[at]).fold(0.0, f32::max) - points.iter().map(|p| p[at]).fold(40.0, f32::min);
            prop_assert!(found.area() <= side(0) * side(1) + 0.01);
        }
    }
}

//! Convex hulls, minimum-area rectangles and quadrilaterals, in pixel coordinates.

use std::f32::consts::TAU;

use omma_proto::v1::BoundingBox;

/// The maximum distance, in pixels, between a circular arc and the polygon that approximates it.
const ARC_TOLERANCE: f32 = 0.25;
/// This is added before truncating a coordinate, because rounding errors can leave an integer slightly too small.
const TRUNCATION_EPSILON: f32 = 1e-3;

/// A point or vector `[x, y]`. The y axis points down.
pub(crate) type Point = [f32; 2];

fn subtract(a: Point, b: Point) -> Point {
    [a[0] - b[0], a[1] - b[1]]
}

fn dot(a: Point, b: Point) -> f32 {
    a[0] * b[0] + a[1] * b[1]
}

fn cross(a: Point, b: Point) -> f32 {
    a[0] * b[1] - a[1] * b[0]
}

fn distance(a: Point, b: Point) -> f32 {
    let difference = subtract(a, b);
    dot(difference, difference).sqrt()
}

/// Returns the vertices of the convex hull, by Andrew's monotone chain algorithm. The coordinates must be integers, so
/// that the orientation tests are exact.
fn convex_hull(mut points: Vec<Point>) -> Vec<Point> {
    points.sort_by(|a, b| a[0].total_cmp(&b[0]).then(a[1].total_cmp(&b[1])));

    // Build one chain from left to right, and the other from right to left.
    let mut hull = Vec::new();
    for _ in 0..2 {
        let chain_start = hull.len();
        for &point in &points {
            while let [.., a, b] = hull[chain_start..]
                && cross(subtract(b, a), subtract(point, a)) <= 0.0
            {
                hull.pop();
            }
            hull.push(point);
        }
        // The last point of each chain is the first point of the other.
        hull.pop();
        points.reverse();
    }
    hull
}

/// A rectangle with any orientation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RotatedRect {
    /// Two perpendicular unit vectors that are parallel to the sides.
    axes: [Point; 2],
    /// The interval `[min, max]` that the rectangle covers when it is projected onto each axis.
    intervals: [[f32; 2]; 2],
}

impl RotatedRect {
    /// Returns the minimum-area rectangle that encloses points with integer coordinates, or `None` if there are fewer
    /// than two distinct points.
    pub(crate) fn min_area_rect(points: Vec<Point>) -> Option<Self> {
        // One side of the optimal rectangle is collinear with an edge of the convex hull.
        let hull = convex_hull(points);
        let edges = hull.iter().zip(hull.iter().cycle().skip(1));
        edges
            .filter(|(start, end)| start != end)
            .map(|(&start, &end)| {
                let direction = subtract(end, start).map(|component| component / distance(start, end));
                Self::enclosing(&hull, direction)
            })
            .min_by(|a, b| a.area().total_cmp(&b.area()))
    }

    /// Returns the smallest rectangle that encloses `points` and has a side parallel to the unit vector `[x, y]`.
    fn enclosing(points: &[Point], [x, y]: Point) -> Self {
        let axes = [[x, y], [-y, x]];
        let intervals = axes.map(|axis| {
            let projections = points.iter().map(|&point| dot(point, axis));
            projections.fold([f32::MAX, f32::MIN], |[min, max], value| {
                [min.min(value), max.max(value)]
            })
        });
        Self { axes, intervals }
    }

    pub(crate) fn side_lengths(self) -> [f32; 2] {
        self.intervals.map(|[min, max]| max - min)
    }

    pub(crate) fn area(self) -> f32 {
        self.side_lengths().iter().product()
    }

    /// Returns the rectangle with each side moved outward by `margin`.
    pub(crate) fn expanded(self, margin: f32) -> Self {
        Self {
            axes: self.axes,
            intervals: self.intervals.map(|[min, max]| [min - margin, max + margin]),
        }
    }

    pub(crate) fn contains(self, point: Point) -> bool {
        self.axes
            .iter()
            .zip(self.intervals)
            .all(|(&axis, [min, max])| (min..=max).contains(&dot(point, axis)))
    }

    /// Returns the corners. The two with the smallest x coordinates form the left side of the quad.
    pub(crate) fn to_quad(self) -> Quad {
        let [u_axis, v_axis] = self.axes;
        let [[u_min, u_max], [v_min, v_max]] = self.intervals;
        let corner = |u: f32, v: f32| [u_axis[0] * u + v_axis[0] * v, u_axis[1] * u + v_axis[1] * v];
        let mut corners = [
            corner(u_min, v_min),
            corner(u_min, v_max),
            corner(u_max, v_min),
            corner(u_max, v_max),
        ];
        corners.sort_by(|a, b| a[0].total_cmp(&b[0]));

        let top_first = |a: Point, b: Point| if a[1] <= b[1] { [a, b] } else { [b, a] };
        let [top_left, bottom_left] = top_first(corners[0], corners[1]);
        let [top_right, bottom_right] = top_first(corners[2], corners[3]);
        Quad([top_left, top_right, bottom_right, bottom_left])
    }
}

/// A quadrilateral, with its corners in clockwise order from the top left.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Quad(pub(crate) [Point; 4]);

impl Quad {
    /// Returns the width and height, in whole pixels, of the upright rectangle to which the quad is rectified.
    pub(crate) fn rectified_size(self) -> (u32, u32) {
        let [top_left, top_right, bottom_right, bottom_left] = self.0;
        let width = distance(top_left, top_right).max(distance(bottom_right, bottom_left));
        let height = distance(top_left, bottom_left).max(distance(top_right, bottom_right));
        (width as u32, height as u32)
    }

    /// Returns the smaller of the rectified width and height.
    pub(crate) fn shorter_side(self) -> u32 {
        let (width, height) = self.rectified_size();
        width.min(height)
    }

    /// Offsets the quad outward by `margin` with round joins, and returns the minimum-area rectangle around the result.
    ///
    /// The corners are truncated to integers, and the points of each join are rounded to integers. This matches PP-OCR
    /// exactly, because a shift by one pixel can change the result for low-quality print.
    pub(crate) fn offset(self, margin: f32) -> Option<RotatedRect> {
        let corners = self
            .0
            .map(|corner| corner.map(|coordinate| (coordinate + TRUNCATION_EPSILON).trunc()));
        // Edge `i` leads from corner `i` to the next corner.
        let outward_normal_angle = |edge: usize| {
            let [dx, dy] = subtract(corners[(edge + 1) % 4], corners[edge]);
            (-dx).atan2(dy)
        };
        // The largest angle whose chord stays within `ARC_TOLERANCE` of an arc with the radius `margin`.
        let angle_step = 2.0 * (1.0 - ARC_TOLERANCE / margin.max(1.0)).acos();

        // Draw an arc around each corner, from the normal of the previous edge to the normal of the next edge.
        let mut outline = Vec::new();
        for (index, [x, y]) in corners.into_iter().enumerate() {
            let start_angle = outward_normal_angle((index + 3) % 4);
            let end_angle = outward_normal_angle(index);
            let step_count = ((end_angle - start_angle).rem_euclid(TAU) / angle_step)
                .round()
                .max(1.0) as u16;

            let angles = (0..step_count).map(|step| start_angle + f32::from(step) * angle_step);
            for angle in angles.chain([end_angle]) {
                outline.push([(x + margin * angle.cos()).round(), (y + margin * angle.sin()).round()]);
            }
        }
        RotatedRect::min_area_rect(outline)
    }

    /// Maps the point `(u, v)` of the unit square into the quad by a perspective transform. See Heckbert, "Fundamentals
    /// of texture mapping and image warping" (1989), section 2.2.3, whose coefficients `g` and `h` are used here.
    pub(crate) fn point_at(self, u: f32, v: f32) -> Point {
        let [top_left, top_right, bottom_right, bottom_left] = self.0;
        let right_edge = subtract(top_right, bottom_right);
        let bottom_edge = subtract(bottom_left, bottom_right);
        // This vector is zero for a parallelogram.
        let skew = subtract(subtract(top_left, top_right), bottom_edge);

        let determinant = cross(right_edge, bottom_edge);
        let mut g = cross(skew, bottom_edge) / determinant;
        let mut h = cross(right_edge, skew) / determinant;
        // Clamping its corners to the image can degenerate a quad to a triangle. The denominator `g u + h v + 1` is
        // then not positive at every corner, so fall back to an affine transform, for which `g` and `h` are 0.
        let is_valid = g + h > -1.0 && g > -1.0 && h > -1.0 && (g + h).is_finite();
        if !is_valid {
            g = 0.0;
            h = 0.0;
        }

        [0, 1].map(|axis| {
            let horizontal = (top_right[axis] - top_left[axis]) * (1.0 + g) * u;
            let vertical = (bottom_left[axis] - top_left[axis]) * (1.0 + h) * v;
            top_left[axis] + (horizontal + vertical) / (g * u + h * v + 1.0)
        })
    }

    /// Returns the top left and the bottom right corner of the axis-aligned bounding box.
    pub(crate) fn bounds(self) -> [Point; 2] {
        let mut min = self.0[0];
        let mut max = self.0[0];
        for [x, y] in self.0 {
            min = [min[0].min(x), min[1].min(y)];
            max = [max[0].max(x), max[1].max(y)];
        }
        [min, max]
    }

    /// Returns the axis-aligned bounding box, in fractions (0 to 1) of an image with the given width and height.
    pub(crate) fn normalized_bounding_box(self, (width, height): (u32, u32)) -> BoundingBox {
        let [[left, top], [right, bottom]] = self.bounds().map(|[x, y]| [x / width as f32, y / height as f32]);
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
    fn min_area_rect_follows_a_slanted_line() {
        let mut points = Vec::new();
        for step in 0..=10 {
            let x = 4.0 * step as f32;
            let y = 3.0 * step as f32;
            points.extend([[x, y], [x - 3.0, y + 4.0]]);
        }

        let Quad(corners) = RotatedRect::min_area_rect(points).unwrap().to_quad();

        let rounded = corners.map(|corner| corner.map(f32::round));
        assert_eq!(rounded, [[0.0, 0.0], [40.0, 30.0], [37.0, 34.0], [-3.0, 4.0]]);
    }

    #[test]
    fn single_point_has_no_min_area_rect() {
        assert!(RotatedRect::min_area_rect(vec![[1.0, 1.0]; 2]).is_none());
    }

    proptest! {
        #[test]
        fn min_area_rect_contains_all_points_and_is_no_larger_than_their_bounding_box(
            points in prop::collection::vec([0u8..40, 0u8..40], 2..30),
        ) {
            let points: Vec<Point> = points.into_iter().map(|point| point.map(f32::from)).collect();
            let Some(rect) = RotatedRect::min_area_rect(points.clone()) else {
                return Ok(());
            };

            prop_assert!(points.iter().all(|&point| rect.expanded(0.01).contains(point)));

            let extent = |axis: usize| {
                let coordinates = points.iter().map(|point| point[axis]);
                coordinates.clone().fold(0.0, f32::max) - coordinates.fold(40.0, f32::min)
            };
            prop_assert!(rect.area() <= extent(0) * extent(1) + 0.01);
        }
    }
}

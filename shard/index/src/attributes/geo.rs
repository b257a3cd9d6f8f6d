//! Geo-radius filters. A location consists of two attributes, `NAME.latitude` and `NAME.longitude`, in degrees.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;

use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, WithinCondition};
use roaring::RoaringBitmap;

use super::column::Column;

/// The mean radius of the Earth.
const EARTH_RADIUS_METERS: f64 = 6_371_008.8;
/// Widens the band of candidate latitudes, so that rounding errors cannot exclude a match.
const MARGIN_DEGREES: f64 = 1e-6;

/// Returns the names of the latitude and longitude attributes.
fn attribute_names(circle: &WithinCondition) -> [String; 2] {
    ["latitude", "longitude"].map(|part| format!("{}.{part}", circle.attribute))
}

/// Whether a point is inside the circle, by the haversine formula for the great-circle distance.
fn contains(circle: &WithinCondition, latitude: f64, longitude: f64) -> bool {
    let haversine = |degrees: f64| (degrees.to_radians() / 2.0).sin().powi(2);
    let latitude_term = haversine(latitude - circle.latitude);
    let longitude_term =
        latitude.to_radians().cos() * circle.latitude.to_radians().cos() * haversine(longitude - circle.longitude);

    let central_angle = 2.0 * (latitude_term + longitude_term).sqrt().min(1.0).asin();
    latitude.abs() <= 90.0 && central_angle * EARTH_RADIUS_METERS <= circle.meters
}

/// Whether a record with these `attributes` has a location inside the circle.
pub(super) fn matches(circle: &WithinCondition, attributes: &BTreeMap<String, AttributeValue>) -> bool {
    let [latitude, longitude] = attribute_names(circle).map(|name| match attributes.get(&name)?.kind {
        Some(Kind::FloatValue(degrees)) => Some(degrees),
        Some(Kind::IntegerValue(degrees)) => Some(degrees as f64),
        _ => None,
    });
    latitude
        .zip(longitude)
        .is_some_and(|(latitude, longitude)| contains(circle, latitude, longitude))
}

/// Returns the rows whose locations are inside the circle.
///
/// The distance is only computed for rows in the band of latitudes that the circle covers.
pub(super) fn rows_within<'a>(
    circle: &WithinCondition,
    find_column: impl Fn(&str) -> Option<Cow<'a, Column>>,
) -> RoaringBitmap {
    let [Some(latitudes), Some(longitudes)] = attribute_names(circle).map(|name| find_column(&name)) else {
        return RoaringBitmap::new();
    };
    let radius_degrees = (circle.meters / EARTH_RADIUS_METERS).to_degrees() + MARGIN_DEGREES;
    let min_latitude = circle.latitude - radius_degrees;
    let max_latitude = circle.latitude + radius_degrees;

    // Collect the rows in the band. `visit` skips the values for which its first closure is true, and then passes the
    // values in ascending order to its second closure, until that closure breaks.
    let mut latitude_by_row = HashMap::new();
    let mut add_candidate = |latitude: f64, row| {
        latitude_by_row.insert(row, latitude);
        if latitude > max_latitude {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    };
    let descending = false;
    latitudes
        .floats
        .visit(descending, |x| x.0 < min_latitude, |x, row| add_candidate(x.0, row));
    latitudes.integers.visit(
        descending,
        |n| (n as f64) < min_latitude,
        |n, row| add_candidate(n as f64, row),
    );

    // Most rows are not candidates, and a bitmap rules them out faster than the hash map.
    let candidates: RoaringBitmap = latitude_by_row.keys().collect();
    let float_longitudes = longitudes.floats.iter().map(|(x, row)| (x.0, row));
    let integer_longitudes = longitudes.integers.iter().map(|(n, row)| (n as f64, row));
    float_longitudes
        .chain(integer_longitudes)
        .filter(|(longitude, row)| candidates.contains(*row) && contains(circle, latitude_by_row[row], *longitude))
        .map(|(_, row)| row)
        .collect()
}

#[cfg(test)]
mod tests {
    use omma_proto::attributes::{float, integer};
    use proptest::prelude::*;

    use super::*;

    fn circle(latitude: f64, longitude: f64, meters: f64) -> WithinCondition {
        WithinCondition {
            attribute: "p".to_owned(),
            latitude,
            longitude,
            meters,
        }
    }

    #[test]
    fn distances_are_great_circle_distances() {
        // Munich to Berlin; across the date line; across the pole.
        for (from, to, km) in [
            ((48.14, 11.58), (52.52, 13.40), 504.0),
            ((0.0, 179.5), (0.0, -179.5), 111.2),
            ((89.5, 0.0), (89.5, 180.0), 111.2),
        ] {
            assert_eq!(
                // The point is outside a circle that is 1 % too small, and inside a circle that is 1 % too large.
                [990.0, 1010.0].map(|meters_per_km| contains(&circle(from.0, from.1, km * meters_per_km), to.0, to.1)),
                [false, true]
            );
        }
    }

    proptest! {
        #[test]
        fn the_index_agrees_with_single_records(
            locations in prop::collection::vec((-95.0..95.0, -180.0..180.0), 0..200),
            (latitude, longitude, meters) in (-90.0..90.0, -180.0..180.0, 0.0..2.1e7),
        ) {
            let circle = circle(latitude, longitude, meters);
            let mut columns = HashMap::<String, Column>::new();
            let mut expected = RoaringBitmap::new();
            for (row, (north, east)) in (0..).zip(locations) {
                let value = |degrees: f64| if row % 3 == 0 { integer(degrees as i64) } else { float(degrees) };
                let attributes: BTreeMap<_, _> = attribute_names(&circle).into_iter().zip([north, east].map(value)).collect();
                for (name, value) in &attributes {
                    columns.entry(name.clone()).or_default().insert(row, value);
                }
                if matches(&circle, &attributes) {
                    expected.insert(row);
                }
            }
            prop_assert_eq!(rows_within(&circle, |name| columns.get(name).map(Cow::Borrowed)), expected);
        }
    }
}

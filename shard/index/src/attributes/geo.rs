//! Geo-radius filters. A location consists of two attributes, `NAME.latitude` and `NAME.longitude`, in degrees.

use std::collections::BTreeMap;

use omma_common::filter::{all_of, any_of, between, greater_than, less_than};
use omma_proto::attributes::float;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, Filter, WithinCondition};
use roaring::RoaringBitmap;

use super::{AttributeIndex, DocValue, row_sets};

/// The mean radius of the Earth.
const EARTH_RADIUS_METERS: f64 = 6_371_008.8;
const FULL_TURN_DEGREES: f64 = 360.0;
/// Widens the bounding box, so that rounding errors cannot exclude a match.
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

fn degrees(value: &AttributeValue) -> Option<f64> {
    match value.kind {
        Some(Kind::FloatValue(degrees)) => Some(degrees),
        Some(Kind::IntegerValue(degrees)) => Some(degrees as f64),
        _ => None,
    }
}

/// Whether a record with these `attributes` has a location inside the circle.
pub(super) fn matches(circle: &WithinCondition, attributes: &BTreeMap<String, AttributeValue>) -> bool {
    let [latitude, longitude] = attribute_names(circle).map(|name| degrees(attributes.get(&name)?));
    latitude
        .zip(longitude)
        .is_some_and(|(latitude, longitude)| contains(circle, latitude, longitude))
}

/// Returns ranges of both coordinates that every location inside the circle satisfies.
///
/// See Matuschek, "Finding Points Within a Distance of a Latitude/Longitude Using Bounding Coordinates".
pub(super) fn bounding_box(circle: &WithinCondition) -> Filter {
    let [latitude, longitude] = attribute_names(circle);
    let around = |name: &str, center: f64, reach: f64| between(name, float(center - reach), float(center + reach));
    let radius = (circle.meters / EARTH_RADIUS_METERS).to_degrees() + MARGIN_DEGREES;
    let latitudes = around(&latitude, circle.latitude, radius);
    // A circle that contains a pole covers all longitudes.
    if circle.latitude.abs() + radius >= 90.0 {
        return latitudes;
    }

    let sine = radius.to_radians().sin() / circle.latitude.to_radians().cos();
    let reach = sine.min(1.0).asin().to_degrees() + MARGIN_DEGREES;
    // The circle may cross the date line, and stored longitudes are not limited to one turn.
    let center = circle.longitude.rem_euclid(FULL_TURN_DEGREES);
    let ranges = [-2.0, -1.0, 0.0, 1.0].map(|turns| around(&longitude, center + turns * FULL_TURN_DEGREES, reach));
    let outliers = [
        less_than(&longitude, float(-FULL_TURN_DEGREES)),
        greater_than(&longitude, float(FULL_TURN_DEGREES)),
    ];
    all_of([latitudes, any_of(ranges.into_iter().chain(outliers))])
}

impl AttributeIndex {
    /// Returns the `candidates` whose locations are inside the circle.
    pub(super) fn rows_in_circle(&self, circle: &WithinCondition, candidates: &RoaringBitmap) -> RoaringBitmap {
        if candidates.is_empty() {
            return RoaringBitmap::new();
        }
        let columns = attribute_names(circle).map(|name| self.column_values(&name));
        row_sets::filter(candidates, |row| {
            let [latitude, longitude] = columns.each_ref().map(|column| match column.get(row) {
                DocValue::Known(value) => degrees(&value),
                DocValue::Unknown => None,
            });
            latitude
                .zip(longitude)
                .is_some_and(|(latitude, longitude)| contains(circle, latitude, longitude))
        })
    }
}

#[cfg(test)]
mod tests {
    use omma_proto::attributes::integer;
    use omma_proto::v1::filter::Condition;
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
            locations in prop::collection::vec((-95.0..95.0, prop_oneof![-180.0..180.0, -800.0..800.0]), 0..200),
            (latitude, longitude, meters) in (-90.0..90.0, -180.0..180.0, prop_oneof![0.0..2.1e7, 0.0..4e6]),
        ) {
            let circle = circle(latitude, longitude, meters);
            let mut index = AttributeIndex::default();
            let mut expected = Vec::new();
            for (row, (north, east)) in (0..).zip(locations) {
                let value = |degrees: f64| if row % 3 == 0 { integer(degrees as i64) } else { float(degrees) };
                let attributes: BTreeMap<_, _> = attribute_names(&circle).into_iter().zip([north, east].map(value)).collect();
                index.insert(row, &attributes);
                if matches(&circle, &attributes) {
                    expected.push(row);
                }
            }
            let selection = index.select(&Condition::Within(circle).into());
            prop_assert_eq!(selection.keys().collect::<Vec<_>>(), expected);
        }
    }
}

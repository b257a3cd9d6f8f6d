//! Finds the places within a distance of a point. A place is two attributes: `NAME.latitude` and `NAME.longitude`, in degrees.

use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;

use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, WithinCondition};
use roaring::RoaringBitmap;

use super::column::Column;

/// The mean radius of the earth.
const EARTH_METERS: f64 = 6_371_008.8;

fn names(circle: &WithinCondition) -> [String; 2] {
    ["latitude", "longitude"].map(|part| format!("{}.{part}", circle.attribute))
}

/// By the haversine formula.
fn contains(circle: &WithinCondition, latitude: f64, longitude: f64) -> bool {
    let haversine = |degrees: f64| (degrees.to_radians() / 2.0).sin().powi(2);
    let across =
        latitude.to_radians().cos() * circle.latitude.to_radians().cos() * haversine(longitude - circle.longitude);
    let angle = 2.0 * (haversine(latitude - circle.latitude) + across).sqrt().min(1.0).asin();
    latitude.abs() <= 90.0 && angle * EARTH_METERS <= circle.meters
}

/// Whether the place among `attributes` is in the circle.
pub(super) fn matches(circle: &WithinCondition, attributes: &BTreeMap<String, AttributeValue>) -> bool {
    let [latitude, longitude] = names(circle).map(|name| match attributes.get(&name)?.kind {
        Some(Kind::FloatValue(degrees)) => Some(degrees),
        Some(Kind::IntegerValue(degrees)) => Some(degrees as f64),
        _ => None,
    });
    latitude
        .zip(longitude)
        .is_some_and(|(latitude, longitude)| contains(circle, latitude, longitude))
}

/// The rows whose places are in the circle. Only those in its band of latitudes are computed.
pub(super) fn rows<'a>(circle: &WithinCondition, column: impl Fn(&str) -> Option<&'a Column>) -> RoaringBitmap {
    let [Some(latitudes), Some(longitudes)] = names(circle).map(|name| column(&name)) else {
        return RoaringBitmap::new();
    };
    // A little more, against rounding.
    let reach = (circle.meters / EARTH_METERS).to_degrees() + 1e-6;
    let (least, most, mut band) = (circle.latitude - reach, circle.latitude + reach, HashMap::new());
    let mut add = |latitude: f64, row| {
        band.insert(row, latitude);
        if latitude > most {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    };
    latitudes.floats.visit(false, |x| x.0 < least, |x, row| add(x.0, row));
    latitudes
        .integers
        .visit(false, |n| (n as f64) < least, |n, row| add(n as f64, row));
    // Most rows are not in the band, and a bitmap tells that sooner.
    let in_band: RoaringBitmap = band.keys().collect();
    let floats = longitudes.floats.all().map(|(x, row)| (x.0, row));
    let all = floats.chain(longitudes.integers.all().map(|(n, row)| (n as f64, row)));
    let inside = all.filter(|(longitude, row)| in_band.contains(*row) && contains(circle, band[row], *longitude));
    inside.map(|(_, row)| row).collect()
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
    fn distances_are_those_on_the_globe() {
        // Munich to Berlin; across the date line; across the pole.
        for (from, to, km) in [
            ((48.14, 11.58), (52.52, 13.40), 504.0),
            ((0.0, 179.5), (0.0, -179.5), 111.2),
            ((89.5, 0.0), (89.5, 180.0), 111.2),
        ] {
            assert_eq!(
                [990.0, 1010.0].map(|meters| contains(&circle(from.0, from.1, km * meters), to.0, to.1)),
                [false, true]
            );
        }
    }

    proptest! {
        #[test]
        fn the_index_agrees_with_single_records(
            places in prop::collection::vec((-95.0..95.0, -180.0..180.0), 0..200),
            (latitude, longitude, meters) in (-90.0..90.0, -180.0..180.0, 0.0..2.1e7),
        ) {
            let (circle, mut columns) = (circle(latitude, longitude, meters), HashMap::<String, Column>::new());
            let mut expected = RoaringBitmap::new();
            for (row, (north, east)) in (0..).zip(places) {
                let value = |degrees: f64| if row % 3 == 0 { integer(degrees as i64) } else { float(degrees) };
                let attributes: BTreeMap<_, _> = names(&circle).into_iter().zip([north, east].map(value)).collect();
                attributes.iter().for_each(|(name, value)| columns.entry(name.clone()).or_default().insert(row, value));
                expected.extend(matches(&circle, &attributes).then_some(row));
            }
            prop_assert_eq!(rows(&circle, |name| columns.get(name)), expected);
        }
    }
}

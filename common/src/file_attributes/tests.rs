use serde_json::json;

use super::*;

fn attributes(values: Value) -> Attributes {
    from_json(values.as_object().unwrap())
}

#[test]
fn unknown_and_oversized_values_are_dropped() {
    let long = "x".repeat(257);
    let many = vec!["y".repeat(100); 70];
    let invalid = json!({ "patient": "A", "camera": long, "width": "4", "taken": u64::MAX, "place.latitude": 1e9, "keywords": many });
    assert_eq!(
        attributes(invalid),
        [("keywords".to_owned(), strings(&many[..19]))].into()
    );
    let mut file = attributes(json!({ "place.latitude": 1, "taken": 5, METADATA_DIGESTS: ["place=1", "title=2"] }));
    apply_gps_setting(&mut file, false);
    assert_eq!(file, attributes(json!({ "taken": 5, METADATA_DIGESTS: ["title=2"] })));
}

#[test]
fn the_more_reliable_time_wins_in_either_order() {
    let taken_at = |time: &str, source: Option<&str>| {
        attributes(json!({ "taken": format!("2023-{time}:00Z"), "taken_source": source }))
    };
    let camera = taken_at("12-30T21:30", None);
    for (better, worse) in [
        (camera.clone(), taken_at("01-01T10:07", Some(SOURCE_CREATION_TIME))),
        (
            taken_at("01-01T10:07", Some(SOURCE_CREATION_TIME)),
            taken_at("12-30T21:30", Some(SOURCE_FILE_NAME)),
        ),
        (camera.clone(), taken_at("12-31T05:30", Some(SOURCE_UTC))),
        (
            taken_at("12-30T21:30", Some(SOURCE_FILE_NAME)),
            taken_at("12-30T15:45", Some(SOURCE_UTC)),
        ),
        (
            taken_at("01-01T10:07", Some(SOURCE_UTC)),
            taken_at("12-30T21:30", Some(SOURCE_CREATION_TIME)),
        ),
    ] {
        for (mut file, incoming) in [(better.clone(), worse.clone()), (worse.clone(), better.clone())] {
            merge(&mut file, incoming);
            assert_eq!(
                (&file[TAKEN_ATTRIBUTE], file.get(TAKEN_SOURCE)),
                (&better[TAKEN_ATTRIBUTE], better.get(TAKEN_SOURCE))
            );
            assert!(is_up_to_date(&file, &worse) && is_up_to_date(&file, &better));
        }
    }
    assert!(
        !is_up_to_date(&camera, &taken_at("06-01T12:00", Some(SOURCE_UTC))),
        "a corrected time must replace the camera's"
    );
}

#[test]
fn false_flags_are_removed_and_evidence_is_not_a_visible_change() {
    let mut file = attributes(json!({ "missing": true, "width": 4 }));
    assert!(is_up_to_date(
        &file,
        &attributes(json!({ "link": false, "evidence.identity": 7 }))
    ));
    merge(&mut file, attributes(json!({ "missing": false })));
    assert_eq!(file, attributes(json!({ "width": 4 })));
}

use serde_json::json;

use super::*;
use crate::schema::built_in::{ATTRIBUTES, FILE_ATTRIBUTES};
use crate::schema::values::{self, Values};

fn attributes(values: Value) -> Attributes {
    from_json(values.as_object().unwrap())
}

#[test]
fn the_users_attributes_win_and_nothing_is_lost() {
    let mut file = attributes(json!({ "taken": "2019-12-31T23:59:59Z", "camera": "X", "width": 4 }));
    let mut user = attributes(json!({ "taken": 1_700_000_000 }));
    user.insert("camera".to_owned(), integer(7));
    let taken = file[TAKEN_ATTRIBUTE].clone();
    set_year(&mut file, &taken);
    let stored = |user: &Attributes| {
        let both = [(ATTRIBUTES, user), (FILE_ATTRIBUTES, &file)];
        Values::from(both.map(|(id, entries)| (id, values::encode_attributes(entries.clone(), Default::default()))))
    };
    let filterable = values::filterable_attributes(&Default::default(), &stored(&user));
    assert_eq!(
        [&filterable["camera"], &filterable["width"], &filterable["year"]],
        [&integer(7), &integer(4), &integer(2023)]
    );
    let mut with_user_year = file.clone();
    with_user_year.insert("year".to_owned(), integer(2023));
    assert_eq!(values::user_and_file_attributes(&stored(&user)), (user, with_user_year));

    let filterable = values::filterable_attributes(&Default::default(), &stored(&Attributes::new()));
    assert_eq!(
        (&filterable["camera"], &filterable["year"]),
        (&string("X"), &integer(2019))
    );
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

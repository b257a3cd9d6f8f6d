use serde_json::json;

use super::*;
use crate::schema::built_in::{ATTRIBUTES, FILE};
use crate::schema::values::{self, Values};

fn of(values: Value) -> Attributes {
    from_json(values.as_object().unwrap())
}

#[test]
fn the_users_attributes_win_and_nothing_is_lost() {
    let mut file = of(json!({ "taken": "2019-12-31T23:59:59Z", "camera": "X", "width": 4 }));
    let mut own = of(json!({ "taken": 1_700_000_000 }));
    own.insert("camera".to_owned(), integer(7));
    let taken = file[TAKEN].clone();
    set_year(&mut file, &taken);
    let stored = |own: &Attributes| {
        let both = [(ATTRIBUTES, own), (FILE, &file)];
        Values::from(both.map(|(id, some)| (id, values::of_attributes(some.clone(), Default::default()))))
    };
    let all = values::filterable(&Default::default(), &stored(&own));
    assert_eq!(
        [&all["camera"], &all["width"], &all["year"]],
        [&integer(7), &integer(4), &integer(2023)]
    );
    let mut with_own_year = file.clone();
    with_own_year.insert("year".to_owned(), integer(2023));
    assert_eq!(values::own_and_file(&stored(&own)), (own, with_own_year));

    let all = values::filterable(&Default::default(), &stored(&Attributes::new()));
    assert_eq!((&all["camera"], &all["year"]), (&string("X"), &integer(2019)));
}

#[test]
fn only_known_and_small_values_are_taken() {
    let long = "x".repeat(257);
    let many = vec!["y".repeat(100); 70];
    let odd = json!({ "patient": "A", "camera": long, "width": "4", "taken": u64::MAX, "place.latitude": 1e9, "keywords": many });
    assert_eq!(of(odd), [("keywords".to_owned(), strings(&many[..19]))].into());
    let mut file = of(json!({ "place.latitude": 1, "taken": 5, NOTES: ["place=1", "title=2"] }));
    retain_kept(&mut file, false);
    assert_eq!(file, of(json!({ "taken": 5, NOTES: ["title=2"] })));
}

#[test]
fn the_better_time_stays_in_whatever_order_they_come() {
    let at =
        |time: &str, source: Option<&str>| of(json!({ "taken": format!("2023-{time}:00Z"), "taken_source": source }));
    let camera = at("12-30T21:30", None);
    for (better, worse) in [
        (camera.clone(), at("01-01T10:07", Some(CREATED))),
        (at("01-01T10:07", Some(CREATED)), at("12-30T21:30", Some(GUESSED))),
        (camera.clone(), at("12-31T05:30", Some(UTC))),
        (at("12-30T21:30", Some(GUESSED)), at("12-30T15:45", Some(UTC))),
        (at("01-01T10:07", Some(UTC)), at("12-30T21:30", Some(CREATED))),
    ] {
        for (mut file, sent) in [(better.clone(), worse.clone()), (worse.clone(), better.clone())] {
            add(&mut file, sent);
            assert_eq!((&file[TAKEN], file.get(SOURCE)), (&better[TAKEN], better.get(SOURCE)));
            assert!(is_known_to(&file, &worse) && is_known_to(&file, &better));
        }
    }
    assert!(
        !is_known_to(&camera, &at("06-01T12:00", Some(UTC))),
        "its owner has corrected it"
    );
}

#[test]
fn a_flag_goes_and_evidence_is_no_news() {
    let mut file = of(json!({ "missing": true, "width": 4 }));
    assert!(is_known_to(
        &file,
        &of(json!({ "link": false, "evidence.identity": 7 }))
    ));
    add(&mut file, of(json!({ "missing": false })));
    assert_eq!(file, of(json!({ "width": 4 })));
}

use omma_common::file_attributes::{Attributes, TAKEN_ATTRIBUTE, from_json, set_year};
use omma_proto::attributes::{integer, string};
use serde_json::{Value, json};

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

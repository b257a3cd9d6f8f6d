use omma_common::duplicates::relation::identical;
use omma_common::file_attributes::from_json;
use omma_proto::attributes::integer;
use omma_proto::internal::v1::DuplicateState;
use omma_proto::v1::{Difference, Relation};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::api::duplicates::proposal::{group, repeats_its_files};

/// Picture 1 is that of the representative `a`, and the others are its plain copies at lower qualities.
fn member(id: &str, picture: i64, changes: Value) -> Member {
    let mut file = json!({ "format": "JPEG", "width": 9, "height": 9, "quality": 100 - 10 * picture, "evidence.ruled_out": 95 - 10 * picture });
    file.as_object_mut()
        .unwrap()
        .extend(changes.as_object().unwrap().clone());
    let kind = if picture == 1 {
        DuplicateKind::Identical
    } else {
        DuplicateKind::SamePicture
    };
    let relation = (id != "a").then(|| Relation {
        kind: kind.into(),
        ..identical()
    });
    let membership = Some(Membership {
        group_id: "a".into(),
        relation,
        picture,
        ..Default::default()
    });
    let (state, file_attributes) = (
        DuplicateState {
            membership,
            ..Default::default()
        },
        from_json(file.as_object().unwrap()),
    );
    Member {
        id: id.into(),
        digest: picture.to_string().into(),
        state,
        file_attributes,
        ..Member::default()
    }
}

fn relation(member: &mut Member) -> &mut Relation {
    member.state.membership.as_mut().unwrap().relation.as_mut().unwrap()
}

/// Such as "b: Spare for a", by id.
fn told(members: &[Member]) -> Vec<String> {
    let words = |image: &DuplicateImage| match image.verdict() {
        Verdict::Spare => format!("{}: Spare for {}", image.id, image.kept_id),
        Verdict::Look => format!("{}: {:?} {}", image.id, image.doubt(), image.extras.join(" "))
            .trim()
            .to_owned(),
        other => format!("{}: {other:?}", image.id),
    };
    let mut all = Vec::from_iter(group(members).unwrap().images.iter().map(words));
    all.sort();
    all
}

#[test]
fn a_copy_is_spare_only_if_nothing_is_lost_with_it() {
    let taken = "2020-01-01";
    for (picture, changes, expected) in [
        (1, json!({ "taken": taken }), "b: Spare for a"),
        (2, json!({ "software": "a script" }), "b: Spare for a"),
        (
            2,
            json!({ "keywords": ["x"], "rating": 5 }),
            "b: HasMore keywords rating",
        ),
        (2, json!({ "traits": ["animation"] }), "b: HasMore animation"),
        (2, json!({ "page": 1, "pages": 2 }), "b: HasMore pages"),
        (2, json!({ "width": 20 }), "b: HasMore pixels"),
        (2, json!({ "taken": taken, "software": "a script" }), "b: Edited"),
        (2, json!({ "traits": ["text"] }), "b: FineDetail"),
        (2, json!({ "taken": taken, "quality": 89 }), "b: Even"),
        (1, json!({ "link": true }), "b: SameFile"),
        (1, json!({ "evidence.identity": 7 }), "b: SameFile"),
    ] {
        let original = member("a", 1, json!({ "taken": taken, "evidence.identity": 7 }));
        assert_eq!(told(&[member("b", picture, changes), original]), ["a: Keep", expected]);
    }
    let mut members = [
        member("a", 1, json!({})),
        member("b", 1, json!({})),
        member("c", 2, json!({})),
    ];
    (members[0].attributes, members[1].attributes) =
        ([("sku".into(), integer(1))].into(), [("sku".into(), integer(2))].into());
    relation(&mut members[2]).push_differences(Difference::Mirrored);
    assert_eq!(told(&members), ["a: Keep", "b: HasMore sku", "c: Edited"]);
}

#[test]
fn of_identical_files_one_stays_that_is_there_and_has_the_most() {
    for (first, second) in [
        (json!({ "missing": true }), json!({})),
        (json!({}), json!({ "keywords": ["x"] })),
    ] {
        assert_eq!(
            told(&[member("a", 1, first), member("long", 1, second)]),
            ["a: Spare for long", "long: Keep"]
        );
    }
    let (kept, passing) = ("Photos/2020/IMG_1.jpg", member("Trash/I.jpg", 1, json!({})));
    assert!(told(&[member("a", 3, json!({})), member(kept, 1, json!({})), passing]).contains(&format!("{kept}: Keep")));
    let (file, link) = (
        json!({ "evidence.identity": 7 }),
        json!({ "evidence.identity": 7, "link": true }),
    );
    let members = [
        member("a", 1, json!({})),
        member("b", 1, link),
        member("target", 1, file),
    ];
    assert_eq!(told(&members), ["a: Spare for target", "b: SameFile", "target: Keep"]);
}

#[test]
fn a_choice_does_not_make_the_original_spare() {
    let mut members = [member("a", 1, json!({})), member("b", 2, json!({}))];
    members[1].state.set_decision(Decision::Kept);
    assert!(group(&members).unwrap().images.iter().all(|image| image.keep));
    members[0].state.set_decision(Decision::Hidden);
    for (stand_in, expected) in [(2, (false, "b")), (9, (true, ""))] {
        members[0].state.stand_in = stand_in;
        let first = group(&members).unwrap().images.remove(0);
        assert_eq!((first.keep, first.stand_in_id.as_str()), expected);
    }
}

#[test]
fn frames_are_spare_only_with_their_whole_films() {
    for (page, digest, is_spare) in [(1, "x", true), (2, "x", true), (1, "y", false), (2, "y", false)] {
        let frame = |id, digest| member(id, 1, json!({ "page": page, "file_digest": digest }));
        let group = group(&[frame("a", "x"), frame("b", digest)]).unwrap();
        assert_eq!(
            (!group.images[1].keep, repeats_its_files(&group)),
            (is_spare, is_spare && page > 1)
        );
    }
}

proptest! {
    #[test]
    fn each_spare_image_has_one_that_stays_and_is_no_worse(
        others in prop::collection::vec((1_i64..4, any::<bool>(), any::<bool>(), 0..3), 1..8),
    ) {
        let of = |(at, &(picture, missing, has_keyword, decision)): (usize, &(i64, bool, bool, i32))| {
            let mut one = member(&at.to_string(), picture, json!({ "missing": missing, "keywords": has_keyword.then_some(["x"]) }));
            (one.state.decision, one.state.stand_in) = (decision, 1);
            one
        };
        let mut members = Vec::from_iter(others.iter().enumerate().map(of).chain([member("a", 1, json!({}))]));
        let images = group(&members).unwrap().images;
        let file = |id: &str| File(&members.iter().find(|one| one.id == id).unwrap().file_attributes);
        for spare in images.iter().filter(|image| image.verdict() == Verdict::Spare) {
            let (own, kept) = (file(&spare.id), file(&spare.kept_id));
            prop_assert!(images.iter().any(|image| image.id == spare.kept_id && image.keep) && !kept.flag(MISSING));
            prop_assert!(own.flag(MISSING) || kept.integer("quality") >= own.integer("quality"));
            prop_assert!(kept.texts("keywords").len() >= own.texts("keywords").len());
        }
        members.reverse();
        prop_assert_eq!(images, group(&members).unwrap().images);
    }
}

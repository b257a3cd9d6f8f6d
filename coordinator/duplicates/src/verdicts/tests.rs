use omma_cluster::duplicates::relation::identical;
use omma_common::file_attributes::from_json;
use omma_proto::attributes::{integer, timestamp};
use omma_proto::v1::{Difference, DuplicateGroup};
use omma_proto_internal::v1::DuplicateState;
use proptest::prelude::*;
use prost_types::Timestamp;
use serde_json::{Value, json};

use super::*;
use crate::response::{build_group, is_implied_by_first_page};

const EXPIRY_ATTRIBUTE: &str = "expires";

/// Returns an image with these `changes` to its file attributes.
///
/// The ID `a` is the representative: the image with which the other members of the group were compared. Content 1 is
/// 1,200 pixels wide, and each further content ID is a smaller copy of it.
fn member(id: &str, content_id: i64, changes: Value) -> StoredImage {
    let side = 1200 / content_id;
    let mut file = json!({
        "format": "JPEG", "width": side, "height": side, "quality": 90,
        "evidence.pixels": content_id,
    });
    let file = file.as_object_mut().unwrap();
    file.extend(changes.as_object().unwrap().clone());

    let kind = if content_id == 1 {
        DuplicateKind::Identical
    } else {
        DuplicateKind::SameImage
    };
    let relation = (id != "a").then(|| Relation {
        kind: kind.into(),
        ..identical()
    });
    let membership = Membership {
        group_id: "a".into(),
        relation,
        content_key: content_id,
        ..Default::default()
    };

    StoredImage {
        id: id.into(),
        content_digest: content_id.to_string().into(),
        duplicate_state: DuplicateState {
            membership: Some(membership),
            ..Default::default()
        },
        file_attributes: from_json(file),
        ..StoredImage::default()
    }
}

/// Extends the `changes` for [`member`], so that the image has the pixels of content 1.
fn same_pixels(mut changes: Value) -> Value {
    changes["width"] = 1200.into();
    changes["height"] = 1200.into();
    changes["evidence.pixels"] = 1.into();
    changes
}

/// Returns two images with these IDs and content IDs. The first one is the representative.
fn pair(first: (&str, i64), second: (&str, i64)) -> [StoredImage; 2] {
    let representative = StoredImage {
        id: first.0.into(),
        ..member("a", first.1, json!({}))
    };
    [representative, member(second.0, second.1, json!({}))]
}

fn group(members: &[StoredImage]) -> DuplicateGroup {
    build_group(members, EXPIRY_ATTRIBUTE).unwrap()
}

/// Returns the verdicts as sorted strings such as "b: Redundant with a".
fn summary(members: &[StoredImage]) -> Vec<String> {
    let describe = |image: &DuplicateImage| match image.verdict() {
        Verdict::Redundant => format!("{}: Redundant with {}", image.id, image.preferred_id),
        Verdict::Review => format!("{}: {:?} {}", image.id, image.review_reason(), image.extras.join(" "))
            .trim()
            .to_owned(),
        other => format!("{}: {other:?}", image.id),
    };
    let mut lines: Vec<String> = group(members).images.iter().map(describe).collect();
    lines.sort();
    lines
}

#[test]
fn a_copy_is_redundant_only_if_nothing_is_lost_with_it() {
    let taken = "2020-01-01";
    for (content_id, changes, expected) in [
        (1, json!({ "taken": taken }), "b: Redundant with a"),
        (2, same_pixels(json!({ "software": "a script" })), "b: Redundant with a"),
        (2, json!({}), "b: Ambiguous"),
        (
            2,
            json!({ "keywords": ["x"], "rating": 5 }),
            "b: ExtraData keywords rating",
        ),
        (2, json!({ "evidence.notes": ["caption=1"] }), "b: ExtraData caption"),
        (1, json!({ "boxes": ["0,0,0.5,0.5"] }), "b: ExtraData boxes"),
        (2, json!({ "traits": ["animation"] }), "b: ExtraData animation"),
        (2, json!({ "page": 1, "pages": 2 }), "b: ExtraData pages"),
        (2, json!({ "width": 2400, "height": 2400 }), "b: ExtraData pixels"),
        (2, json!({ "traits": ["text"] }), "b: FineDetail"),
        (
            2,
            json!({ "width": 1200, "height": 1200, "quality": 20 }),
            "b: Ambiguous",
        ),
        (
            2,
            json!({ "width": 1200, "height": 1200, "quality": 99 }),
            "b: Ambiguous",
        ),
        (
            2,
            json!({ "width": 1200, "height": 1200, "traits": ["damage"] }),
            "b: Ambiguous",
        ),
        (1, json!({ "link": true }), "b: SameFile"),
        (1, json!({ "evidence.identity": 7 }), "b: SameFile"),
    ] {
        let original = member(
            "a",
            1,
            json!({ "taken": taken, "evidence.identity": 7, "evidence.native": 1 }),
        );
        assert_eq!(
            summary(&[member("b", content_id, changes), original]),
            ["a: Keep", expected]
        );
    }
}

#[test]
fn a_location_that_cannot_be_compared_needs_a_review() {
    let unknown = json!({ "has_place": true });
    let with_sidecar = json!({ "has_place": true, "evidence.sidecar_notes": [] });
    let stored = json!({ "has_place": true, "place.latitude": 48.1, "place.longitude": 11.6 });

    for (content_id, location, expected) in [
        (1, &unknown, "b: Redundant with a"),
        (1, &with_sidecar, "b: UnknownLocation"),
        (2, &unknown, "b: UnknownLocation"),
        (2, &stored, "b: Redundant with a"),
    ] {
        let members = [
            member("a", 1, location.clone()),
            member("b", content_id, same_pixels(location.clone())),
        ];
        assert_eq!(summary(&members), ["a: Keep", expected], "{location}");
    }
}

#[test]
fn one_of_two_identical_files_is_redundant_however_many_better_copies_exist() {
    let last_content_id = 2 * MAX_COMPARISONS as i64;
    let mut members = vec![member("a", 1, json!({}))];
    members.extend((2..last_content_id).map(|n| member(&format!("m{n}"), n, json!({}))));
    for id in ["x", "y"] {
        let mut twin = member(id, last_content_id, json!({}));
        twin.duplicate_state.membership.as_mut().unwrap().unedited_copies = (2..last_content_id).collect();
        members.push(twin);
    }

    assert!(summary(&members).ends_with(&["x: Ambiguous".into(), "y: Redundant with x".into()]));
}

#[test]
fn other_attributes_and_alterations_need_a_review() {
    let mut members = [
        member("a", 1, json!({})),
        member("b", 1, json!({})),
        member("c", 2, json!({})),
    ];
    members[0].attributes.insert("sku".into(), integer(1));
    members[1].attributes.insert("sku".into(), integer(2));
    let membership = members[2].duplicate_state.membership.as_mut().unwrap();
    membership
        .relation
        .as_mut()
        .unwrap()
        .push_differences(Difference::Mirrored);

    assert_eq!(summary(&members), ["a: Keep", "b: ExtraData sku", "c: Edited"]);
}

#[test]
fn a_supplied_embedding_that_the_kept_image_lacks_needs_a_review() {
    let mut members = pair(("a", 1), ("b", 1));
    members[1].supplied_values.insert(20, blake3::hash(b"embedding"));
    assert_eq!(summary(&members), ["a: Keep", "b: ExtraData supplied_values"]);

    members[0].supplied_values = members[1].supplied_values.clone();
    assert_eq!(summary(&members), ["a: Keep", "b: Redundant with a"]);
}

#[test]
fn no_encoding_is_recommended_unless_the_other_is_heavily_compressed() {
    // Lossy WebP, HEIC and AVIF files record no quality.
    for (first, second, expected) in [
        (Some(25), None, ["a: Ambiguous", "b: Keep"]),
        (None, Some(25), ["a: Keep", "b: Ambiguous"]),
        (Some(90), None, ["a: Ambiguous", "b: Ambiguous"]),
        (Some(99), Some(80), ["a: Ambiguous", "b: Ambiguous"]),
    ] {
        let members = [
            member("a", 1, json!({ "quality": first })),
            member("b", 2, json!({ "width": 1200, "height": 1200, "quality": second })),
        ];
        assert_eq!(summary(&members), expected, "{first:?} and {second:?}");
    }
}

#[test]
fn an_image_is_preferred_to_its_mirrored_version_only_for_a_reason() {
    let plain = member("a", 1, json!({}));
    let mut mirrored = member("b", 2, json!({ "width": 1200, "height": 1200 }));
    let membership = mirrored.duplicate_state.membership.as_mut().unwrap();
    let relation = membership.relation.as_mut().unwrap();
    relation.push_differences(Difference::Mirrored);

    let tie = [plain.clone(), mirrored.clone()];
    assert_eq!(summary(&tie), ["a: Ambiguous", "b: Edited"]);
    assert!(group(&tie).images.iter().all(|image| image.preferred_id.is_empty()));

    let mut chosen = plain.clone();
    chosen.duplicate_state.set_decision(Decision::Kept);
    for preferred in [chosen, member("a", 1, json!({ "camera": "X" }))] {
        assert_eq!(summary(&[preferred, mirrored.clone()]), ["a: Keep", "b: Edited"]);
    }

    assert_eq!(
        summary(&[plain.clone(), mirrored.clone(), member("c", 3, json!({}))]),
        ["a: Keep", "b: Edited", "c: Ambiguous"]
    );
    assert_eq!(
        summary(&[plain, mirrored, member("c", 1, json!({}))]),
        ["a: Keep", "b: Edited", "c: Redundant with a"]
    );
}

#[test]
fn the_existing_file_with_the_most_metadata_is_kept() {
    for (first, second) in [
        (json!({ "missing": true }), json!({})),
        (json!({}), json!({ "keywords": ["x"] })),
    ] {
        let members = [member("a", 1, first), member("long", 1, second)];
        assert_eq!(summary(&members), ["a: Redundant with long", "long: Keep"]);
    }

    let members = [
        member("a", 1, json!({})),
        member("b", 1, json!({ "evidence.identity": 7, "link": true })),
        member("target", 1, json!({ "evidence.identity": 7 })),
    ];
    assert_eq!(
        summary(&members),
        ["a: Redundant with target", "b: SameFile", "target: Keep"]
    );
}

#[test]
fn the_identical_file_with_the_best_name_is_kept() {
    for (better, worse) in [
        ("Shoes for the wedding.jpg", "IMG_1.jpg"),
        ("The old mill.jpg", "mill.jpg"),
        ("2020/海辺の結婚式.jpg", "1.jpg"),
        ("albums/2020/IMG_1.jpg", "IMG_1 (1).jpg"),
        ("albums/2020/Mill.jpg", "Copy of Mill.jpg"),
        ("Photos/2020/IMG_1.jpg", "Trash/I.jpg"),
    ] {
        for members in [pair((better, 1), (worse, 1)), pair((worse, 1), (better, 1))] {
            let summary = summary(&members);
            assert!(
                summary.contains(&format!("{worse}: Redundant with {better}")),
                "{summary:?}"
            );
        }
    }
}

#[test]
fn a_name_that_the_kept_file_lacks_needs_a_review() {
    for (kept, copy, content_id) in [
        ("Anna.jpg", "Wedding.jpg", 1),
        ("IMG_1.jpg", "Wedding.jpg", 2),
        ("IMG_1.jpg", "Trash/Wedding.jpg", 1),
    ] {
        let expected = [format!("{kept}: Keep"), format!("{copy}: ExtraData name")];
        assert_eq!(summary(&pair((kept, 1), (copy, content_id))), expected);
    }
}

#[test]
fn identical_files_that_are_named_after_different_items_need_a_review() {
    for (kept, copy, is_other_item) in [
        ("4711.jpg", "4712.jpg", true),
        ("Boot A.jpg", "Boot B.jpg", true),
        ("Room 1.jpg", "Room 2.jpg", true),
        ("Shirt large.jpg", "Shirt small.jpg", true),
        ("0001.jpg", "0734.jpg", false),
        ("IMG_4711.jpg", "IMG_4712.jpg", false),
        ("4711.jpg", "4711 (1).jpg", false),
        ("Boot.jpg", "Boot 2.jpg", false),
        ("Boot.jpg", "Boot_small.jpg", false),
        ("Boot A.jpg", "Boot A 2.jpg", false),
        ("Room 1.jpg", "Room 1 copy 2.jpg", false),
    ] {
        let redundant = format!("{copy}: Redundant with {kept}");
        let review = format!("{copy}: ExtraData name");

        let identical = summary(&pair((kept, 1), (copy, 1)));
        let expected = if is_other_item { &review } else { &redundant };
        assert!(identical.contains(expected), "{identical:?}");

        let downscaled = summary(&pair((kept, 1), (copy, 2)));
        assert!(downscaled.contains(&format!("{copy}: Ambiguous")), "{downscaled:?}");
    }
}

#[test]
fn a_copy_is_not_redundant_if_the_kept_one_expires_earlier() {
    let expiry_times = [Some(100), Some(200), None];
    for (earlier, later) in [(0, 1), (0, 2), (1, 2)] {
        for (content_id, expected) in [
            (1, ["a: Redundant with b", "b: Keep"]),
            (2, ["a: Keep", "b: ExtraData lifetime"]),
        ] {
            let mut members = pair(("a", 1), ("b", content_id));
            for (member, index) in members.iter_mut().zip([earlier, later]) {
                if let Some(seconds) = expiry_times[index] {
                    member
                        .attributes
                        .insert(EXPIRY_ATTRIBUTE.into(), timestamp(Timestamp { seconds, nanos: 0 }));
                }
            }
            assert_eq!(summary(&members), expected);
        }
    }
}

#[test]
fn choosing_a_copy_does_not_make_the_original_redundant() {
    let mut members = pair(("a", 1), ("b", 2));
    members[1].duplicate_state.set_decision(Decision::Kept);
    assert!(group(&members).images.iter().all(|image| image.keep));

    members[0].duplicate_state.set_decision(Decision::Hidden);
    for (kept_content_id, expected) in [(2, (false, "b")), (9, (true, ""))] {
        members[0].duplicate_state.kept_copy_key = kept_content_id;
        let original = group(&members).images.remove(0);
        assert_eq!((original.keep, original.kept_copy_id.as_str()), expected);
    }
}

#[test]
fn a_file_that_is_grouped_as_a_whole_is_redundant_only_if_it_is_identical() {
    for (digest, review_reason) in [("x", ReviewReason::Unspecified), ("y", ReviewReason::Ambiguous)] {
        let mut members =
            [("a", "x"), ("b", digest)].map(|(id, digest)| member(id, 1, json!({ "page": 2, "file_digest": digest })));
        for member in &mut members {
            member.id.push_str("#page=2");
            member.duplicate_state.membership.as_mut().unwrap().file_group_id = "a".into();
        }
        let group = group(&members);
        let copy = &group.images[1];
        assert_eq!((copy.file_id.as_str(), copy.review_reason()), ("b", review_reason));
        assert_eq!(copy.verdict() == Verdict::Redundant, digest == "x");
        assert!(!is_implied_by_first_page(&group));
    }
}

#[test]
fn pages_are_redundant_only_if_their_whole_files_are_identical() {
    for (page, digest, is_redundant) in [(1, "x", true), (2, "x", true), (1, "y", false), (2, "y", false)] {
        let page_of = |id, digest| member(id, 1, json!({ "page": page, "file_digest": digest }));
        let group = group(&[page_of("a", "x"), page_of("b", digest)]);

        assert_eq!(group.images[1].keep, !is_redundant);
        assert_eq!(is_implied_by_first_page(&group), is_redundant && page > 1);
    }
}

proptest! {
    #[test]
    fn each_redundant_image_has_a_kept_one_that_is_no_worse(
        copies in prop::collection::vec((1_i64..4, any::<bool>(), any::<bool>(), 0..3), 1..8),
    ) {
        let mut members = vec![member("a", 1, json!({}))];
        for (index, (content_id, is_missing, has_keyword, decision)) in copies.into_iter().enumerate() {
            let changes = json!({ "missing": is_missing, "keywords": has_keyword.then_some(["x"]) });
            let mut copy = member(&index.to_string(), content_id, changes);
            copy.duplicate_state.decision = decision;
            copy.duplicate_state.kept_copy_key = 1;
            members.push(copy);
        }

        let images = group(&members).images;
        let file = |id: &str| FileAttributesView(&members.iter().find(|member| member.id == id).unwrap().file_attributes);
        for redundant in images.iter().filter(|image| image.verdict() == Verdict::Redundant) {
            let copy = file(&redundant.id);
            let kept = file(&redundant.preferred_id);
            prop_assert!(images.iter().any(|image| image.id == redundant.preferred_id && image.keep));
            prop_assert!(!kept.flag(MISSING_FLAG));
            prop_assert_eq!(kept.integer("evidence.pixels"), copy.integer("evidence.pixels"));
            prop_assert!(kept.string_list("keywords").len() >= copy.string_list("keywords").len());
        }

        members.reverse();
        prop_assert_eq!(images, group(&members).images);
    }
}

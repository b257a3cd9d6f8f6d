use omma_cluster::duplicates::FileQuality;
use omma_cluster::duplicates::relation::identical;
use omma_common::file_attributes::from_json;
use omma_common::ids::file_of;
use omma_proto::attributes::strings;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::sources::duplicates::dedup_image::text_hash;

/// The content hash of a picture in one encoding.
fn hash(picture: u8, encoding: u8) -> ContentHash {
    std::array::from_fn(|index| [picture, encoding][index % 2])
}

fn part(id: String, content_hash: ContentHash, attributes: &Value) -> MatchedImage {
    let attributes = from_json(attributes.as_object().unwrap());
    let colors = strings([if content_hash[0] == 0 { "black" } else { "red" }]);
    let mut quality = FileQuality::new(&id, &attributes);
    quality.pixel_count = 1;
    MatchedImage {
        quality,
        text_hash: text_hash(&attributes),
        part: PartInfo::new(&id, content_hash, &attributes, Some(&colors)),
        id,
        content_hash,
        ..MatchedImage::default()
    }
}

/// Returns the frames of a video that shows each of `pictures` for a second. Picture 0 is black.
fn video(name: &str, pictures: &[u8], encoding: u8) -> Vec<MatchedImage> {
    let frame = |(second, picture): (usize, &u8)| {
        let attributes = json!({
            "page": second + 1, "end_second": second + 1, "duration": pictures.len(),
            "file_digest": format!("{pictures:?}{encoding}"),
        });
        part(format!("{name}#t={second}.0"), hash(*picture, encoding), &attributes)
    };
    pictures.iter().enumerate().map(frame).collect()
}

/// Returns the pages of a document, each with the same `text`.
fn document(name: &str, pictures: &[u8], encoding: u8, text: &str) -> Vec<MatchedImage> {
    let page = |(page, picture): (usize, &u8)| {
        let id = if page == 1 {
            name.to_owned()
        } else {
            format!("{name}#page={page}")
        };
        let digest = format!("{pictures:?}{encoding}{text}");
        let attributes = json!({ "page": page, "pages": pictures.len(), "file_digest": digest, "page_text": text });
        part(id, hash(*picture, encoding), &attributes)
    };
    (1..).zip(pictures).map(page).collect()
}

fn add_match(image: &mut MatchedImage, other: ContentHash, kind: DuplicateKind) {
    image.matches.matches.push(Match {
        id: String::new(),
        content_hash: other.to_vec().into(),
        relation: Some(Relation {
            kind: kind.into(),
            ..identical()
        }),
    });
}

/// Joins files, and matches the encodings of each picture, except for black.
fn collection(files: impl IntoIterator<Item = Vec<MatchedImage>>) -> Vec<MatchedImage> {
    let mut images: Vec<_> = files.into_iter().flatten().collect();
    let hashes: BTreeSet<_> = images.iter().map(|image| image.content_hash).collect();
    for image in &mut images {
        let own = image.content_hash;
        for other in hashes
            .iter()
            .filter(|other| other[0] == own[0] && own[0] != 0 && other[1] < own[1])
        {
            add_match(image, *other, DuplicateKind::SameImage);
        }
    }
    images
}

/// Groups the files, and applies the changes. Returns the listed groups, such as `["a b"]`.
fn scan(images: &mut [MatchedImage]) -> Vec<String> {
    for change in group_files(images.to_vec()) {
        let image = images.iter_mut().find(|image| image.id == change.id).unwrap();
        image.state = state::apply_change(image.state.clone(), &change);
    }
    assert_eq!(group_files(images.to_vec()), [], "a second scan must change nothing");

    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for image in images.iter() {
        if let Some(membership) = image
            .state
            .membership
            .as_ref()
            .filter(|membership| state::is_lead(membership))
        {
            groups.entry(&membership.group_id).or_default().push(file_of(&image.id));
        }
    }
    groups.into_values().map(|files| files.join(" ")).collect()
}

#[test]
fn videos_are_copies_only_if_they_show_the_same_at_the_same_times() {
    let original = [1, 2, 3, 4, 5, 6, 7, 8, 9, 0];
    for (pictures, is_copy) in [
        (&original[..], true),
        (&[1, 12, 13, 14, 15, 16, 17, 18, 19, 0], false),
        (&[1, 2, 3, 4, 5, 6, 7, 8, 19, 0], false),
        (&[9, 8, 7, 6, 5, 4, 3, 2, 1, 0], false),
        (&original[..7], false),
    ] {
        for encoding in [1, 2] {
            let groups = scan(&mut collection([
                video("a", &original, 1),
                video("b", pictures, encoding),
            ]));
            assert_eq!(
                groups,
                Vec::from_iter(is_copy.then_some("a b")),
                "{pictures:?} in {encoding}"
            );
        }
    }
}

#[test]
fn similar_frames_prove_a_copy_only_if_the_closest_ones_are_simultaneous() {
    for (shift, is_copy) in [(0, true), (3, false)] {
        let pictures = [1, 2, 3, 4, 5, 6];
        let mut other = video("b", &pictures, 2);
        add_match(&mut other[0], hash(1, 1), DuplicateKind::SameImage);
        for (index, frame) in other.iter_mut().enumerate() {
            for rank in 0..pictures.len() {
                let picture = pictures[(index + shift + rank) % pictures.len()];
                add_match(frame, hash(picture, 1), DuplicateKind::SimilarShot);
            }
        }
        let groups = scan(&mut [video("a", &pictures, 1), other].concat());
        assert_eq!(groups.len(), usize::from(is_copy));
    }
}

#[test]
fn documents_are_copies_only_if_all_pages_are() {
    for (pictures, text, is_copy) in [
        (&[1, 2, 3][..], "Total:  12", true),
        (&[1, 2, 3], "Total: 13", false),
        (&[1, 2, 4], "Total: 12", false),
        (&[1, 3, 2], "Total: 12", false),
        (&[1, 2], "Total: 12", false),
    ] {
        let files = [
            document("a", &[1, 2, 3], 1, "Total: 12"),
            document("b", pictures, 2, text),
        ];
        assert_eq!(
            scan(&mut collection(files)).len(),
            usize::from(is_copy),
            "{pictures:?} {text}"
        );
    }

    let covers = [document("a", &[1, 2], 1, ""), document("b", &[1, 3], 2, "")].map(|pages| pages[..1].to_vec());
    assert!(
        scan(&mut collection(covers)).is_empty(),
        "pages that are not stored may differ"
    );
}

#[test]
fn a_scan_spreads_the_decision_of_the_lead_and_unhides_a_file_without_a_copy() {
    let hidden_ids = |images: &[MatchedImage]| -> Vec<String> {
        let hidden = images.iter().filter(|image| image.state.decision() == Decision::Hidden);
        hidden.map(|image| image.id.clone()).collect()
    };
    let mut images = collection([video("a", &[1, 2], 1), video("b", &[1, 2], 2)]);
    scan(&mut images);
    images[2].state.set_decision(Decision::Hidden);

    scan(&mut images);
    assert_eq!(hidden_ids(&images), ["b#t=0.0", "b#t=1.0"]);
    let key_of_a = images[1].state.membership.as_ref().unwrap().content_key;
    assert!(images[2..].iter().all(|frame| frame.state.kept_copy_key == key_of_a));

    assert!(scan(&mut images[2..]).is_empty());
    assert!(hidden_ids(&images).is_empty());
}

#[test]
fn a_separation_of_any_part_separates_the_files() {
    let mut images = collection([video("a", &[1, 2], 1), video("b", &[1, 2], 1)]);
    for index in [0, 3] {
        images[index].state.separations.push("s".into());
    }
    assert!(scan(&mut images).is_empty());
}

#[test]
fn a_file_is_loaded_only_if_it_may_have_a_copy() {
    let mut candidates = CandidateFiles::default();
    for (name, last_picture, matched_count) in [("title", 4, 1), ("half", 5, 2), ("twin", 6, 1), ("other twin", 6, 1)] {
        for frame in &video(name, &[1, 2, 3, last_picture], 1)[..matched_count] {
            candidates.add(frame);
        }
    }
    assert_eq!(candidates.select(), ["half", "other twin", "twin"]);
}

proptest! {
    #[test]
    fn a_file_is_hidden_only_as_a_whole_and_only_if_its_kept_copy_has_all_of_its_pages(
        files in prop::collection::vec((1u8..3, 1u8..8, 1u8..8, 0..3), 2..6),
    ) {
        // The two masks select the pages that are stored at the first scan, and at the second.
        let has_page = |mask: u8, page: &MatchedImage| mask >> (page.content_hash[0] - 1) & 1 == 1;
        let file = |page: &MatchedImage| files[file_of(&page.id).parse::<usize>().unwrap()];
        let documents = (0..files.len()).map(|name| document(&name.to_string(), &[1, 2, 3], files[name].0, ""));
        let mut images = collection(documents);
        images.retain(|page| has_page(file(page).1 | file(page).2, page));
        scan(&mut images);

        for page in images.iter_mut().filter(|page| page.state.membership.is_some()) {
            page.state.decision = file(page).3;
        }
        scan(&mut images);
        images.retain(|page| has_page(file(page).2, page));
        scan(&mut images);

        let (hidden, visible): (Vec<_>, Vec<_>) =
            images.iter().partition(|page| page.state.decision() == Decision::Hidden);
        for page in hidden {
            prop_assert!(visible.iter().all(|other| file_of(&other.id) != file_of(&page.id)));
            // Any of the files with this key may be the one that remains.
            let key_of = |other: &MatchedImage| Some(other.state.membership.as_ref()?.content_key);
            let kept: Vec<_> = visible.iter().filter(|other| key_of(other) == Some(page.state.kept_copy_key)).collect();
            prop_assert!(!kept.is_empty() && kept.iter().all(|other| has_page(file(other).2, page)), "{}", page.id);
        }
    }

    #[test]
    fn each_grouped_file_has_one_lead_and_its_parts_share_no_group(
        files in prop::collection::vec((prop::collection::vec(1u8..3, 3), 1u8..3, 0usize..6), 2..7),
    ) {
        // Each video may lack one of its frames.
        let videos = files.iter().enumerate().map(|(name, (pictures, encoding, deleted_frame))| {
            let mut frames = video(&name.to_string(), pictures, *encoding);
            if *deleted_frame < frames.len() {
                frames.remove(*deleted_frame);
            }
            frames
        });
        let mut images = collection(videos);
        let groups = scan(&mut images);

        for (name, (pictures, encoding, _)) in files.iter().enumerate() {
            let name = name.to_string();
            let frames: Vec<_> = images.iter().filter(|image| file_of(&image.id) == name).collect();
            let memberships = frames.iter().filter_map(|frame| frame.state.membership.as_ref());
            let group_ids: BTreeSet<_> = memberships.map(|membership| &membership.group_id).collect();
            let lead_count = groups.iter().flat_map(|group| group.split(' ')).filter(|file| *file == name).count();
            prop_assert!(lead_count <= 1);
            prop_assert_eq!(group_ids.len(), lead_count * frames.len());

            let twin_count = files.iter().filter(|other| other.0 == *pictures && other.1 == *encoding).count();
            prop_assert!(twin_count == 1 || lead_count == 1);
        }
    }
}

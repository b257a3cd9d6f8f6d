use bytes::Bytes;
use omma_proto::v1::WriteEffect;
use omma_proto::v1::new_image::Data;
use proptest::prelude::*;

use super::*;
use crate::api::call::request_id::request_id_or_new;

fn map(groups: u32) -> ClusterMap {
    let width = 4096 / groups;
    let metadata = node::Metadata {
        version: 1,
        cluster_id: "c".into(),
        nodes: vec![node::Node {
            node_id: 1,
            address: "n:1".into(),
            ..Default::default()
        }],
        groups: (0..groups)
            .map(|g| node::Group {
                group_id: g + 1,
                slots: vec![node::SlotRange {
                    first: g * width,
                    last: if g + 1 == groups { 4095 } else { (g + 1) * width - 1 },
                }],
                replicas: vec![1],
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    };
    ClusterMap::from_metadata(metadata).unwrap()
}

fn image(id: usize, bytes: usize) -> NewImage {
    let content = Some(Data::Content(Bytes::from(vec![0; bytes])));
    NewImage {
        id: format!("i{id}"),
        data: content,
        ..Default::default()
    }
}

proptest! {
    #[test]
    fn each_image_is_in_one_chunk_of_its_group(sizes in prop::collection::vec(0usize..3000, 0..400), groups in 1u32..5) {
        let map = map(groups);
        let images: Vec<_> = sizes.iter().enumerate().map(|(i, s)| image(i, *s)).collect();
        let all: Vec<usize> = (0..images.len()).collect();
        let chunks = chunks(&map, &images, &all);
        let mut seen: Vec<_> = chunks.iter().flat_map(|c| c.positions.clone()).collect();
        seen.sort_unstable();
        prop_assert_eq!(seen, (0..images.len()).collect::<Vec<_>>());
        for chunk in &chunks {
            prop_assert!(chunk.positions.len() <= MAX_CHUNK_IMAGES);
            prop_assert!(chunk.positions.windows(2).all(|w| w[0] < w[1]));
            prop_assert!(chunk.positions.iter().all(|p| map.group_of(&images[*p].id) == chunk.group));
        }
    }
}

#[test]
fn large_pictures_travel_apart() {
    let images: Vec<_> = (0..3).map(|i| image(i, 10 << 20)).collect();
    let chunks = chunks(&map(1), &images, &[0, 1, 2]);
    assert_eq!(
        chunks.iter().map(|c| (c.part, c.positions.clone())).collect::<Vec<_>>(),
        [(0, vec![0, 1]), (1, vec![2])]
    );
    // The remaining image keeps its part, even if it goes to another group.
    let left = super::chunks(&map(2), &images, &[2]);
    assert_eq!(
        left.iter().map(|c| (c.part, c.positions.clone())).collect::<Vec<_>>(),
        [(1, vec![2])]
    );
}

#[test]
fn part_ids_differ_and_repeat() {
    let id = "x".repeat(64);
    assert_eq!(part_id(&id, 0), id);
    assert_eq!(part_id(&id, 3), part_id(&id, 3));
    assert_ne!(part_id(&id, 1), part_id(&id, 2));
    assert!(omma_common::ids::check_request_id(&part_id(&id, 9)).is_ok());
    assert_eq!(request_id_or_new("mine"), "mine");
    assert_ne!(request_id_or_new(""), request_id_or_new(""));
}

#[test]
fn answers_of_groups_are_merged_in_the_order_of_the_request() {
    let images: Vec<_> = (0..3).map(|i| image(i, 1)).collect();
    let merged = |responses: [Result<node::UpsertImagesResponse, ApiError>; 2]| {
        let chunks = [(1, vec![0, 2]), (2, vec![1])].map(|(group, positions)| GroupBatch {
            group,
            part: 0,
            positions,
        });
        merge_upsert(&images, chunks.into_iter().zip(responses).collect(), 4)
    };
    let done = |effects: &[WriteEffect], index| {
        let results = effects
            .iter()
            .map(|e| WriteResult {
                effect: *e as i32,
                ..Default::default()
            })
            .collect();
        Ok(node::UpsertImagesResponse {
            results,
            applied_index: index,
        })
    };
    let failed = |reason| Err(ApiError::new(reason, "down"));
    let down = || failed(Reason::GroupUnavailable);

    let put = merged([done(&[WriteEffect::Created, WriteEffect::Updated], 8), down()]).unwrap();
    assert_eq!(put.results.iter().map(|r| r.effect).collect::<Vec<_>>(), [1, 0, 2]);
    assert_eq!(
        put.results[1].error.as_ref().unwrap().code,
        tonic::Code::Unavailable as i32
    );
    assert_eq!(put.results[2].id, "i2");
    let session = Session::from_tokens(&[put.session_token.unwrap()]).unwrap();
    assert_eq!([0, 1, 2].map(|group| session.required(group)), [4, 8, 0]);

    for (responses, reason) in [
        ([down(), down()], Reason::GroupUnavailable),
        ([down(), failed(Reason::OutcomeUnknown)], Reason::OutcomeUnknown),
        ([failed(Reason::OutcomeUnknown), down()], Reason::OutcomeUnknown),
        (
            [done(&[WriteEffect::Created; 2], 8), failed(Reason::CollectionNotFound)],
            Reason::CollectionNotFound,
        ),
        ([done(&[WriteEffect::Created], 8), down()], Reason::Internal),
    ] {
        assert_eq!(merged(responses).unwrap_err().reason, reason);
    }
}

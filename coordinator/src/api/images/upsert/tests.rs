// *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups.

use std::collections::BTreeSet;

use bytes::Bytes;
use omma_proto::v1::WriteEffect;
use omma_proto::v1::new_image::Data;
use proptest::prelude::*;

use super::*;
use crate::api::rpc::request_id::request_id_or_new;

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
            .map(|index| node::Group {
                group_id: index + 1,
                slots: vec![node::SlotRange {
                    first: index * width,
                    last: if index + 1 == groups {
                        4095
                    } else {
                        (index + 1) * width - 1
                    },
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

fn split(map: &ClusterMap, images: &[NewImage], positions: &[usize]) -> Vec<GroupBatch> {
    let parts = assign_parts(images, &split_into_passes(images));
    split_into_batches(map, images, &parts, positions)
}

proptest! {
    #[test]
    fn each_image_is_in_one_batch_of_its_group(
        sizes in prop::collection::vec(0usize..3000, 0..400), groups in 1u32..5, id_count in 1usize..400,
    ) {
        let map = map(groups);
        let images: Vec<_> = sizes.iter().enumerate().map(|(i, size)| image(i % id_count, *size)).collect();
        let pending: Vec<usize> = (0..images.len()).collect();
        let batches = split(&map, &images, &pending);
        let mut positions: Vec<_> = batches.iter().flat_map(|batch| batch.positions.clone()).collect();
        positions.sort_unstable();
        prop_assert_eq!(positions, (0..images.len()).collect::<Vec<_>>());
        for batch in &batches {
            let ids: BTreeSet<_> = batch.positions.iter().map(|position| &images[*position].id).collect();
            prop_assert_eq!(ids.len(), batch.positions.len());
            prop_assert!(batch.positions.len() <= MAX_BATCH_IMAGES);
            prop_assert!(batch.positions.windows(2).all(|pair| pair[0] < pair[1]));
            prop_assert!(batch.positions.iter().all(|position| map.group_for_image(&images[*position].id) == batch.group));
        }
    }
}

#[test]
fn large_images_are_split_into_several_batches() {
    let images: Vec<_> = (0..3).map(|i| image(i, 10 << 20)).collect();
    let batches = split(&map(1), &images, &[0, 1, 2]);
    assert_eq!(
        batches
            .iter()
            .map(|batch| (batch.part, batch.positions.clone()))
            .collect::<Vec<_>>(),
        [(0, vec![0, 1]), (1, vec![2])]
    );
    // The remaining image keeps its part, even if it goes to another group.
    let remaining = split(&map(2), &images, &[2]);
    assert_eq!(
        remaining
            .iter()
            .map(|batch| (batch.part, batch.positions.clone()))
            .collect::<Vec<_>>(),
        [(1, vec![2])]
    );
}

#[test]
fn repeated_ids_are_sent_in_later_passes() {
    let images = [1, 1, 2, 1, 3, 2].map(|id| image(id, 1));
    let passes = split_into_passes(&images);
    assert_eq!(passes, [vec![0, 2, 4], vec![1, 5], vec![3]]);
    assert_eq!(assign_parts(&images, &passes), [0, 1, 0, 2, 0, 1]);
}

#[test]
fn a_write_that_may_still_succeed_blocks_the_later_writes_of_its_id() {
    let images = [0; 3].map(|id| image(id, 1));
    let image_failure = |reason| node::UpsertImagesResponse {
        results: vec![WriteResult {
            error: Some(ApiError::new(reason, "failed").to_rpc_status()),
            ..Default::default()
        }],
        applied_index: 1,
    };

    for (response, is_blocked) in [
        (Ok(image_failure(Reason::InvalidImage)), false),
        (Ok(image_failure(Reason::ImageChanged)), false),
        (Ok(image_failure(Reason::Overloaded)), true),
        (Err(ApiError::new(Reason::OutcomeUnknown, "timed out")), true),
    ] {
        let second_write = split(&map(1), &images, &[1]).remove(0);
        let mut blocked_ids = BlockedIds::default();
        blocked_ids.record(&images, &(second_write, response));
        assert_eq!(blocked_ids.contains("i0"), is_blocked);

        let mut results = merge_batch_results(&images, Vec::new(), 1).unwrap().results;
        blocked_ids.fail_unsent_writes(&mut results);
        assert!(results[0].error.is_none());
        assert_eq!(results[2].error.is_some(), is_blocked);
    }
}

#[test]
fn part_ids_are_distinct_and_deterministic() {
    let id = "x".repeat(64);
    assert_eq!(request_id_for_part(&id, 0), id);
    assert_eq!(request_id_for_part(&id, 3), request_id_for_part(&id, 3));
    assert_ne!(request_id_for_part(&id, 1), request_id_for_part(&id, 2));
    assert!(omma_common::ids::check_request_id(&request_id_for_part(&id, 9)).is_ok());
    assert_eq!(request_id_or_new("mine"), "mine");
    assert_ne!(request_id_or_new(""), request_id_or_new(""));
}

#[test]
fn results_are_merged_in_request_order() {
    let images: Vec<_> = (0..3).map(|i| image(i, 1)).collect();
    let merge = |responses: [Result<node::UpsertImagesResponse, ApiError>; 2]| {
        let batches = [(1, vec![0, 2]), (2, vec![1])].map(|(group, positions)| GroupBatch {
            group,
            part: 0,
            positions,
        });
        merge_batch_results(&images, batches.into_iter().zip(responses).collect(), 4)
    };
    let success = |effects: &[WriteEffect], index| {
        let results = effects
            .iter()
            .map(|effect| WriteResult {
                effect: *effect as i32,
                ..Default::default()
            })
            .collect();
        Ok(node::UpsertImagesResponse {
            results,
            applied_index: index,
        })
    };
    let failure = |reason| Err(ApiError::new(reason, "down"));
    let unavailable = || failure(Reason::GroupUnavailable);

    let response = merge([success(&[WriteEffect::Created, WriteEffect::Updated], 8), unavailable()]).unwrap();
    assert_eq!(
        response.results.iter().map(|result| result.effect).collect::<Vec<_>>(),
        [1, 0, 2]
    );
    assert_eq!(
        response.results[1].error.as_ref().unwrap().code,
        tonic::Code::Unavailable as i32
    );
    assert_eq!(response.results[2].id, "i2");
    let session = Session::from_tokens(&[response.session_token.unwrap()]).unwrap();
    assert_eq!([0, 1, 2].map(|group| session.min_applied_index(group)), [4, 8, 0]);

    for (responses, reason) in [
        ([unavailable(), unavailable()], Reason::GroupUnavailable),
        ([unavailable(), failure(Reason::OutcomeUnknown)], Reason::OutcomeUnknown),
        ([failure(Reason::OutcomeUnknown), unavailable()], Reason::OutcomeUnknown),
        (
            [
                success(&[WriteEffect::Created; 2], 8),
                failure(Reason::CollectionNotFound),
            ],
            Reason::CollectionNotFound,
        ),
        ([success(&[WriteEffect::Created], 8), unavailable()], Reason::Internal),
    ] {
        assert_eq!(merge(responses).unwrap_err().reason, reason);
    }
}

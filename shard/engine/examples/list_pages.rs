//! Measures pagination latency for pages of 100 images at different depths of a listing.
//!
//! Usage: `list_pages FOLDER [IMAGES]`. The default is one million images. They are generated if the folder is empty,
//! and kept for the next run.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use omma_cluster::embeddings::Embeddings;
use omma_cluster::schema::built_in::ATTRIBUTES;
use omma_cluster::schema::values;
use omma_cluster::uid::CollectionUid;
use omma_engine::StateError;
use omma_engine::images::{ImageState, IndexingConfig, ListOptions, command};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::{AttributeValue, EqualsCondition, Filter, ImageOrder};
use omma_proto_internal::v1::image_command::Command;
use omma_proto_internal::v1::{UpsertRecord, UpsertRecords};
use omma_raft::LogIndex;
use omma_raft::state_machine::{CommittedEntry, StateMachine};
use omma_raft::store::Store;

#[path = "../benches/schema/mod.rs"]
mod schema;
use schema::{FIELD, one_vector};

const UID: CollectionUid = CollectionUid(7);
const DIMENSION: usize = 4;
const IMAGES_PER_COMMAND: u64 = 1_000;
const PAGE_SIZE: usize = 100;
/// The number of pages to measure, spread evenly over the listing.
const SAMPLE_PAGES: usize = 40;

type BoxError = Box<dyn std::error::Error>;

fn value(kind: Kind) -> AttributeValue {
    AttributeValue { kind: Some(kind) }
}

/// Hashes `n`, so that consecutive numbers give unrelated values.
fn hash(n: u64) -> u64 {
    let n = (n ^ (n >> 31)).wrapping_mul(0x7fb5_d329_728e_a185);
    (n ^ (n >> 27)).wrapping_mul(0x81da_def4_bc2d_d44d) >> 20
}

/// Generates a record. IDs are not written in sorted order, as when several workers index a folder.
fn record(n: u64, images: u64) -> UpsertRecord {
    let random = hash(n);
    let number = random % images;
    let random_flag = |name: &str, one_in: u64| {
        (
            name.to_owned(),
            value(Kind::BoolValue(hash(random + one_in).is_multiple_of(one_in))),
        )
    };
    let attributes = BTreeMap::from([
        (
            "price".to_owned(),
            value(Kind::FloatValue((random % 100_000) as f64 / 100.0)),
        ),
        random_flag("half", 2),
        random_flag("hundredth", 100),
        random_flag("rare", 300),
        // The last tenth of the IDs: a contiguous range, like the images of one folder.
        ("last".to_owned(), value(Kind::BoolValue(number >= images / 10 * 9))),
    ]);

    // Use only a few distinct embeddings, because the vector index is not being measured.
    let angle = (random % 50) as f32;
    let embedding = Embeddings::from(vec![angle.cos(), angle.sin(), 0.0, 0.0]).to_value();
    UpsertRecord {
        id: format!("photos/{number:08}/{n}.jpg"),
        values: [
            (FIELD, embedding),
            (ATTRIBUTES, values::encode_attributes(attributes, Bytes::new())),
        ]
        .into(),
        ..UpsertRecord::default()
    }
}

fn fill(state: &ImageState, images: u64) -> Result<(), StateError> {
    for index in state.stats().applied_index.0 + 1..=images / IMAGES_PER_COMMAND {
        let records = ((index - 1) * IMAGES_PER_COMMAND..index * IMAGES_PER_COMMAND)
            .map(|n| record(n, images))
            .collect();
        let write_micros = 1_700_000_000_000_000 + index as i64 * 10_000;
        let upsert = UpsertRecords {
            schema: Some(one_vector(DIMENSION)),
            records,
            write_micros,
            ..UpsertRecords::default()
        };
        let command = Some(command::encode("", UID, Command::Upsert(upsert)));
        state.apply(
            vec![CommittedEntry {
                index: LogIndex(index),
                command,
            }],
            Bytes::new(),
        )?;
    }
    Ok(state.flush()?)
}

/// Returns pagination cursors that are spread evenly over the listing.
fn page_starts(state: &ImageState, options: &ListOptions<'_>) -> Result<Vec<Vec<u8>>, StateError> {
    let mut cursors = vec![Vec::new()];
    let mut after = Vec::new();
    loop {
        let page = state.list(
            UID,
            &ListOptions {
                after: &after,
                count: 1000,
                ..*options
            },
        )?;
        let last = page
            .images
            .last()
            .map(|image| image.sort_key.to_vec())
            .unwrap_or_default();
        if !page.has_more {
            // Always include the last full page.
            let near_end = page
                .images
                .len()
                .checked_sub(PAGE_SIZE + 1)
                .map(|index| page.images[index].sort_key.to_vec());
            cursors.extend(near_end);
            let step = (cursors.len() / SAMPLE_PAGES).max(1);
            let last = cursors.last().cloned();
            return Ok(cursors.into_iter().step_by(step).chain(last).collect());
        }
        cursors.push(last.clone());
        after = last;
    }
}

fn measure(state: &ImageState, name: &str, options: ListOptions<'_>) -> Result<(), StateError> {
    let mut latencies = Vec::new();
    let starts = page_starts(state, &options)?;
    for _ in 0..3 {
        for after in &starts {
            let started_at = Instant::now();
            let page = state.list(
                UID,
                &ListOptions {
                    after,
                    fields: &[ATTRIBUTES],
                    ..options
                },
            )?;
            latencies.push((started_at.elapsed(), page.images.len()));
        }
    }

    latencies.sort_unstable();
    let median = latencies[latencies.len() / 2].0;
    let slowest = latencies.last().map_or(Duration::ZERO, |last| last.0);
    println!(
        "| {name} | {:.2} ms | {:.2} ms |",
        median.as_secs_f64() * 1e3,
        slowest.as_secs_f64() * 1e3
    );
    Ok(())
}

fn main() -> Result<(), BoxError> {
    let mut arguments = std::env::args().skip(1);
    let folder = arguments.next().ok_or("usage: list_pages FOLDER [IMAGES]")?;
    let images = arguments.next().map_or(Ok(1_000_000), |images| images.parse::<u64>())?;
    let state = ImageState::open(
        Store::open(Path::new(&folder), 256 << 20)?,
        1,
        &IndexingConfig::default(),
    )?;

    let started_at = Instant::now();
    fill(&state, images)?;
    eprintln!(
        "{images} images after {:.1?}; waiting until they are indexed",
        started_at.elapsed()
    );
    while state.stats().unindexed_count > 0 {
        std::thread::sleep(Duration::from_millis(100));
    }
    eprintln!("indexed after {:.1?}", started_at.elapsed());

    let images = state.stats().image_count;
    let is_true = |attribute: &str| {
        let equals = EqualsCondition {
            attribute: attribute.to_owned(),
            value: Some(value(Kind::BoolValue(true))),
        };
        Filter::from(Condition::Equals(equals))
    };
    let order = |attribute: &str| ImageOrder {
        attribute: attribute.to_owned(),
        ..ImageOrder::default()
    };
    let by_price = order("price");
    let newest = ImageOrder {
        descending: true,
        by_create_time: true,
        ..ImageOrder::default()
    };
    let filters = [
        ("", None),
        (", half of the images", Some(is_true("half"))),
        (", 1 in 100", Some(is_true("hundredth"))),
        (", 1 in 300", Some(is_true("rare"))),
        (", the last tenth by id", Some(is_true("last"))),
    ];

    println!("| page of {PAGE_SIZE} out of {images} | median | slowest |\n|---|---|---|");
    for (name, order) in [
        ("by id", None),
        ("by a number", Some(&by_price)),
        ("newest first", Some(&newest)),
    ] {
        for (filter_name, filter) in &filters {
            let options = ListOptions {
                filter: filter.as_ref(),
                order,
                count: PAGE_SIZE,
                ..ListOptions::default()
            };
            measure(&state, &format!("{name}{filter_name}"), options)?;
        }
    }
    Ok(())
}

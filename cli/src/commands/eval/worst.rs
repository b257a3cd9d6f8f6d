//! Writes a contact sheet (an HTML page of thumbnails) of the queries with the lowest average precision.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use omma_client::ReadOptions;
use omma_terminal::exit::CliError;

use super::measure::Labels;
use super::run::{QueryResult, Variant, VariantResult};
use crate::sheet::{ContactSheet, Query, Row, Tile};

const MAX_HITS_PER_QUERY: usize = 10;

/// Writes the sheet for `variant`, one of the search configurations that `omma eval` compares. Returns its full path.
pub(super) async fn write_contact_sheet(
    variant: &Variant,
    variant_result: &VariantResult,
    labels: &Labels,
    path: &Path,
) -> Result<PathBuf, CliError> {
    let mut rows = Vec::new();
    for result in &variant_result.worst_queries {
        rows.push(build_row(variant, result, labels).await?);
    }

    let (query_count, _) = variant_result.metrics.overall();
    let introduction = format!(
        "The worst {} of {} queries in {}. Left: a stored image. Right: its nearest images and their scores, with \
         those of the same class highlighted.",
        rows.len(),
        query_count,
        variant.name
    );
    ContactSheet {
        title: "Omma: the worst queries".into(),
        introduction,
        rows,
    }
    .write(path)
}

async fn build_row(variant: &Variant, result: &QueryResult, labels: &Labels) -> Result<Row, CliError> {
    let hits = &result.hits[..result.hits.len().min(MAX_HITS_PER_QUERY)];
    let ids = std::iter::once(&result.id)
        .chain(hits.iter().map(|(id, _)| id))
        .cloned()
        .collect();
    let options = ReadOptions {
        include_thumbnail: true,
        ..ReadOptions::default()
    };
    let images = variant
        .omma
        .batch_get_images(&variant.collection, ids, &options)
        .await?;
    let mut thumbnails: HashMap<String, Vec<u8>> = images
        .into_iter()
        .filter(|image| !image.thumbnail.is_empty())
        .map(|image| (image.id, image.thumbnail))
        .collect();
    let query_thumbnail = thumbnails.get(&result.id).cloned();
    let tile = |(id, score): &(String, f32)| {
        let class = labels.get(id).map(|class| format!("{class}: ")).unwrap_or_default();
        Tile {
            caption: format!("{class}{id}"),
            score: *score,
            thumbnail: thumbnails.remove(id),
            is_relevant: labels.get(id) == Some(&result.class),
        }
    };

    Ok(Row {
        title: result.class.clone(),
        note: format!("average precision {:.3}", result.quality.average_precision),
        query: Query {
            caption: result.id.clone(),
            thumbnail: query_thumbnail,
        },
        hits: hits.iter().map(tile).collect(),
    })
}

//! Summarizes the parts of a query that determine its cost. Images, embeddings and search text appear only as sizes.

use std::io::{Result, Write};

use omma_proto::v1 as pb;
use omma_proto::v1::query::Target;

use crate::log_format::{format_bounded, format_filter};

/// What the slow-query log says about a request.
pub(crate) struct QuerySummary {
    pub(super) rpc: &'static str,
    /// The options that are set, such as `text_bytes=9 k=100 accuracy=4`.
    pub(super) options: String,
    pub(super) filter: Option<String>,
}

impl QuerySummary {
    pub(super) fn new(rpc: &'static str, counts: &[(&str, usize)], filter: Option<&pb::Filter>) -> Self {
        let options = format_bounded(|out| write_counts(out, counts));
        Self {
            rpc,
            options: options.trim_start().to_owned(),
            filter: filter.map(format_filter),
        }
    }

    pub(super) fn for_search(rpc: &'static str, counts: &[(&str, usize)], query: &pb::Query) -> Self {
        let options = format_bounded(|out| {
            write_counts(out, counts)?;
            write_query(out, query)
        });
        Self {
            rpc,
            options: options.trim_start().to_owned(),
            filter: query.filter.as_ref().map(format_filter),
        }
    }
}

fn write_query(out: &mut dyn Write, query: &pb::Query) -> Result<()> {
    match &query.target {
        Some(Target::Image(content)) => write!(out, " image_bytes={}", content.len())?,
        Some(Target::Embedding(embedding)) => write!(out, " dimensions={}", embedding.values.len())?,
        Some(Target::Text(text)) => write!(out, " text_bytes={}", text.len())?,
        Some(Target::ImageId(_)) => write!(out, " by_image_id=1")?,
        None => {}
    }
    let counts = [
        ("targets", query.targets.len()),
        ("keyword_bytes", query.keywords.len()),
        ("k", query.k as usize),
        ("boosts", query.boosts.len()),
        ("facets", query.facets.len()),
        ("include_total", query.include_total.into()),
        ("max_total", query.max_total as usize),
        ("order_by", query.order_by.is_some().into()),
        ("group_by", query.group_by.is_some().into()),
        ("collapse_duplicates", query.collapse_duplicates.into()),
        ("box", query.r#box.is_some().into()),
        ("moments", query.moments.into()),
        ("objects", query.objects.is_some().into()),
    ];
    write_counts(out, &counts)?;

    for (name, value) in [("accuracy", query.accuracy), ("diversity", query.diversity)] {
        if let Some(value) = value {
            write!(out, " {name}={value}")?;
        }
    }
    for field in &query.fields {
        write!(out, " field={}", field.name)?;
    }
    Ok(())
}

/// Writes ` name=count` for each count other than zero.
fn write_counts(out: &mut dyn Write, counts: &[(&str, usize)]) -> Result<()> {
    for (name, count) in counts.iter().filter(|(_, count)| *count > 0) {
        write!(out, " {name}={count}")?;
    }
    Ok(())
}

//! Summarizes the parts of a query that determine its cost. Images, embeddings and search text appear only as sizes.

use std::any::Any;
use std::io::{Result, Write};

use omma_proto::v1 as pb;
use omma_proto::v1::query::Target;

use crate::log_format::{format_bounded, format_filter};

/// What the slow-query log says about a request.
pub(super) struct QuerySummary {
    pub(super) rpc: &'static str,
    /// The options that are set, such as `text_bytes=9 k=100 accuracy=4`.
    pub(super) options: String,
    pub(super) filter: Option<String>,
}

impl QuerySummary {
    /// Returns `None` if `request` is not a query. Writes, backups and long polls are expected to take a while.
    pub(super) fn from_request(request: &dyn Any) -> Option<Self> {
        if let Some(search) = request.downcast_ref::<pb::SearchRequest>() {
            let counts = [
                ("include_thumbnail", search.include_thumbnail.into()),
                ("page_token_bytes", search.page_token.len()),
            ];
            Some(Self::for_search("Search", &counts, search.query.as_ref()?))
        } else if let Some(batch) = request.downcast_ref::<pb::BatchSearchRequest>() {
            let counts = [
                ("queries", batch.queries.len()),
                ("include_thumbnail", batch.include_thumbnail.into()),
            ];
            Some(Self::for_search("BatchSearch", &counts, batch.queries.first()?))
        } else if let Some(recommend) = request.downcast_ref::<pb::RecommendRequest>() {
            let counts = [
                ("likes", recommend.likes.len()),
                ("dislikes", recommend.dislikes.len()),
                ("k", recommend.k as usize),
            ];
            Some(Self::new("Recommend", &counts, recommend.filter.as_ref()))
        } else if let Some(list) = request.downcast_ref::<pb::ListImagesRequest>() {
            let counts = [
                ("page_size", list.page_size.max(0) as usize),
                ("order", list.order.is_some().into()),
                ("include_thumbnail", list.include_thumbnail.into()),
                ("include_embeddings", list.include_embeddings.into()),
            ];
            Some(Self::new("ListImages", &counts, list.filter.as_ref()))
        } else if let Some(count) = request.downcast_ref::<pb::CountImagesRequest>() {
            let counts = [("attributes", count.attributes.len())];
            Some(Self::new("CountImages", &counts, count.filter.as_ref()))
        } else if let Some(search) = request.downcast_ref::<pb::SearchDuplicatesRequest>() {
            Some(Self::new(
                "SearchDuplicates",
                &[("image_bytes", search.image.len())],
                None,
            ))
        } else if let Some(embed) = request.downcast_ref::<pb::EmbedRequest>() {
            Some(Self::new("Embed", &[("inputs", embed.inputs.len())], None))
        } else if let Some(batch) = request.downcast_ref::<pb::BatchGetImagesRequest>() {
            Some(Self::new("BatchGetImages", &[("ids", batch.ids.len())], None))
        } else {
            request
                .is::<pb::GetImageRequest>()
                .then(|| Self::new("GetImage", &[], None))
        }
    }

    fn new(rpc: &'static str, counts: &[(&str, usize)], filter: Option<&pb::Filter>) -> Self {
        let options = format_bounded(|out| write_counts(out, counts));
        Self {
            rpc,
            options: options.trim_start().to_owned(),
            filter: filter.map(format_filter),
        }
    }

    fn for_search(rpc: &'static str, counts: &[(&str, usize)], query: &pb::Query) -> Self {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_has_the_options_but_not_the_text() {
        let query = pb::Query {
            target: Some(Target::Text("secret".into())),
            k: 500,
            accuracy: Some(100.0),
            ..Default::default()
        };
        let batch = pb::BatchSearchRequest {
            queries: vec![query; 3],
            ..Default::default()
        };
        assert_eq!(
            QuerySummary::from_request(&batch).unwrap().options,
            "queries=3 text_bytes=6 k=500 accuracy=100"
        );
    }

    #[test]
    fn writes_and_long_polls_are_not_queries() {
        assert!(QuerySummary::from_request(&pb::UpsertImagesRequest::default()).is_none());
        assert!(QuerySummary::from_request(&pb::ListEventsRequest::default()).is_none());
    }
}

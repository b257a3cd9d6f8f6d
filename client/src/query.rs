//! Functions that build queries. In all of them, `k` is the number of hits, from 1 to 1000. A `k` of 0 selects the
//! default of 10. A query's *target* is what it searches for: an image, a text or an embedding.

use bytes::Bytes;
use omma_proto::v1::query::Target;
use omma_proto::v1::{
    BoundingBox, Embedding, Filter, GroupBy, ObjectQuery, Query, WeightedField, WeightedTarget, weighted_target,
};

/// The value of `Query::min_relevance` that keeps only good matches. Relevance is a calibrated score, so the same
/// threshold works for different models.
pub const MIN_MATCH_RELEVANCE: f32 = 0.5;

fn from_target(target: Target, k: u32) -> Query {
    Query {
        target: Some(target),
        k,
        ..Query::default()
    }
}

/// Searches for images that are similar to an image file.
pub fn image(bytes: impl Into<Bytes>, k: u32) -> Query {
    from_target(Target::Image(bytes.into()), k)
}

/// Searches for the nearest neighbors of an embedding.
pub fn embedding(values: Vec<f32>, k: u32) -> Query {
    from_target(Target::Embedding(Embedding { values }), k)
}

/// Searches for images that are similar to a stored image, which is excluded from the results.
pub fn image_id(image_id: impl Into<String>, k: u32) -> Query {
    from_target(Target::ImageId(image_id.into()), k)
}

/// Searches for images that match a text, such as "a red bicycle".
pub fn text(text: impl Into<String>, k: u32) -> Query {
    from_target(Target::Text(text.into()), k)
}

/// Searches names and text attributes with BM25, without comparing embeddings. Words in quotation marks match only as a
/// phrase, and `-word` excludes images. To combine keywords with an image or an embedding, set [`Query::keywords`].
pub fn keywords(keywords: impl Into<String>, k: u32) -> Query {
    Query {
        keywords: keywords.into(),
        k,
        ..Query::default()
    }
}

/// Searches for a weighted combination of up to 16 targets, such as images and texts. A negative weight steers the
/// results away from its target.
pub fn targets(targets: impl IntoIterator<Item = (weighted_target::Target, f32)>, k: u32) -> Query {
    let mut targets: Vec<_> = targets.into_iter().collect();
    // A single target with a weight of 1 is an ordinary query.
    if matches!(targets[..], [(_, 1.0)]) {
        let (target, _) = targets.remove(0);
        return from_target(target.into(), k);
    }

    let targets = targets
        .into_iter()
        .map(|(target, weight)| WeightedTarget {
            target: Some(target),
            weight: Some(weight),
            r#box: None,
        })
        .collect();
    Query {
        targets,
        k,
        ..Query::default()
    }
}

/// Searches with only the part of the query image that lies inside the bounding box `region`.
pub fn with_box(query: Query, region: BoundingBox) -> Query {
    Query {
        r#box: Some(region),
        ..query
    }
}

/// Also searches for each object in the query image. The results are in `SearchResponse::objects`. Without `labels`,
/// the labels of the collection's detector apply.
pub fn with_objects(query: Query, labels: &[&str]) -> Query {
    let objects = ObjectQuery {
        labels: labels.iter().map(|label| (*label).to_owned()).collect(),
        ..ObjectQuery::default()
    };
    Query {
        objects: Some(Box::new(objects)),
        ..query
    }
}

/// Limits the hits of a query to `max_hits` for each value of an attribute.
pub fn with_group_by(query: Query, attribute: impl Into<String>, max_hits: u32) -> Query {
    Query {
        group_by: Some(GroupBy {
            attribute: attribute.into(),
            max_hits,
        }),
        ..query
    }
}

/// Limits a query to images that satisfy the filter.
pub fn with_filter(query: Query, filter: Filter) -> Query {
    Query {
        filter: Some(filter),
        ..query
    }
}

/// Searches the named fields, such as the embeddings of different models, instead of the collection's default field.
/// There can be up to 8, each with a weight from 0.001 to 100.
pub fn with_fields<N: Into<String>>(query: Query, fields: impl IntoIterator<Item = (N, f32)>) -> Query {
    let field = |(name, weight): (N, f32)| WeightedField {
        name: name.into(),
        weight: Some(weight),
    };
    Query {
        fields: fields.into_iter().map(field).collect(),
        ..query
    }
}

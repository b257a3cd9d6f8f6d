//! Creates queries. `k` is the number of hits, 1 to 1000; 0 means 10.

use bytes::Bytes;
use omma_proto::v1::query::Target;
use omma_proto::v1::weighted_target::Target as Part;
use omma_proto::v1::{BoundingBox, Embedding, Filter, GroupBy, Query, WeightedField, WeightedTarget};

/// The lowest relevance of images that really match a query, with every model: a value for `Query::min_relevance`.
pub const ALIKE: f32 = 0.5;

fn of(target: Target, k: u32) -> Query {
    Query {
        target: Some(target),
        k,
        ..Query::default()
    }
}

/// The images that look most like an encoded picture.
pub fn picture(bytes: impl Into<Bytes>, k: u32) -> Query {
    of(Target::Image(bytes.into()), k)
}

/// The images nearest to an embedding.
pub fn embedding(values: Vec<f32>, k: u32) -> Query {
    of(Target::Embedding(Embedding { values }), k)
}

/// The images nearest to a stored image, without that image.
pub fn stored(image_id: impl Into<String>, k: u32) -> Query {
    of(Target::ImageId(image_id.into()), k)
}

/// The images that show what the words describe, such as "a red bicycle".
pub fn text(words: impl Into<String>, k: u32) -> Query {
    of(Target::Text(words.into()), k)
}

/// Combines up to 16 targets, each with its weight. A negative weight avoids what is similar to its target.
pub fn terms(targets: impl IntoIterator<Item = (Part, f32)>, k: u32) -> Query {
    let term = |(target, weight)| WeightedTarget {
        target: Some(target),
        weight: Some(weight),
        r#box: None,
    };
    let mut terms: Vec<_> = targets.into_iter().map(term).collect();
    if let [
        WeightedTarget {
            weight: Some(1.0),
            target,
            ..
        },
    ] = &mut terms[..]
        && let Some(target) = target.take()
    {
        return of(target.into(), k);
    }
    Query {
        targets: terms,
        k,
        ..Query::default()
    }
}

/// Searches for only a part of the query's picture or stored image.
pub fn cropped(query: Query, part: BoundingBox) -> Query {
    Query {
        r#box: Some(part),
        ..query
    }
}

/// Limits the hits of a query to `max_hits` for each value of an attribute.
pub fn grouped(query: Query, attribute: impl Into<String>, max_hits: u32) -> Query {
    Query {
        group_by: Some(GroupBy {
            attribute: attribute.into(),
            max_hits,
        }),
        ..query
    }
}

/// Limits a query to images that satisfy the filter.
pub fn filtered(query: Query, filter: Filter) -> Query {
    Query {
        filter: Some(filter),
        ..query
    }
}

/// Lets a query compare these fields instead of the default one: up to 8, each with a weight from 0.001 to 100.
pub fn using<N: Into<String>>(query: Query, fields: impl IntoIterator<Item = (N, f32)>) -> Query {
    let field = |(name, weight): (N, f32)| WeightedField {
        name: name.into(),
        weight: Some(weight),
    };
    Query {
        fields: fields.into_iter().map(field).collect(),
        ..query
    }
}

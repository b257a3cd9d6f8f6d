//! Converts answers to JSON. Fields have their names in the protocol, in snake_case. Node ids and other 64-bit ids are
//! strings (many JSON parsers round large numbers), digests hexadecimal strings, durations seconds, timestamps RFC
//! 3339.

use std::collections::BTreeMap;

use omma_client::ClientError;
use omma_client::proto::{
    AttributeValue, Collection, Coverage, GroupFailure, Hit, Image, Quantization, SearchResponse, SearchTimings,
    attribute_value::Kind,
};
pub(crate) use omma_coordinator::json::{
    agreement, node_state, phase, reason, replica_move, role, slot_move, slot_phase, status,
};
use omma_coordinator::json::{seconds, vector_space};
use prost_types::Timestamp;
use serde_json::{Value, json};

use crate::text::hex;

fn timestamp(t: Option<&Timestamp>) -> Value {
    t.map_or(Value::Null, |t| json!(t.to_string()))
}

pub(crate) fn collection(c: &Collection) -> Value {
    // "i16"; null if the shard nodes decide.
    let quantization = match c.quantization() {
        Quantization::Unspecified => Value::Null,
        kind => json!(kind.as_str_name().trim_start_matches("QUANTIZATION_").to_lowercase()),
    };
    json!({
        "name": c.name,
        "uid": c.uid.to_string(),
        "vector_space": vector_space(c.vector_space.as_ref()),
        "create_time": timestamp(c.create_time.as_ref()),
        "image_count": c.image_count,
        "thumbnail_bytes": c.thumbnail_bytes,
        "quantization": quantization,
        "expiry_attribute": c.expiry_attribute,
    })
}

pub(crate) fn attribute(value: &AttributeValue) -> Value {
    match &value.kind {
        None => Value::Null,
        Some(Kind::StringValue(s)) => json!(s),
        Some(Kind::IntegerValue(n)) => json!(n),
        Some(Kind::FloatValue(x)) => json!(x),
        Some(Kind::BoolValue(b)) => json!(b),
        Some(Kind::TimestampValue(t)) => timestamp(Some(t)),
        Some(Kind::StringListValue(list)) => json!(list.values),
    }
}

pub(crate) fn attributes(all: &BTreeMap<String, AttributeValue>) -> Value {
    all.iter().map(|(name, value)| (name.clone(), attribute(value))).collect()
}

pub(crate) fn image(i: &Image) -> Value {
    let mut value = json!({
        "id": i.id,
        "attributes": attributes(&i.attributes),
        "content_digest": hex(&i.content_digest),
        "etag": i.etag,
        "create_time": timestamp(i.create_time.as_ref()),
    });
    if let Some(embedding) = &i.embedding {
        value["embedding"] = json!({ "values": embedding.values });
    }
    value
}

fn coverage(c: &Coverage) -> Value {
    let failure = |f: &GroupFailure| json!({ "group_id": f.group_id, "code": f.code, "message": f.message });
    json!({
        "groups_asked": c.groups_asked,
        "groups_answered": c.groups_answered,
        "failures": c.failures.iter().map(failure).collect::<Vec<_>>(),
    })
}

fn timings(t: &SearchTimings) -> Value {
    json!({
        "total": seconds(t.total.as_ref()),
        "encode": seconds(t.encode.as_ref()),
        "decode": seconds(t.decode.as_ref()),
        "encode_queue": seconds(t.encode_queue.as_ref()),
        "inference": seconds(t.inference.as_ref()),
        "fan_out": seconds(t.fan_out.as_ref()),
        "merge": seconds(t.merge.as_ref()),
    })
}

pub(crate) fn search_response(r: &SearchResponse) -> Value {
    let hit = |h: &Hit| json!({ "id": h.id, "score": h.score, "relevance": h.relevance, "attributes": attributes(&h.attributes) });
    json!({
        "hits": r.hits.iter().map(hit).collect::<Vec<_>>(),
        "unknown_words": r.unknown_words,
        "coverage": r.coverage.as_ref().map(coverage),
        "timings": r.timings.as_ref().map(timings),
    })
}

pub(crate) fn error(e: &ClientError) -> Value {
    json!({
        "code": format!("{:?}", e.code()),
        "reason": e.reason().map(|r| r.name()),
        "message": e.message(),
        "advice": e.advice(),
    })
}

#[cfg(test)]
mod tests {
    use prost_types::Duration;

    use super::*;

    #[test]
    fn attributes_keep_their_types() {
        let kinds = [
            (Kind::StringValue("x".into()), json!("x")),
            (Kind::IntegerValue(-3), json!(-3)),
            (Kind::FloatValue(0.5), json!(0.5)),
            (Kind::BoolValue(true), json!(true)),
            (Kind::TimestampValue(Timestamp { seconds: 0, nanos: 0 }), json!("1970-01-01T00:00:00Z")),
            (
                Kind::StringListValue(omma_client::proto::StringList { values: vec!["a".into(), "b".into()] }),
                json!(["a", "b"]),
            ),
        ];
        for (kind, expected) in kinds {
            assert_eq!(attribute(&AttributeValue { kind: Some(kind) }), expected);
        }
    }

    #[test]
    fn durations_are_seconds() {
        let took = SearchTimings { total: Some(Duration { seconds: 1, nanos: 500_000_000 }), ..Default::default() };
        let value = timings(&took);
        assert_eq!((value["total"].as_f64(), &value["encode"]), (Some(1.5), &Value::Null));
    }
}

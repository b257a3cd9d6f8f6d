//! The scenarios that each client runs. Each one depends on the state that the previous ones leave.

use std::path::Path;

use serde_json::{Value, json};

use super::balancer::DROP_THRESHOLD_BYTES;

const UPLOAD_COUNT: usize = 30;

/// When a coordinator and a shard node are killed.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Fault {
    None,
    /// After the write to this image has been applied, its response was dropped, and another client has overwritten the
    /// image. Applying the retry a second time would undo the other client's write.
    AfterWriteOf(&'static str),
    /// While the client streams events. Another client then upserts this image.
    BeforeEventOf(&'static str),
}

pub(super) struct Scenario {
    pub(super) name: &'static str,
    /// The command for the driver. A value such as `"$etag"` is replaced with that key of an earlier response.
    pub(super) command: Value,
    /// The keys and values that the response must contain.
    pub(super) response: Value,
    /// The attributes that the scenario writes, by image ID. Null stands for a deletion.
    pub(super) writes: Value,
    pub(super) fault: Fault,
}

fn scenario(name: &'static str, command: Value, response: Value) -> Scenario {
    Scenario {
        name,
        command,
        response,
        writes: json!({}),
        fault: Fault::None,
    }
}

impl Scenario {
    fn writes(self, writes: Value) -> Self {
        Self { writes, ..self }
    }

    fn with_fault(self, fault: Fault) -> Self {
        Self { fault, ..self }
    }
}

/// Builds an image whose distance from the embedding `[1, 0]` grows with `rank`.
fn image(id: &str, rank: usize, attributes: &Value) -> Value {
    let angle = 0.5 + rank as f64 / 20.0;
    json!({ "id": id, "embedding": [angle.cos(), angle.sin()], "attributes": attributes })
}

fn upsert(id: &str, attributes: &Value, if_absent: bool) -> Value {
    json!({ "op": "upsert", "image": image(id, 0, attributes), "if_absent": if_absent })
}

fn update(id: &str, set: &Value, remove: &[&str], if_match: &str) -> Value {
    json!({ "op": "update", "id": id, "set": set, "remove": remove, "if_match": if_match })
}

fn error(reason: &str) -> Value {
    json!({ "error": reason })
}

/// Returns the ID of uploaded image `n`. Most IDs are long, so that the balancer can distinguish their events from a
/// handshake by size.
fn upload_id(n: usize) -> String {
    format!("u{n:02}{}", "-".repeat(if n < 10 { 0 } else { 250 }))
}

/// Returns all scenarios. `folder` must contain `cat.jpg`, `cup.jpg` and `make.py`.
pub(super) fn all(folder: &Path) -> Vec<Scenario> {
    [single_images(), lost_responses(), reads(), image_files(folder)]
        .into_iter()
        .flatten()
        .collect()
}

fn single_images() -> Vec<Scenario> {
    let id = "a/é ?#%.jpg";
    let before = json!({ "brand": "Levi's", "price": 9.5, "stock": 3, "sale": true, "tags": ["x", "y"] });
    let after = json!({ "brand": "Levi's", "price": 7.5, "stock": 3, "tags": ["x", "y"] });
    let create = json!({ "op": "create", "dimension": 2 });
    let get = json!({ "op": "get", "id": id });
    let lower_price = update(id, &json!({ "price": 7.5 }), &["sale"], "$etag");
    vec![
        scenario("get without a collection", get.clone(), error("COLLECTION_NOT_FOUND")),
        scenario("create", create, json!({})),
        scenario("upsert", upsert(id, &before, true), json!({ "effect": "created" })).writes(json!({ id: before })),
        scenario(
            "upsert the same image",
            upsert(id, &before, false),
            json!({ "effect": "unchanged" }),
        ),
        scenario("upsert if absent", upsert(id, &after, true), error("IMAGE_CHANGED")),
        scenario("get", get.clone(), json!({ "attributes": before })),
        scenario("update", lower_price.clone(), json!({})).writes(json!({ id: after })),
        scenario("update with an old etag", lower_price, error("IMAGE_CHANGED")),
        scenario(
            "delete",
            json!({ "op": "delete", "ids": [id] }),
            json!({ "deleted_count": 1 }),
        )
        .writes(json!({ id: null })),
        scenario("get a deleted image", get, error("IMAGE_NOT_FOUND")),
        scenario(
            "update a deleted image",
            update(id, &after, &[], ""),
            error("IMAGE_NOT_FOUND"),
        ),
    ]
}

/// Returns writes that are large enough for the balancer to drop their responses.
fn lost_responses() -> Vec<Scenario> {
    let padding: Vec<_> = (0..DROP_THRESHOLD_BYTES / 200).map(|n| format!("{n:0200}")).collect();
    let large_attributes = json!({ "padding": padding });
    let ids = [padding, vec!["x".to_owned()]].concat();
    let brands = ["Levi's", "Lee"];
    let attributes = |n: usize| {
        if n == 5 {
            large_attributes.clone()
        } else {
            json!({ "n": n, "brand": brands[n % 2] })
        }
    };
    let images: Vec<_> = (0..UPLOAD_COUNT)
        .map(|n| image(&upload_id(n), n, &attributes(n)))
        .collect();
    vec![
        scenario(
            "upsert during kills",
            upsert("x", &large_attributes, false),
            json!({ "effect": "created" }),
        )
        .writes(json!({ "x": large_attributes }))
        .with_fault(Fault::AfterWriteOf("x")),
        scenario(
            "update during kills",
            update("x", &large_attributes, &["rival"], ""),
            json!({}),
        )
        .writes(json!({ "x": large_attributes }))
        .with_fault(Fault::AfterWriteOf("x")),
        scenario(
            "delete during kills",
            json!({ "op": "delete", "ids": ids }),
            json!({ "deleted_count": 1 }),
        )
        .writes(json!({ "x": null }))
        .with_fault(Fault::AfterWriteOf("x")),
        scenario(
            "upload during kills",
            json!({ "op": "upload", "images": images }),
            json!({ "created": UPLOAD_COUNT, "count": UPLOAD_COUNT }),
        )
        .writes((0..UPLOAD_COUNT).map(|n| (upload_id(n), attributes(n))).collect())
        .with_fault(Fault::AfterWriteOf("u05")),
    ]
}

fn reads() -> Vec<Scenario> {
    let search = |brand: &str| {
        let filter = "brand = $brand and n >= $least";
        let parameters = json!({ "brand": brand, "least": 4 });
        json!({ "op": "search", "embedding": [1.0, 0.0], "k": 4, "pages": 3, "filter": filter, "parameters": parameters })
    };
    let events =
        |cursor: &str, count: Value| json!({ "op": "events", "subscription": "all", "cursor": cursor, "count": count });
    let hits: Vec<_> = (4..).step_by(2).take(12).map(upload_id).collect();
    let ids: Vec<_> = (0..UPLOAD_COUNT).map(upload_id).chain(["x".to_owned()]).collect();
    vec![
        scenario("three pages of hits", search("Levi's"), json!({ "ids": hits })),
        scenario("a hostile parameter", search("' or brand != '"), json!({ "ids": [] })),
        scenario("list", json!({ "op": "list", "page_size": 7 }), json!({ "ids": ids })),
        // The IDs that these two scenarios receive are compared with all writes at the end.
        scenario("the first events", events("", json!(5)), json!({})),
        scenario("events during kills", events("$cursor", json!("$unread")), json!({}))
            .with_fault(Fault::BeforeEventOf("last")),
    ]
}

fn image_files(folder: &Path) -> Vec<Scenario> {
    let upsert = |id: &str| {
        let image = json!({ "id": id, "file": folder.join(id), "attributes": { "price": 5 } });
        json!({ "op": "upsert", "collection": "images", "image": image, "if_absent": false })
    };
    let search = json!({
        "op": "search", "collection": "images", "file": folder.join("cup.jpg"),
        "k": 1, "pages": 2, "filter": "price < $most", "parameters": { "most": 5.5 },
    });
    vec![
        scenario(
            "create with a model",
            json!({ "op": "create", "collection": "images" }),
            json!({}),
        ),
        scenario("upsert an image", upsert("cat.jpg"), json!({ "effect": "created" })),
        scenario(
            "upsert another image",
            upsert("cup.jpg"),
            json!({ "effect": "created" }),
        ),
        scenario("upsert an invalid file", upsert("make.py"), error("INVALID_IMAGE")),
        scenario("search by an image", search, json!({ "ids": ["cup.jpg", "cat.jpg"] })),
    ]
}

//! The list of scenarios. Each builds on those before it.

use std::path::Path;

use serde_json::{Value, json};

use super::balancer::LOSS_BYTES;

const UPLOADED: usize = 30;

/// When a coordinator and a shard node are killed.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Fault {
    None,
    /// After the write of this image has taken effect, its answer was lost, and a rival has overwritten the image. A second effect
    /// would undo the rival's write.
    AfterWriteOf(&'static str),
    /// While the client follows events. Then the rival stores this image.
    BeforeEventOf(&'static str),
}

pub(super) struct Scenario {
    pub(super) name: &'static str,
    /// For the driver. A value such as `"$etag"` is that of an earlier answer.
    pub(super) command: Value,
    /// What the answer must have.
    pub(super) answer: Value,
    /// The attributes of the images that it writes, by their ids; null for a deletion.
    pub(super) writes: Value,
    pub(super) fault: Fault,
}

fn scenario(name: &'static str, command: Value, answer: Value) -> Scenario {
    Scenario {
        name,
        command,
        answer,
        writes: json!({}),
        fault: Fault::None,
    }
}

impl Scenario {
    fn writes(self, writes: Value) -> Self {
        Self { writes, ..self }
    }

    fn killing(self, fault: Fault) -> Self {
        Self { fault, ..self }
    }
}

/// The greater `rank`, the further the image is from the embedding `[1, 0]`.
fn image(id: &str, rank: usize, attributes: &Value) -> Value {
    let angle = 0.5 + rank as f64 / 20.0;
    json!({ "id": id, "embedding": [angle.cos(), angle.sin()], "attributes": attributes })
}

fn put(id: &str, attributes: &Value, if_absent: bool) -> Value {
    json!({ "op": "put", "image": image(id, 0, attributes), "if_absent": if_absent })
}

fn update(id: &str, set: &Value, remove: &[&str], if_match: &str) -> Value {
    json!({ "op": "update", "id": id, "set": set, "remove": remove, "if_match": if_match })
}

fn error(reason: &str) -> Value {
    json!({ "error": reason })
}

/// The later ids are long, so that the balancer can tell their events from a handshake.
fn uploaded(n: usize) -> String {
    format!("u{n:02}{}", "-".repeat(if n < 10 { 0 } else { 250 }))
}

/// `pictures` is a folder with `cat.jpg`, `cup.jpg` and `make.py`.
pub(super) fn all(pictures: &Path) -> Vec<Scenario> {
    [single_images(), lost_answers(), reads(), of_pictures(pictures)]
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
    let cheaper = update(id, &json!({ "price": 7.5 }), &["sale"], "$etag");
    vec![
        scenario("get without a collection", get.clone(), error("COLLECTION_NOT_FOUND")),
        scenario("create", create, json!({})),
        scenario("put", put(id, &before, true), json!({ "effect": "created" })).writes(json!({ id: before })),
        scenario(
            "put the same",
            put(id, &before, false),
            json!({ "effect": "unchanged" }),
        ),
        scenario("put if absent", put(id, &after, true), error("IMAGE_CHANGED")),
        scenario("get", get.clone(), json!({ "attributes": before })),
        scenario("update", cheaper.clone(), json!({})).writes(json!({ id: after })),
        scenario("update with an old etag", cheaper, error("IMAGE_CHANGED")),
        scenario(
            "delete",
            json!({ "op": "delete", "ids": [id] }),
            json!({ "deleted_count": 1 }),
        )
        .writes(json!({ id: null })),
        scenario("get what is deleted", get, error("IMAGE_NOT_FOUND")),
        scenario(
            "update what is deleted",
            update(id, &after, &[], ""),
            error("IMAGE_NOT_FOUND"),
        ),
    ]
}

/// Each of these writes is so long that the balancer loses its answer.
fn lost_answers() -> Vec<Scenario> {
    let padding: Vec<_> = (0..LOSS_BYTES / 200).map(|n| format!("{n:0200}")).collect();
    let long = json!({ "padding": padding });
    let ids = [padding, vec!["x".to_owned()]].concat();
    let brands = ["Levi's", "Lee"];
    let attributes = |n: usize| {
        if n == 5 {
            long.clone()
        } else {
            json!({ "n": n, "brand": brands[n % 2] })
        }
    };
    let images: Vec<_> = (0..UPLOADED).map(|n| image(&uploaded(n), n, &attributes(n))).collect();
    vec![
        scenario(
            "put during kills",
            put("x", &long, false),
            json!({ "effect": "created" }),
        )
        .writes(json!({ "x": long }))
        .killing(Fault::AfterWriteOf("x")),
        scenario("update during kills", update("x", &long, &["rival"], ""), json!({}))
            .writes(json!({ "x": long }))
            .killing(Fault::AfterWriteOf("x")),
        scenario(
            "delete during kills",
            json!({ "op": "delete", "ids": ids }),
            json!({ "deleted_count": 1 }),
        )
        .writes(json!({ "x": null }))
        .killing(Fault::AfterWriteOf("x")),
        scenario(
            "upload during kills",
            json!({ "op": "upload", "images": images }),
            json!({ "created": UPLOADED, "count": UPLOADED }),
        )
        .writes((0..UPLOADED).map(|n| (uploaded(n), attributes(n))).collect())
        .killing(Fault::AfterWriteOf("u05")),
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
    let hits: Vec<_> = (4..).step_by(2).take(12).map(uploaded).collect();
    let ids: Vec<_> = (0..UPLOADED).map(uploaded).chain(["x".to_owned()]).collect();
    vec![
        scenario("three pages of hits", search("Levi's"), json!({ "ids": hits })),
        scenario("a hostile parameter", search("' or brand != '"), json!({ "ids": [] })),
        scenario("list", json!({ "op": "list", "page_size": 7 }), json!({ "ids": ids })),
        // The ids of both are compared with all writes at the end.
        scenario("the first events", events("", json!(5)), json!({})),
        scenario("events during kills", events("$cursor", json!("$unread")), json!({}))
            .killing(Fault::BeforeEventOf("last")),
    ]
}

fn of_pictures(folder: &Path) -> Vec<Scenario> {
    let put = |id: &str| {
        let image = json!({ "id": id, "picture": folder.join(id), "attributes": { "price": 5 } });
        json!({ "op": "put", "collection": "pictures", "image": image, "if_absent": false })
    };
    let search = json!({
        "op": "search", "collection": "pictures", "picture": folder.join("cup.jpg"),
        "k": 1, "pages": 2, "filter": "price < $most", "parameters": { "most": 5.5 },
    });
    vec![
        scenario(
            "create with a model",
            json!({ "op": "create", "collection": "pictures" }),
            json!({}),
        ),
        scenario("put a picture", put("cat.jpg"), json!({ "effect": "created" })),
        scenario("put another picture", put("cup.jpg"), json!({ "effect": "created" })),
        scenario("put what is no picture", put("make.py"), error("INVALID_IMAGE")),
        scenario("search by a picture", search, json!({ "ids": ["cup.jpg", "cat.jpg"] })),
    ]
}

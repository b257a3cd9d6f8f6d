//! Examples of bodies and answers, from which the OpenAPI document is made. Each body is sent in a test, and each
//! answer is compared with that of a real server.

// Bodies. Several in a list have all fields together.

pub(super) const NEW_COLLECTION: &str = r#"{"vector_space": {"id": "my-model", "dimension": 2}, "without_thumbnails": false,
    "picture_url": "https://pictures.example/{id}", "expiry_attribute": "until"}"#;
pub(super) const SETTINGS: &str = r#"{"picture_url": "https://pictures.example/{id}", "expiry_attribute": "until"}"#;
pub(super) const ALIASED: &str = r#"{"collection": "photos-2"}"#;
pub(super) const IMAGE_BODY: &str = r#"[{"embedding": [0.6, 0.8], "attributes": {"colour": "red", "price": 5, "weight": 0.5,
    "sold": false, "tags": ["cat", "dog"], "taken": {"time": "2024-05-01T12:00:00Z"}}}, {"picture": "/9j/", "if_absent": true},
    {"picture": "/9j/", "if_match": "a41c07e9"}]"#;
pub(super) const NEW_IMAGE: &str = r#"[{"id": "a.jpg", "picture": "/9j/", "attributes": {"colour": "red", "price": 5}},
    {"id": "b.jpg", "embedding": [0.6, 0.8]}]"#;
pub(super) const NEW_IMAGES: &str = r#"{"images": [{"id": "a.jpg", "picture": "/9j/", "attributes": {"colour": "red",
    "price": 5}}, {"id": "b.jpg", "embedding": [0.6, 0.8]}]}"#;
pub(super) const IDS: &str = r#"{"ids": ["a.jpg", "b.jpg"], "if_match": {"a.jpg": "a41c07e9"}}"#;
pub(super) const GET_IDS: &str = r#"{"ids": ["a.jpg", "b.jpg"], "embedding": false, "thumbnail": false}"#;
pub(super) const FILTER: &str = r#"{"filter": "price < 10", "allow_unknown_attributes": false, "collection_uid": 7}"#;
pub(super) const QUERY: &str = r#"[{"text": "a ship on the sea", "k": 50, "filter": "price < 10", "min_score": 0.1,
    "min_relevance": 0.5, "accuracy": 1.5, "group_by": "product", "group_size": 1, "attributes": true}, {"like": "a.jpg"}, {"picture": "/9j/"},
    {"embedding": [0.6, 0.8]}, {"parts": [{"like": "a.jpg"}, {"text": "snow", "weight": -0.5}, {"picture": "/9j/"},
    {"embedding": [0.6, 0.8]}]}]"#;
pub(super) const QUERIES: &str = r#"{"queries": [{"like": "a.jpg", "k": 5, "filter": "price < 10", "min_score": 0.1,
    "min_relevance": 0.5, "accuracy": 1.5, "group_by": "product", "group_size": 1, "attributes": true}, {"text": "snow"}, {"picture": "/9j/"},
    {"embedding": [0.6, 0.8]}, {"parts": [{"like": "a.jpg"}, {"text": "snow", "weight": -0.5}]}]}"#;
pub(super) const GROUP_COUNT: &str = r#"{"group_count": 4}"#;

// Answers.

pub(super) const JPEG: &str = "";
pub(super) const EMPTY: &str = "{}";
pub(super) const COLLECTION: &str = r#"{"name": "photos", "image_count": 1462, "thumbnail_bytes": 20468000, "vector_space": {"id": "omma-enc-9659a17e",
    "dimension": 1280}, "picture_url": "https://pictures.example/{id}", "without_thumbnails": false,
    "expiry_attribute": "until"}"#;
pub(super) const UPDATED_COLLECTION: &str = r#"{"name": "photos", "vector_space": {"id": "omma-enc-9659a17e",
    "dimension": 1280}, "picture_url": "https://pictures.example/{id}", "without_thumbnails": false,
    "expiry_attribute": "until"}"#;
pub(super) const ALIAS: &str = r#"{"name": "live", "collection": "photos-2", "previous_collection": "photos"}"#;
pub(super) const ALIASES: &str = r#"{"aliases": [{"name": "live", "collection": "photos-2"}]}"#;
pub(super) const COLLECTIONS: &str = r#"{"collections": [{"name": "photos", "vector_space": {"id": "omma-enc-9659a17e",
    "dimension": 1280}, "picture_url": "", "without_thumbnails": false, "expiry_attribute": ""}], "next_page_token": ""}"#;
pub(super) const EFFECT: &str = r#"{"id": "a.jpg", "effect": "created"}"#;
pub(super) const RESULTS: &str = r#"{"results": [{"id": "a.jpg", "effect": "created"}, {"id": "b.jpg", "error": {"code":
    "INVALID_ARGUMENT", "reason": "INVALID_PICTURE", "message": "images[1].picture is damaged",
    "fields": [{"field": "images[1].picture", "description": "is damaged"}]}}]}"#;
pub(super) const LINE: &str = r#"[{"line": 1, "id": "a.jpg", "effect": "created", "session_token": "CAE="}, {"line": 2,
    "id": "b.jpg", "error": {"code": "INVALID_ARGUMENT", "reason": "INVALID_PICTURE", "message": "picture is damaged",
    "fields": [{"field": "picture", "description": "is damaged"}]}}]"#;
pub(super) const IMAGE: &str = r#"{"id": "a.jpg", "attributes": {"colour": "red", "price": 5, "weight": 0.5, "sold": false,
    "tags": ["cat", "dog"], "taken": {"time": "2024-05-01T12:00:00Z"}}, "content_digest": "6f659d2b", "etag": "a41c07e9",
    "create_time": "2024-05-01T12:00:00Z", "embedding": [0.6]}"#;
pub(super) const IMAGES: &str = r#"{"images": [{"id": "a.jpg", "attributes": {"colour": "red", "price": 5, "weight": 0.5,
    "sold": false, "tags": ["cat", "dog"], "taken": {"time": "2024-05-01T12:00:00Z"}}, "content_digest": "6f659d2b", "etag": "a41c07e9",
    "create_time": "2024-05-01T12:00:00Z", "embedding": [0.6], "thumbnail": "/9j/"}]}"#;
pub(super) const PAGE_OF_IMAGES: &str = r#"{"images": [{"id": "a.jpg", "attributes": {"colour": "red", "price": 5,
    "weight": 0.5, "sold": false, "tags": ["cat", "dog"], "taken": {"time": "2024-05-01T12:00:00Z"}},
    "content_digest": "6f659d2b", "etag": "a41c07e9", "create_time": "2024-05-01T12:00:00Z", "embedding": [0.6]}], "next_page_token": "",
    "unknown_attributes": ["colur"]}"#;
pub(super) const DELETED: &str = r#"{"deleted_count": 1}"#;
pub(super) const DELETED_MATCHING: &str =
    r#"{"deleted_count": 1, "remaining_count": 2, "collection_uid": 7, "unknown_attributes": ["colur"]}"#;
pub(super) const COUNTS: &str = r#"{"image_count": 3, "attributes": {"colour": {"values": [{"value": "red", "image_count": 2},
    {"value": 5, "image_count": 1}, {"value": 0.5, "image_count": 1}, {"value": true, "image_count": 1},
    {"value": {"time": "2024-05-01T12:00:00Z"}, "image_count": 1}], "truncated": false}}, "unknown_attributes": ["colur"]}"#;
pub(super) const HITS: &str = r#"{"hits": [{"id": "a.jpg", "score": 0.93, "relevance": 0.98, "attributes": {"colour": "red", "price": 5,
    "weight": 0.5, "sold": false, "tags": ["cat", "dog"], "taken": {"time": "2024-05-01T12:00:00Z"}}},
    {"id": "b.jpg", "score": 0.41, "relevance": null}],
    "unknown_words": ["quokka"], "unknown_attributes": ["colur"], "coverage": {"groups_asked": 2, "groups_answered": 1,
    "failures": [{"group_id": 2, "code": 14, "message": "did not answer"}]}, "timings": {"total_ms": 12.5, "encode_ms": 9.5,
    "decode_ms": 1.5, "encode_queue_ms": 0.5, "inference_ms": 7.5, "fan_out_ms": 2.5, "merge_ms": 0.5}}"#;
pub(super) const HITS_OF_EACH: &str = r#"{"results": [{"hits": [{"id": "a.jpg", "score": 0.93, "relevance": 0.98, "attributes": {"price": 5}},
    {"id": "b.jpg", "score": 0.41, "relevance": null}],
    "unknown_words": ["quokka"], "coverage": {"groups_asked": 2, "groups_answered": 1, "failures": [{"group_id": 2,
    "code": 14, "message": "did not answer"}]}, "timings": {"total_ms": 12.5, "encode_ms": 9.5, "decode_ms": 1.5,
    "encode_queue_ms": 0.5, "inference_ms": 7.5, "fan_out_ms": 2.5, "merge_ms": 0.5}}, {"error": {"code": "NOT_FOUND",
    "reason": "IMAGE_NOT_FOUND", "message": "there is no image", "fields": [{"field": "like", "description": "is gone"}]}}]}"#;
pub(super) const STATUS: &str = r#"{"cluster_id": "dfb23196-c8f4-441c-b642-c429fc35308f", "epoch": 1, "version": "0.1.0",
    "moves_paused": false, "vector_space": {"id": "omma-enc-9659a17e", "dimension": 1280},
    "nodes": [{"node_id": "3068405156395189", "address": "node-a:7701", "reachable": true, "version": "0.1.0",
        "uptime": 3600.5, "zone": "a", "state": "active", "replica_count": 1, "encoder": {"model": "efficientnet-lite0",
        "vector_space": {"id": "omma-enc-9659a17e", "dimension": 1280}, "device": "cpu", "runtime": "1.24.4",
        "text_tower": "omma-text-5b1c", "images_encoded": 1462, "batches": 1462}}, {"uptime": null, "encoder": null}],
    "groups": [{"group_id": 1, "leader_node_id": "3068405156395189", "term": 1, "slot_count": 4096, "agreement": "equal",
        "replicas": [{"node_id": "3068405156395189", "reachable": true, "role": "leader", "last_log_index": 1463,
        "committed_index": 1463, "applied_index": 1463, "image_count": 1462, "digest": "6f659d2b", "graph_count": 1462,
        "unindexed_count": 0, "tombstone_count": 0, "checkpoint_index": 0, "received_count": 0, "thumbnail_bytes": 20468000}]}],
    "requests": [{"rpc": "SearchService/Search", "count": 12, "latencies": [{"up_to_ms": 2.5, "count": 4}]}]}"#;
pub(super) const MOVES: &str = r#"{"paused": false, "next_page_token": "", "moves": [{"group_id": 1,
    "from_node_id": "3068405156395189", "to_node_id": "3068405156395190", "reason": "drain", "phase": "copying",
    "done": 40, "total": 1200, "elapsed": 1.5, "remaining": 29.5}, {"elapsed": null, "remaining": null}],
    "slot_moves": [{"move_id": "7", "from_group_id": 1, "to_group_id": 2, "slot_count": 2048, "phase": "copying",
    "done": 40, "total": 1200, "elapsed": 1.5, "remaining": 29.5}, {"elapsed": null, "remaining": null}]}"#;
pub(super) const PAUSED: &str = r#"{"paused": true}"#;
pub(super) const NODE: &str = r#"{"node_id": "3068405156395189"}"#;

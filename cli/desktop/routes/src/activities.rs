//! The progress of work that `omma serve` does outside of the cluster, such as reading a folder, for the web UI.

use std::collections::BTreeMap;
use std::sync::Arc;

use omma_proto::v1 as pb;
use omma_rest::{ExtraRoute, ResponseFormat, RouteSpec, json_response};
use parking_lot::Mutex;
use schemars::{JsonSchema, SchemaGenerator};
use serde::Serialize;

/// A kind of work that `omma serve` does for a collection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ActivityKind {
    /// Indexing a folder. Progress is counted in files.
    Indexing,
    /// Downloading a model. Progress is counted in bytes.
    DownloadingModel,
    /// Loading a downloaded model.
    LoadingModel,
    /// Computing a new model's embeddings for the stored images. Progress is counted in images.
    Backfilling,
}

/// Work that is in progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
struct Activity {
    kind: ActivityKind,
    /// The amount of completed work. The unit depends on `kind`.
    done: u64,
    /// The total amount of work, or 0 if it is unknown.
    total: u64,
}

/// The current activities of each collection. Clones share their state.
#[derive(Debug, Clone, Default)]
pub struct Activities(Arc<Mutex<BTreeMap<String, Vec<Activity>>>>);

impl Activities {
    /// Sets the progress of an activity to `(done, total)`, where a total of 0 means unknown. `None` removes the
    /// activity. `collection` must be a collection name, not an alias.
    pub fn set(&self, collection: &str, kind: ActivityKind, progress: Option<(u64, u64)>) {
        let mut collections = self.0.lock();
        let activities = collections.entry(collection.to_owned()).or_default();
        activities.retain(|activity| activity.kind != kind);
        if let Some((done, total)) = progress {
            activities.push(Activity { kind, done, total });
            activities.sort_by_key(|activity| activity.kind);
        }
    }

    /// Returns the activities of a collection, ordered by kind.
    fn list(&self, collection: &str) -> Vec<Activity> {
        self.0.lock().get(collection).cloned().unwrap_or_default()
    }
}

#[derive(Serialize, JsonSchema)]
struct CollectionActivities {
    activities: Vec<Activity>,
    collection: pb::Collection,
}

/// Returns the route that reports a collection's activities. It requires the same permissions as `GetCollection`.
pub(crate) fn route(all_activities: Activities) -> ExtraRoute {
    let spec = RouteSpec {
        path: "/v1/collections/{collection}/activities",
        operation_id: "ListActivities",
        description: "Returns a collection, and the progress of the work that `omma serve FOLDER` does for it.",
        parameters: None,
        response: ResponseFormat::Json(SchemaGenerator::subschema_for::<CollectionActivities>),
        credentials: None,
    };
    ExtraRoute::get::<pb::GetCollectionRequest, pb::GetCollectionResponse>(spec, move |_, response| {
        let collection = response.collection.unwrap_or_default();
        let activities = all_activities.list(&collection.name);
        let response = json_response(&CollectionActivities { activities, collection });
        Box::pin(std::future::ready(Ok(response)))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn lists_the_latest_progress_of_one_collection() {
        let activities = Activities::default();
        let writer = activities.clone();
        writer.set("photos", ActivityKind::Indexing, Some((1, 0)));
        writer.set("photos", ActivityKind::DownloadingModel, Some((5, 9)));
        writer.set("photos", ActivityKind::Indexing, Some((2, 3)));
        writer.set("photos", ActivityKind::LoadingModel, Some((0, 0)));
        writer.set("photos", ActivityKind::LoadingModel, None);

        let expected = json!([
            { "kind": "indexing", "done": 2, "total": 3 },
            { "kind": "downloading_model", "done": 5, "total": 9 },
        ]);
        assert_eq!(json!(activities.list("photos")), expected);
        assert!(activities.list("other").is_empty());
    }
}

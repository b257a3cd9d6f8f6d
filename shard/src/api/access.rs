//! Which peers may call which methods on a shard node's port, in one table. Methods without a row are denied.

use std::convert::Infallible;

use omma_common::error::{ApiError, Reason};
use omma_common::log_limit::{LogLimit, LogPermit};
use omma_common::serve::ConnectInfo;
use omma_common::tls::PeerKind::{self, Coordinator, Encoder, Shard};
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::service::Routes;
use tower::ServiceExt;

/// Limits the log lines about refused calls.
static REJECTIONS: LogLimit = LogLimit::new();

const NODES: &[PeerKind] = &[Shard];
const ALL: &[PeerKind] = &[Shard, Coordinator];
/// Encoder nodes are not among [`ALL`]: they run on machines that must not reach the data.
const HELPERS: &[PeerKind] = &[Shard, Encoder];

/// A service, the kinds of certificates, and the methods that they may call.
const TABLE: &[(&str, &[PeerKind], &[&str])] = &[
    (
        "omma.internal.v1.RaftService",
        NODES,
        &["Vote", "Append", "StreamAppend", "InstallSnapshot", "TransferLeader"],
    ),
    (
        "omma.internal.v1.PlacementService",
        NODES,
        &["ObserveNode", "ChangeMembers"],
    ),
    (
        "omma.internal.v1.PlacementService",
        NODES,
        &["StepSlots", "ExportSlots", "ImportSlots", "PurgeSlots"],
    ),
    (
        "omma.internal.v1.PlacementService",
        NODES,
        &["ExportEvents", "ImportEvents"],
    ),
    ("omma.internal.v1.MetadataService", NODES, &["Discover", "Join"]),
    (
        "omma.internal.v1.MetadataService",
        ALL,
        &["GetMetadata", "ProposeMetadata"],
    ),
    (
        "omma.internal.v1.ShardService",
        ALL,
        &["UpsertImages", "ReplayUpsert", "DeleteImages", "DropCollection"],
    ),
    (
        "omma.internal.v1.ShardService",
        ALL,
        &["GetImages", "ListGroup", "CountGroup", "MatchImages"],
    ),
    ("omma.internal.v1.ShardService", ALL, &["SearchGroup", "SearchGroups"]),
    (
        "omma.internal.v1.ShardService",
        ALL,
        &["EncodeImage", "EncodeText", "GetNodeStatus", "GetDigests"],
    ),
    (
        "omma.internal.v1.ShardService",
        ALL,
        &["BeginGroupBackup", "ReadGroupBackup", "ImportRecords"],
    ),
    (
        "omma.internal.v1.ShardService",
        ALL,
        &["LocateImage", "StoreModelFile", "PrepareModel"],
    ),
    (
        "omma.internal.v1.ShardService",
        ALL,
        &["ProjectEmbedding", "ReadProjection"],
    ),
    (
        "omma.internal.v1.ShardService",
        ALL,
        &["GetKeptCopies", "ChangeDuplicates"],
    ),
    (
        "omma.internal.v1.ShardService",
        ALL,
        &["Announce", "ListGroupEvents", "PollEvents"],
    ),
    ("omma.internal.v1.ShardService", HELPERS, &["ReadModelFile"]),
    (
        "omma.internal.v1.OffloadService",
        HELPERS,
        &["GetEncoderConfig", "Help"],
    ),
    ("grpc.health.v1.Health", ALL, &["Check", "Watch"]),
    ("grpc.reflection.v1.ServerReflection", ALL, &["ServerReflectionInfo"]),
];

/// Whether a peer of this `kind` may call `path` (`/package.Service/Method`).
fn is_allowed(kind: PeerKind, path: &str) -> bool {
    let Some((service, method)) = path.strip_prefix('/').and_then(|p| p.split_once('/')) else {
        return false;
    };
    TABLE
        .iter()
        .any(|(s, kinds, methods)| *s == service && kinds.contains(&kind) && methods.contains(&method))
}

/// Answers a call that the caller's certificate allows. At a plaintext port, callers have no certificates to check.
pub(super) async fn answer(
    routes: Routes,
    request: Request<Body>,
    check_certificates: bool,
) -> Result<Response<Body>, Infallible> {
    let path = request.uri().path();
    let info = request.extensions().get::<ConnectInfo>();
    let kind = info.and_then(|info| info.kind);
    if !check_certificates || kind.is_some_and(|kind| is_allowed(kind, path)) {
        return routes.oneshot(request).await;
    }
    let address = info.map(|info| info.address);
    let holder = kind.map_or("no peer's", PeerKind::uri);
    if let Some(LogPermit { skipped }) = REJECTIONS.try_acquire() {
        tracing::warn!(
            ?address,
            holder,
            path,
            skipped,
            "refused a call that the caller's certificate does not allow"
        );
    }
    let message = format!("the caller's certificate ({holder}) does not allow {path}");
    Ok(ApiError::new(Reason::PermissionDenied, message).to_status().into_http())
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use prost_types::FileDescriptorSet;

    use super::*;

    /// Each method of the services of this port, as (service, method).
    fn served_methods() -> Vec<(String, String)> {
        let sets = [
            omma_proto::DESCRIPTORS,
            tonic_health::pb::FILE_DESCRIPTOR_SET,
            tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
        ];
        let files = sets
            .iter()
            .flat_map(|set| FileDescriptorSet::decode(*set).unwrap().file);
        let mut methods = Vec::new();
        for file in files.filter(|f| f.package() != "omma.v1") {
            for service in &file.service {
                let name = format!("{}.{}", file.package(), service.name());
                methods.extend(service.method.iter().map(|m| (name.clone(), m.name().to_owned())));
            }
        }
        methods
    }

    #[test]
    fn every_method_has_a_row_and_every_row_a_method() {
        let mut methods = served_methods();
        let rows = TABLE
            .iter()
            .flat_map(|(service, _, methods)| methods.iter().map(move |method| (service, method)));
        let mut rows: Vec<_> = rows
            .map(|(service, method)| ((*service).to_owned(), (*method).to_owned()))
            .collect();
        methods.sort();
        rows.sort();
        assert_eq!(rows, methods);
    }

    #[test]
    fn coordinators_may_not_call_raft_methods() {
        for (service, method) in served_methods() {
            let of_groups = ["RaftService", "PlacementService", "OffloadService"]
                .iter()
                .any(|s| service.ends_with(s));
            let member = of_groups || ["Discover", "Join", "ReadModelFile"].contains(&method.as_str());
            assert_eq!(
                is_allowed(Coordinator, &format!("/{service}/{method}")),
                !member,
                "{service}/{method}"
            );
        }
    }

    #[test]
    fn encoder_nodes_reach_no_data() {
        let allowed = served_methods()
            .into_iter()
            .filter(|(service, method)| is_allowed(Encoder, &format!("/{service}/{method}")));
        let mut methods = Vec::from_iter(allowed.map(|(_, method)| method));
        methods.sort();
        assert_eq!(methods, ["GetEncoderConfig", "Help", "ReadModelFile"]);
    }

    #[test]
    fn methods_without_a_row_are_denied() {
        for path in [
            "",
            "/",
            "omma.internal.v1.RaftService/Vote",
            "/omma.internal.v1.New/Do",
            "/omma.v1.ImageService/UpsertImages",
        ] {
            assert!(!is_allowed(Shard, path) && !is_allowed(Coordinator, path), "{path}");
        }
    }
}

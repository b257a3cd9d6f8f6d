//! Authorizes the RPCs on a shard node's port by the role in the peer's certificate. Unlisted RPCs are denied.

use std::convert::Infallible;
use std::sync::Arc;

use omma_cluster::generation::GENERATION_HEADER;
use omma_common::error::{ApiError, Reason};
use omma_server::log_limit::{LogLimit, LogPermit};
use omma_server::serve::ConnectInfo;
use omma_server::tls::PeerRole::{self, Coordinator, Encoder, Shard};
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::service::Routes;
use tower::ServiceExt;

use crate::cluster::Cluster;

/// Rate-limits the log messages about rejected requests.
static REJECTION_LOG_LIMIT: LogLimit = LogLimit::new();

const SHARDS: &[PeerRole] = &[Shard];
/// The roles that may access stored data. Encoder nodes, which only run models for the cluster, are excluded, because
/// they may run on less trusted machines.
const SHARDS_AND_COORDINATORS: &[PeerRole] = &[Shard, Coordinator];
const SHARDS_AND_ENCODERS: &[PeerRole] = &[Shard, Encoder];

/// Each rule lists a service, the peer roles that it allows, and the methods that it applies to.
const ACCESS_RULES: &[(&str, &[PeerRole], &[&str])] = &[
    (
        "omma.internal.v1.RaftService",
        SHARDS,
        &["Vote", "Append", "StreamAppend", "InstallSnapshot", "TransferLeader"],
    ),
    ("omma.internal.v1.RaftService", SHARDS, &["OfferSnapshot"]),
    ("omma.internal.v1.RaftService", SHARDS, &["GetReadIndex"]),
    (
        "omma.internal.v1.PlacementService",
        SHARDS,
        &["ObserveNode", "ChangeMembers"],
    ),
    (
        "omma.internal.v1.PlacementService",
        SHARDS,
        &["AdvanceSlotMove", "ExportSlots", "ImportSlots", "PurgeSlots"],
    ),
    (
        "omma.internal.v1.PlacementService",
        SHARDS,
        &["ExportEvents", "ImportEvents"],
    ),
    (
        "omma.internal.v1.RecoveryService",
        SHARDS,
        &["InspectNode", "RaiseFence", "ForceQuorum", "ResetGroupSlots"],
    ),
    (
        "omma.internal.v1.RecoveryService",
        SHARDS_AND_COORDINATORS,
        &["RunRecovery"],
    ),
    ("omma.internal.v1.MetadataService", SHARDS, &["Discover", "Join"]),
    (
        "omma.internal.v1.MetadataService",
        SHARDS_AND_COORDINATORS,
        &["GetMetadata", "ProposeMetadata"],
    ),
    (
        "omma.internal.v1.ShardService",
        SHARDS_AND_COORDINATORS,
        &["UpsertImages", "ReplayUpsert", "DeleteImages", "DropCollection"],
    ),
    (
        "omma.internal.v1.ShardService",
        SHARDS_AND_COORDINATORS,
        &["GetImages", "ListGroup", "CountGroup", "MatchImages"],
    ),
    (
        "omma.internal.v1.ShardService",
        SHARDS_AND_COORDINATORS,
        &["SearchGroup", "SearchGroups"],
    ),
    (
        "omma.internal.v1.ShardService",
        SHARDS_AND_COORDINATORS,
        &["EncodeImage", "EncodeText", "GetNodeStatus", "GetDigests"],
    ),
    (
        "omma.internal.v1.ShardService",
        SHARDS_AND_COORDINATORS,
        &["BeginGroupBackup", "ReadGroupBackup", "ImportRecords"],
    ),
    (
        "omma.internal.v1.ShardService",
        SHARDS_AND_COORDINATORS,
        &["LocateImage", "StoreModelFile", "PrepareModel"],
    ),
    (
        "omma.internal.v1.ShardService",
        SHARDS_AND_COORDINATORS,
        &["ProjectEmbedding", "ReadWeights"],
    ),
    (
        "omma.internal.v1.ShardService",
        SHARDS_AND_COORDINATORS,
        &["GetFileParts", "GetKeptCopies", "ChangeDuplicates"],
    ),
    (
        "omma.internal.v1.ShardService",
        SHARDS_AND_COORDINATORS,
        &["AnnounceSchema", "ListGroupEvents", "PollEvents"],
    ),
    ("omma.internal.v1.ShardService", SHARDS_AND_ENCODERS, &["ReadModelFile"]),
    (
        "omma.internal.v1.OffloadService",
        SHARDS_AND_ENCODERS,
        &["GetEncoderConfig", "RunTasks"],
    ),
    ("grpc.health.v1.Health", SHARDS_AND_COORDINATORS, &["Check", "Watch"]),
    (
        "grpc.reflection.v1.ServerReflection",
        SHARDS_AND_COORDINATORS,
        &["ServerReflectionInfo"],
    ),
];

/// Whether a peer of this `role` may call `path` (`/package.Service/Method`).
fn is_allowed(role: PeerRole, path: &str) -> bool {
    let Some((service, method)) = path.strip_prefix('/').and_then(|path| path.split_once('/')) else {
        return false;
    };
    ACCESS_RULES
        .iter()
        .any(|(name, roles, methods)| *name == service && roles.contains(&role) && methods.contains(&method))
}

/// Whether `path` is served regardless of the sender's cluster generation. These RPCs are how servers learn of a new
/// generation, and how an unfinished recovery is completed.
fn is_open_to_all_generations(path: &str) -> bool {
    match path {
        "/omma.internal.v1.MetadataService/Discover" | "/omma.internal.v1.MetadataService/GetMetadata" => true,
        _ => path.starts_with("/omma.internal.v1.RecoveryService/"),
    }
}

/// Serves a request if the peer's certificate allows it, and the peer belongs to this node's cluster generation. A
/// plaintext port has no certificates to check.
pub(super) async fn authorize_and_serve(
    routes: Routes,
    cluster: Arc<Cluster>,
    request: Request<Body>,
    check_certificates: bool,
) -> Result<Response<Body>, Infallible> {
    let path = request.uri().path();
    let info = request.extensions().get::<ConnectInfo>();
    let role = info.and_then(|info| info.peer_role);
    if !check_certificates || role.is_some_and(|role| is_allowed(role, path)) {
        let generation = request.headers().get(GENERATION_HEADER);
        if !is_open_to_all_generations(path)
            && let Err(error) = cluster.check_generation(generation.map(|value| value.as_bytes()))
        {
            return Ok(error.to_status().into_http());
        }
        return routes.oneshot(request).await;
    }

    let address = info.map(|info| info.address);
    let peer_kind = role.map_or("not a peer certificate", PeerRole::uri);
    if let Some(LogPermit { skipped }) = REJECTION_LOG_LIMIT.try_acquire() {
        tracing::warn!(
            ?address,
            peer_kind,
            path,
            skipped,
            "rejected a request that the caller's certificate does not allow"
        );
    }
    let message = format!("the caller's certificate ({peer_kind}) does not allow {path}");
    Ok(ApiError::new(Reason::PermissionDenied, message).to_status().into_http())
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use prost_types::FileDescriptorSet;

    use super::*;

    /// Returns every RPC that is served on this port, as `(service, method)`.
    fn served_methods() -> Vec<(String, String)> {
        let sets = [
            omma_proto_internal::DESCRIPTORS,
            tonic_health::pb::FILE_DESCRIPTOR_SET,
            tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
        ];
        let files = sets
            .iter()
            .flat_map(|set| FileDescriptorSet::decode(*set).unwrap().file);
        let mut methods = Vec::new();
        for file in files {
            for service in &file.service {
                let name = format!("{}.{}", file.package(), service.name());
                methods.extend(
                    service
                        .method
                        .iter()
                        .map(|method| (name.clone(), method.name().to_owned())),
                );
            }
        }
        methods
    }

    #[test]
    fn the_rules_list_exactly_the_served_methods() {
        let mut methods = served_methods();
        let listed_methods = ACCESS_RULES
            .iter()
            .flat_map(|(service, _, methods)| methods.iter().map(move |method| (service, method)));
        let mut listed_methods: Vec<_> = listed_methods
            .map(|(service, method)| ((*service).to_owned(), (*method).to_owned()))
            .collect();
        methods.sort();
        listed_methods.sort();
        assert_eq!(listed_methods, methods);
    }

    #[test]
    fn coordinators_may_not_call_raft_methods() {
        for (service, method) in served_methods() {
            let is_node_service = ["RaftService", "PlacementService", "OffloadService"]
                .iter()
                .any(|name| service.ends_with(name));
            let is_recovery_step = service.ends_with("RecoveryService") && method != "RunRecovery";
            let is_for_nodes_only =
                is_node_service || is_recovery_step || ["Discover", "Join", "ReadModelFile"].contains(&method.as_str());
            assert_eq!(
                is_allowed(Coordinator, &format!("/{service}/{method}")),
                !is_for_nodes_only,
                "{service}/{method}"
            );
        }
    }

    #[test]
    fn encoder_nodes_cannot_access_data() {
        let allowed = served_methods()
            .into_iter()
            .filter(|(service, method)| is_allowed(Encoder, &format!("/{service}/{method}")));
        let mut methods: Vec<_> = allowed.map(|(_, method)| method).collect();
        methods.sort();
        assert_eq!(methods, ["GetEncoderConfig", "ReadModelFile", "RunTasks"]);
    }

    #[test]
    fn unlisted_methods_are_denied() {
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

//! Says what a caller can do about an error.

use omma_common::error::Reason;
use tonic::Code;

use super::transport_failure::TransportFailure;

/// Advice for an error with this reason.
pub(super) fn for_reason(reason: Reason) -> Option<&'static str> {
    Some(match reason {
        Reason::CollectionNotFound => "create the collection first, or list the existing ones",
        Reason::CollectionExists => "use it, or choose another name",
        Reason::CollectionDeleting => "wait until the old collection is gone, or choose another name",
        Reason::CollectionInUse => "switch the alias to another collection, or delete it",
        Reason::AliasNotFound => "`omma alias list` shows all aliases",
        Reason::VectorSpaceMismatch => "send embeddings, or add a model with `omma collection add-model`",
        Reason::FieldNotFound => "`omma collection get` shows the fields of a collection",
        Reason::ModelNotFound => "`omma model list` shows the cluster's models",
        Reason::ModelNotReady => "`omma status` shows which nodes have loaded it",
        Reason::SubscriptionNotFound => "`omma subscription list` shows those of a collection",
        Reason::JobNotFound => "`omma jobs` lists the jobs",
        Reason::NotCalibrated => "ask for a minimum score instead, or give the model a calibration.json",
        Reason::NoEncoder => "send embeddings, or add a model that can encode this",
        Reason::UnsupportedImage => "convert it to JPEG or PNG",
        Reason::ImageTooLarge | Reason::MessageTooLarge => "send it smaller, or in smaller parts",
        Reason::NotLeader | Reason::UnknownGroup | Reason::GroupUnavailable | Reason::NodeUnreachable => {
            "the cluster may be electing a leader; try again shortly"
        }
        Reason::PartialResult => "try again, or allow partial answers",
        Reason::ClusterForming => "the cluster has just started; try again shortly",
        Reason::ShuttingDown => "ask another coordinator, or try again when it is back",
        Reason::Unauthenticated => "set an API key: --api-key, OMMA_API_KEY, or Builder::api_key",
        Reason::PermissionDenied => "use credentials that may do this",
        Reason::Overloaded | Reason::IndexBehind => "slow down and try again",
        Reason::DiskFull => "make room on the nodes' disks, or add nodes",
        Reason::MemoryFull => "give the nodes more memory, add nodes, or delete collections",
        Reason::BackupExpired => "begin the backup of the group again",
        Reason::OutcomeUnknown => "repeat it with the same request id",
        Reason::DeadlineExceeded => "allow more time; a write may still take effect",
        Reason::DataLoss | Reason::Internal => "see the nodes' logs",
        _ => return None,
    })
}

/// Advice for a status without a known reason.
pub(super) fn for_code(code: Code) -> Option<&'static str> {
    match code {
        Code::Unimplemented => {
            Some("the server does not know this call: is it an Omma coordinator of the same version?")
        }
        Code::DeadlineExceeded => for_reason(Reason::DeadlineExceeded),
        Code::ResourceExhausted => for_reason(Reason::Overloaded),
        _ => None,
    }
}

/// Advice for a call that did not reach the server, or whose answer was lost.
pub(super) fn for_failure(failure: TransportFailure) -> &'static str {
    match failure {
        TransportFailure::Name => "check the server's name, or give its address",
        TransportFailure::Refused => "is an Omma server running at that address? `omma serve` starts one",
        TransportFailure::Unreachable => "check the address, and whether a firewall is in the way",
        TransportFailure::Tls => {
            "check that the server uses TLS, with a certificate from an authority that the system trusts or that --ca names"
        }
        TransportFailure::Broken => "try again; if no call gets through, the server may need TLS (https://)",
        TransportFailure::NoAnswer => "the server may be busy or cut off; allow more time, or send less at once",
    }
}

/// Whether the last attempt's error explains the missing answer better than the passed deadline.
pub(super) fn explains_timeout(reason: Option<Reason>) -> bool {
    matches!(
        reason,
        Some(Reason::Overloaded | Reason::IndexBehind | Reason::DiskFull | Reason::MemoryFull)
    )
}

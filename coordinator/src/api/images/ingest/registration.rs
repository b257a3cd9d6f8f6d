//! Registers `IngestImages`, the streaming RPC for bulk uploads, in the table of all public RPCs.

use omma_proto::v1 as pb;
use tower::service_fn;

use crate::access::Role;
use crate::api::rpc::table::{RpcEntryBuilder, RpcTable, ServeFn, grpc_server};

/// Adds the `IngestImages` RPC, whose handler checks access to each collection itself.
pub(crate) fn add_stream(table: &mut RpcTable, role: Role) -> RpcEntryBuilder<'_> {
    let serve: Box<ServeFn> = Box::new(|api, _rpc_info, request| {
        let mut grpc = grpc_server(&api);
        let service = service_fn(move |request| std::future::ready(super::open(&api, request)));
        Box::pin(async move { grpc.streaming(service, request).await })
    });
    table.add::<pb::IngestImagesRequest>(
        role,
        serve,
        // The fuzzer sends single messages instead of streams, so it calls the handler for one message.
        #[cfg(any(test, fuzzing))]
        crate::api::rpc::fuzz_support::wrap_collection_handler(super::write::ingest_one),
    )
}

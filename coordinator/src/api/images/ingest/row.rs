//! The row of the stream in the table of calls.

use omma_proto::v1 as pb;
use tower::service_fn;

use crate::access::Role;
use crate::api::call::table::{NewRow, Serve, Table, grpc};

/// Adds the stream of images, which checks its rights to each collection itself.
pub(crate) fn add_stream(
    table: &mut Table,
    role: Role,
) -> NewRow<'_, pb::IngestImagesRequest, pb::IngestImagesResponse> {
    let serve: Box<Serve> = Box::new(|api, _, request| {
        let mut grpc = grpc(&api);
        let service = service_fn(move |request| std::future::ready(super::open(&api, request)));
        Box::pin(async move { grpc.streaming(service, request).await })
    });
    table.add(
        role,
        serve,
        #[cfg(any(test, fuzzing))]
        crate::api::call::fuzzed::in_collection(super::image::ingest_one),
    )
}

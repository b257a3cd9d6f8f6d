//! Fake collection, image and search services, backed by [`super::Store`].

use std::pin::Pin;

use futures::Stream;
use omma_common::error::{ApiError, Reason};
use omma_common::session::Session;
use omma_proto::v1::collection_service_server::CollectionService;
use omma_proto::v1::image_service_server::ImageService;
use omma_proto::v1::search_service_server::SearchService;
use omma_proto::v1::*;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::store::{image_not_found, space};
use super::{Shared, State};

pub const GROUPS: u32 = 3;

fn maybe_unavailable(state: &mut State) -> Result<(), ApiError> {
    if state.faults.unavailable_calls == 0 {
        return Ok(());
    }
    state.faults.unavailable_calls -= 1;
    Err(ApiError::new(Reason::GroupUnavailable, "group 1 has no leader"))
}

fn token(state: &State) -> Option<SessionToken> {
    let mut session = Session::default();
    session.record_write(1, state.store.applied);
    Some(session.to_token())
}

fn upsert_one(state: &mut State, collection: &str, image: NewImage, request_id: &str) -> WriteResult {
    let id = image.id.clone();
    write_result(id, state.store.upsert(collection, image, request_id))
}

fn write_result(id: String, outcome: Result<WriteEffect, ApiError>) -> WriteResult {
    match outcome {
        Ok(effect) => WriteResult {
            id,
            effect: effect.into(),
            error: None,
            ..Default::default()
        },
        Err(error) => WriteResult {
            id,
            effect: 0,
            error: Some(error.to_rpc_status()),
            ..Default::default()
        },
    }
}

fn search_response(hits: Vec<Hit>, include_attributes: bool) -> SearchResponse {
    let strip = |hit: Hit| {
        if include_attributes {
            hit
        } else {
            Hit {
                attributes: Default::default(),
                ..hit
            }
        }
    };
    let duration = |micros: i32| {
        Some(prost_types::Duration {
            seconds: 0,
            nanos: micros * 1000,
        })
    };
    SearchResponse {
        hits: hits.into_iter().map(strip).collect(),
        coverage: Some(Coverage {
            total_groups: GROUPS,
            successful_groups: GROUPS,
            failures: vec![],
        }),
        timings: Some(SearchTimings {
            total: duration(900),
            fan_out: duration(500),
            ..Default::default()
        }),
        unknown_words: vec![],
        ..Default::default()
    }
}

impl CollectionService for Shared {
    async fn create_collection(
        &self,
        request: Request<CreateCollectionRequest>,
    ) -> Result<Response<CreateCollectionResponse>, Status> {
        let request = request.into_inner();
        let mut state = self.lock();
        maybe_unavailable(&mut state)?;
        let collection = state.store.create(&request.collection, request.vector_space)?;
        Ok(Response::new(CreateCollectionResponse {
            collection: Some(collection),
        }))
    }

    async fn get_collection(
        &self,
        request: Request<GetCollectionRequest>,
    ) -> Result<Response<GetCollectionResponse>, Status> {
        if let Some(reason) = self.lock().faults.get_collection_error {
            return Err(ApiError::new(reason, "an injected fault").into());
        }
        let collection = self.lock().store.get(&request.get_ref().collection)?;
        Ok(Response::new(GetCollectionResponse {
            collection: Some(collection),
        }))
    }

    async fn list_collections(
        &self,
        request: Request<ListCollectionsRequest>,
    ) -> Result<Response<ListCollectionsResponse>, Status> {
        // Return two items per page, so that clients have to paginate.
        let after = request.into_inner().page_token;
        let collections = self.lock().store.list();
        let mut page: Vec<_> = collections
            .into_iter()
            .filter(|collection| collection.name > after)
            .take(3)
            .collect();
        let next_page_token = if page.len() == 3 {
            page.pop();
            page[1].name.clone()
        } else {
            String::new()
        };

        Ok(Response::new(ListCollectionsResponse {
            collections: page,
            next_page_token,
        }))
    }

    async fn delete_collection(
        &self,
        request: Request<DeleteCollectionRequest>,
    ) -> Result<Response<DeleteCollectionResponse>, Status> {
        let mut state = self.lock();
        maybe_unavailable(&mut state)?;
        state.store.delete_collection(&request.get_ref().collection)?;
        Ok(Response::new(DeleteCollectionResponse::default()))
    }

    async fn list_deleted_collections(
        &self,
        _: Request<ListDeletedCollectionsRequest>,
    ) -> Result<Response<ListDeletedCollectionsResponse>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }

    async fn undelete_collection(
        &self,
        _: Request<UndeleteCollectionRequest>,
    ) -> Result<Response<UndeleteCollectionResponse>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }

    async fn purge_collection(
        &self,
        _: Request<PurgeCollectionRequest>,
    ) -> Result<Response<PurgeCollectionResponse>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }

    async fn update_collection(
        &self,
        _: Request<UpdateCollectionRequest>,
    ) -> Result<Response<UpdateCollectionResponse>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }

    async fn add_field(&self, _: Request<AddFieldRequest>) -> Result<Response<AddFieldResponse>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }

    async fn learn_projection(
        &self,
        _: Request<LearnProjectionRequest>,
    ) -> Result<Response<LearnProjectionResponse>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }

    async fn get_field_weights(
        &self,
        _: Request<GetFieldWeightsRequest>,
    ) -> Result<Response<GetFieldWeightsResponse>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }

    async fn drop_field(&self, _: Request<DropFieldRequest>) -> Result<Response<DropFieldResponse>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }

    async fn set_alias(&self, _: Request<SetAliasRequest>) -> Result<Response<SetAliasResponse>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }

    async fn get_alias(&self, _: Request<GetAliasRequest>) -> Result<Response<GetAliasResponse>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }

    async fn list_aliases(&self, _: Request<ListAliasesRequest>) -> Result<Response<ListAliasesResponse>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }

    async fn delete_alias(&self, _: Request<DeleteAliasRequest>) -> Result<Response<DeleteAliasResponse>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }
}

impl SearchService for Shared {
    async fn search(&self, request: Request<SearchRequest>) -> Result<Response<SearchResponse>, Status> {
        let timeout = request
            .metadata()
            .get("grpc-timeout")
            .and_then(|value| value.to_str().ok())
            .map(str::to_owned);
        let request = request.into_inner();
        let mut state = self.lock();
        state.last_timeout = timeout;
        maybe_unavailable(&mut state)?;
        let hits = state
            .store
            .search(&request.collection, &request.query.unwrap_or_default())?;
        Ok(Response::new(search_response(hits, request.include_attributes)))
    }

    async fn embed(&self, _: Request<EmbedRequest>) -> Result<Response<EmbedResponse>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }

    async fn recommend(&self, _: Request<RecommendRequest>) -> Result<Response<RecommendResponse>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }

    async fn batch_search(
        &self,
        request: Request<BatchSearchRequest>,
    ) -> Result<Response<BatchSearchResponse>, Status> {
        let request = request.into_inner();
        let state = self.lock();
        let run_query = |query: &Query| match state.store.search(&request.collection, query) {
            Ok(hits) => BatchSearchResult {
                response: Some(search_response(hits, request.include_attributes)),
                error: None,
            },
            Err(error) => BatchSearchResult {
                response: None,
                error: Some(error.to_rpc_status()),
            },
        };

        Ok(Response::new(BatchSearchResponse {
            results: request.queries.iter().map(run_query).collect(),
        }))
    }
}

impl ImageService for Shared {
    type IngestImagesStream = Pin<Box<dyn Stream<Item = Result<IngestImagesResponse, Status>> + Send>>;

    async fn upsert_images(
        &self,
        request: Request<UpsertImagesRequest>,
    ) -> Result<Response<UpsertImagesResponse>, Status> {
        let request = request.into_inner();
        let mut state = self.lock();
        maybe_unavailable(&mut state)?;
        state.store.get(&request.collection)?;

        let mut results: Vec<_> = request
            .images
            .into_iter()
            .map(|image| upsert_one(&mut state, &request.collection, image, &request.request_id))
            .collect();
        if state.faults.unknown_outcomes > 0
            && let Some(last) = results.last_mut()
        {
            state.faults.unknown_outcomes -= 1;
            last.effect = 0;
            last.error = Some(ApiError::new(Reason::OutcomeUnknown, "the leader died").to_rpc_status());
        }

        Ok(Response::new(UpsertImagesResponse {
            results,
            session_token: token(&state),
        }))
    }

    async fn ingest_images(
        &self,
        request: Request<Streaming<IngestImagesRequest>>,
    ) -> Result<Response<Self::IngestImagesStream>, Status> {
        self.lock().last_timeout = request
            .metadata()
            .get("omma-message-timeout-ms")
            .and_then(|value| value.to_str().ok())
            .map(str::to_owned);
        let mut requests = request.into_inner();
        // Like some real servers, do not respond until the first message arrives.
        let Some(first) = requests.message().await? else {
            return Err(ApiError::invalid_field("collection", "is missing").into());
        };
        let (break_after, silent) = {
            let mut state = self.lock();
            state.streams_opened += 1;
            state.store.get(&first.collection)?;
            let faults = &mut state.faults;
            let break_after = if faults.break_stream_after.is_empty() {
                None
            } else {
                Some(faults.break_stream_after.remove(0))
            };
            (break_after, faults.silent)
        };

        let (responses, receiver) = mpsc::channel(4);
        let shared = self.clone();
        tokio::spawn(async move {
            let collection = first.collection.clone();
            let mut next = Some(first);
            let mut response_count = 0;
            while let Some(request) = next {
                if shared.lock().check_stall() {
                    return responses.closed().await;
                }
                let response = ingest_message(&shared, &collection, request);
                if break_after == Some(response_count) {
                    // The image may have been stored, but its response is lost.
                    let _ = responses.send(Err(Status::unknown("h2 protocol error"))).await;
                    return;
                }
                response_count += 1;
                if !silent && responses.send(Ok(response)).await.is_err() {
                    return;
                }
                next = requests.message().await.ok().flatten();
            }
            shared.lock().streams_finished += usize::from(!responses.is_closed());
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }

    async fn list_images(&self, request: Request<ListImagesRequest>) -> Result<Response<ListImagesResponse>, Status> {
        Ok(Response::new(self.lock().store.list_images(&request.into_inner())?))
    }

    async fn count_images(&self, _: Request<CountImagesRequest>) -> Result<Response<CountImagesResponse>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }

    async fn update_attributes(
        &self,
        request: Request<UpdateAttributesRequest>,
    ) -> Result<Response<UpdateAttributesResponse>, Status> {
        let request = request.into_inner();
        let mut state = self.lock();
        for image in std::mem::take(&mut state.faults.concurrent_writes) {
            upsert_one(&mut state, &request.collection, image, "");
        }

        let results = request
            .updates
            .into_iter()
            .map(|update| write_result(update.id.clone(), state.store.update(&request.collection, update)))
            .collect();
        Ok(Response::new(UpdateAttributesResponse {
            results,
            session_token: token(&state),
        }))
    }

    async fn update_matching_images(
        &self,
        _: Request<UpdateMatchingImagesRequest>,
    ) -> Result<Response<UpdateMatchingImagesResponse>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }

    async fn delete_matching_images(
        &self,
        _: Request<omma_proto::v1::DeleteMatchingImagesRequest>,
    ) -> Result<Response<omma_proto::v1::DeleteMatchingImagesResponse>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }

    async fn get_image(&self, request: Request<GetImageRequest>) -> Result<Response<GetImageResponse>, Status> {
        let request = request.into_inner();
        let image = self
            .lock()
            .store
            .image(&request.collection, &request.id, request.include_embeddings)?;
        Ok(Response::new(GetImageResponse {
            image: Some(image.ok_or_else(|| image_not_found(&request.id))?),
        }))
    }

    async fn batch_get_images(
        &self,
        request: Request<BatchGetImagesRequest>,
    ) -> Result<Response<BatchGetImagesResponse>, Status> {
        let request = request.into_inner();
        let mut state = self.lock();
        state.lookup_count += request.ids.len();
        let mut images = Vec::new();
        for id in &request.ids {
            images.extend(
                match state.store.image(&request.collection, id, request.include_embeddings)? {
                    None if request.include_absent => state.store.stored_or_absent_image(&request.collection, id),
                    image => image,
                },
            );
        }
        Ok(Response::new(BatchGetImagesResponse {
            images,
            remaining_ids: Vec::new(),
        }))
    }

    async fn delete_images(
        &self,
        request: Request<DeleteImagesRequest>,
    ) -> Result<Response<DeleteImagesResponse>, Status> {
        let request = request.into_inner();
        let mut state = self.lock();
        for image in std::mem::take(&mut state.faults.concurrent_writes) {
            upsert_one(&mut state, &request.collection, image, "");
        }

        let etag = |id: &str| {
            let image = state.store.stored_or_absent_image(&request.collection, id);
            image.map(|image| image.etag)
        };
        let is_unchanged = |id: &&String| {
            request
                .if_match
                .get(*id)
                .is_none_or(|expected| etag(id).as_ref() == Some(expected))
        };
        let ids: Vec<_> = request.ids.iter().filter(is_unchanged).cloned().collect();
        let deleted_count = if request.as_missing {
            let make_missing = |id: &String| state.store.make_absent(&request.collection, id, Absence::Missing);
            ids.iter().map(make_missing).sum()
        } else {
            state.store.delete(&request.collection, &ids)?
        };

        Ok(Response::new(DeleteImagesResponse {
            deleted_count,
            session_token: token(&state),
            ..Default::default()
        }))
    }
}

fn ingest_message(shared: &Shared, collection: &str, request: IngestImagesRequest) -> IngestImagesResponse {
    let mut state = shared.lock();
    for image in std::mem::take(&mut state.faults.concurrent_writes) {
        upsert_one(&mut state, collection, image, "");
    }

    let ingest = |image| ingest_image(&mut state, collection, image, &request.request_id);
    let results = request.images.into_iter().map(ingest).collect();
    IngestImagesResponse {
        sequence: request.sequence,
        results,
        session_token: token(&state),
        ..Default::default()
    }
}

fn ingest_image(state: &mut State, collection: &str, image: NewImage, request_id: &str) -> WriteResult {
    state.arrivals.push((image.id.clone(), request_id.to_owned()));
    let attempts = *state
        .attempts
        .entry(image.id.clone())
        .and_modify(|attempts| *attempts += 1)
        .or_insert(1);
    if state.faults.disk_full {
        write_result(
            image.id,
            Err(ApiError::new(Reason::DiskFull, "the disk is nearly full")),
        )
    } else if attempts <= state.faults.overloaded {
        write_result(image.id, Err(ApiError::new(Reason::Overloaded, "the queue is full")))
    } else {
        upsert_one(state, collection, image, request_id)
    }
}

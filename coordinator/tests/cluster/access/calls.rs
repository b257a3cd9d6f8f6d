//! Sends a minimal request to each RPC of the public API.

use omma_proto::v1 as pb;
use omma_proto::v1::backup_service_client::BackupServiceClient;
use omma_proto::v1::cluster_service_client::ClusterServiceClient;
use omma_proto::v1::collection_service_client::CollectionServiceClient;
use omma_proto::v1::duplicate_service_client::DuplicateServiceClient;
use omma_proto::v1::image_service_client::ImageServiceClient;
use omma_proto::v1::job_service_client::JobServiceClient;
use omma_proto::v1::model_service_client::ModelServiceClient;
use omma_proto::v1::search_service_client::SearchServiceClient;
use omma_proto::v1::subscription_service_client::SubscriptionServiceClient;
use tonic::Status;

use super::Caller;

impl Caller<'_> {
    /// Calls the method `rpc` of the public API for `collection`.
    pub(super) async fn call(&self, rpc: &str, collection: &str) -> Result<(), Status> {
        let name = || collection.to_owned();
        let mut collections = CollectionServiceClient::new(self.channel());
        match rpc {
            "CreateCollection" => {
                let request = pb::CreateCollectionRequest {
                    collection: name(),
                    ..Default::default()
                };
                collections.create_collection(request).await.map(drop)
            }
            "GetCollection" => collections
                .get_collection(pb::GetCollectionRequest { collection: name() })
                .await
                .map(drop),
            "ListCollections" => collections
                .list_collections(pb::ListCollectionsRequest::default())
                .await
                .map(drop),
            "DeleteCollection" => collections
                .delete_collection(pb::DeleteCollectionRequest {
                    collection: name(),
                    ..Default::default()
                })
                .await
                .map(drop),
            "ListDeletedCollections" => collections
                .list_deleted_collections(pb::ListDeletedCollectionsRequest {})
                .await
                .map(drop),
            "UndeleteCollection" => {
                let request = pb::UndeleteCollectionRequest {
                    collection: name(),
                    ..Default::default()
                };
                collections.undelete_collection(request).await.map(drop)
            }
            "PurgeCollection" => {
                let request = pb::PurgeCollectionRequest {
                    collection: name(),
                    ..Default::default()
                };
                collections.purge_collection(request).await.map(drop)
            }
            "UpdateCollection" => {
                let request = pb::UpdateCollectionRequest {
                    collection: name(),
                    ..Default::default()
                };
                collections.update_collection(request).await.map(drop)
            }
            "SetAlias" => {
                let request = pb::SetAliasRequest {
                    alias: format!("{collection}-alias"),
                    collection: name(),
                    ..Default::default()
                };
                collections.set_alias(request).await.map(drop)
            }
            "GetAlias" => collections
                .get_alias(pb::GetAliasRequest { alias: name() })
                .await
                .map(drop),
            "ListAliases" => collections.list_aliases(pb::ListAliasesRequest {}).await.map(drop),
            "DeleteAlias" => collections
                .delete_alias(pb::DeleteAliasRequest {
                    alias: name(),
                    ..Default::default()
                })
                .await
                .map(drop),
            other => self.call_images(other, collection).await,
        }
    }

    async fn call_images(&self, rpc: &str, collection: &str) -> Result<(), Status> {
        let name = || collection.to_owned();
        let mut images = ImageServiceClient::new(self.channel());
        let mut search = SearchServiceClient::new(self.channel());
        match rpc {
            "UpsertImages" => {
                let request = pb::UpsertImagesRequest {
                    collection: name(),
                    ..Default::default()
                };
                images.upsert_images(request).await.map(drop)
            }
            "IngestImages" => {
                let message = pb::IngestImagesRequest {
                    images: vec![pb::NewImage::default()],
                    collection: name(),
                    ..Default::default()
                };
                let responses = images.ingest_images(tokio_stream::iter([message])).await?;
                responses.into_inner().message().await.map(drop)
            }
            "GetImage" => {
                let request = pb::GetImageRequest {
                    collection: name(),
                    id: "a".into(),
                    ..Default::default()
                };
                images.get_image(request).await.map(drop)
            }
            "BatchGetImages" => {
                let request = pb::BatchGetImagesRequest {
                    collection: name(),
                    ids: vec!["a".into()],
                    ..Default::default()
                };
                images.batch_get_images(request).await.map(drop)
            }
            "DeleteImages" => {
                let request = pb::DeleteImagesRequest {
                    collection: name(),
                    ids: vec!["a".into()],
                    ..Default::default()
                };
                images.delete_images(request).await.map(drop)
            }
            "ListImages" => images
                .list_images(pb::ListImagesRequest {
                    collection: name(),
                    ..Default::default()
                })
                .await
                .map(drop),
            "CountImages" => images
                .count_images(pb::CountImagesRequest {
                    collection: name(),
                    ..Default::default()
                })
                .await
                .map(drop),
            "UpdateAttributes" => {
                let request = pb::UpdateAttributesRequest {
                    collection: name(),
                    ..Default::default()
                };
                images.update_attributes(request).await.map(drop)
            }
            "UpdateMatchingImages" => {
                let request = pb::UpdateMatchingImagesRequest {
                    collection: name(),
                    ..Default::default()
                };
                images.update_matching_images(request).await.map(drop)
            }
            "DeleteMatchingImages" => {
                let request = pb::DeleteMatchingImagesRequest {
                    collection: name(),
                    ..Default::default()
                };
                images.delete_matching_images(request).await.map(drop)
            }
            "Search" => search
                .search(pb::SearchRequest {
                    collection: name(),
                    ..Default::default()
                })
                .await
                .map(drop),
            "BatchSearch" => search
                .batch_search(pb::BatchSearchRequest {
                    collection: name(),
                    ..Default::default()
                })
                .await
                .map(drop),
            other => self.call_cluster_or_backup(other, collection).await,
        }
    }

    async fn call_cluster_or_backup(&self, rpc: &str, collection: &str) -> Result<(), Status> {
        let name = || collection.to_owned();
        let mut cluster = ClusterServiceClient::new(self.channel());
        let mut backup = BackupServiceClient::new(self.channel());
        match rpc {
            "GetClusterStatus" => cluster
                .get_cluster_status(pb::GetClusterStatusRequest {})
                .await
                .map(drop),
            // The node does not exist, so this also checks that authorization comes before the lookup.
            "DrainNode" => cluster
                .drain_node(pb::DrainNodeRequest {
                    node: "1:1".into(),
                    ..Default::default()
                })
                .await
                .map(drop),
            "UndrainNode" => cluster
                .undrain_node(pb::UndrainNodeRequest {
                    node: "1:1".into(),
                    ..Default::default()
                })
                .await
                .map(drop),
            "RemoveNode" => {
                let request = pb::RemoveNodeRequest {
                    node: "1:1".into(),
                    ..Default::default()
                };
                cluster.remove_node(request).await.map(drop)
            }
            "PauseMoves" => cluster.pause_moves(pb::PauseMovesRequest::default()).await.map(drop),
            "ResumeMoves" => cluster.resume_moves(pb::ResumeMovesRequest::default()).await.map(drop),
            "RecoverCluster" => cluster
                .recover_cluster(pb::RecoverClusterRequest::default())
                .await
                .map(drop),
            "EraseDeletedData" => cluster
                .erase_deleted_data(pb::EraseDeletedDataRequest::default())
                .await
                .map(drop),
            "GetErasure" => cluster.get_erasure(pb::GetErasureRequest::default()).await.map(drop),
            "ListMoves" => cluster.list_moves(pb::ListMovesRequest::default()).await.map(drop),
            // A group count of zero is invalid, so an authorized request has no effect.
            "SetGroupCount" => cluster
                .set_group_count(pb::SetGroupCountRequest::default())
                .await
                .map(drop),
            // So is a replication factor of zero.
            "SetReplicationFactor" => cluster
                .set_replication_factor(pb::SetReplicationFactorRequest::default())
                .await
                .map(drop),
            "BeginBackup" => {
                let request = pb::BeginBackupRequest {
                    collection: name(),
                    ..Default::default()
                };
                backup.begin_backup(request).await.map(drop)
            }
            "ReadBackup" => {
                let request = pb::ReadBackupRequest {
                    collection: name(),
                    ..Default::default()
                };
                backup.read_backup(request).await.map(drop)
            }
            "RestoreCollection" => {
                let request = pb::RestoreCollectionRequest {
                    collection: name(),
                    ..Default::default()
                };
                backup.restore_collection(request).await.map(drop)
            }
            "RestoreImages" => {
                let request = pb::RestoreImagesRequest {
                    collection: name(),
                    ..Default::default()
                };
                backup.restore_images(request).await.map(drop)
            }
            "FinishRestore" => {
                let request = pb::FinishRestoreRequest {
                    collection: name(),
                    ..Default::default()
                };
                backup.finish_restore(request).await.map(drop)
            }
            other => self.call_fields_or_jobs(other, collection).await,
        }
    }

    /// Calls a field, model or job RPC. The requested job does not exist.
    async fn call_fields_or_jobs(&self, rpc: &str, collection: &str) -> Result<(), Status> {
        let collection = collection.to_owned();
        let mut fields = CollectionServiceClient::new(self.channel());
        let mut models = ModelServiceClient::new(self.channel());
        let mut jobs = JobServiceClient::new(self.channel());
        match rpc {
            "AddField" => fields
                .add_field(pb::AddFieldRequest {
                    collection,
                    ..Default::default()
                })
                .await
                .map(drop),
            "DropField" => fields
                .drop_field(pb::DropFieldRequest {
                    collection,
                    ..Default::default()
                })
                .await
                .map(drop),
            "ListModels" => models.list_models(pb::ListModelsRequest {}).await.map(drop),
            "UploadModelFile" => models
                .upload_model_file(pb::UploadModelFileRequest::default())
                .await
                .map(drop),
            "LoadModel" => models.load_model(pb::LoadModelRequest::default()).await.map(drop),
            "DeleteModel" => models.delete_model(pb::DeleteModelRequest::default()).await.map(drop),
            "ListJobs" => jobs.list_jobs(pb::ListJobsRequest { collection }).await.map(drop),
            "GetJob" => jobs.get_job(pb::GetJobRequest::default()).await.map(drop),
            "ListSkippedImages" => jobs
                .list_skipped_images(pb::ListSkippedImagesRequest::default())
                .await
                .map(drop),
            "PauseJob" => jobs.pause_job(pb::PauseJobRequest::default()).await.map(drop),
            "ResumeJob" => jobs.resume_job(pb::ResumeJobRequest::default()).await.map(drop),
            "CancelJob" => jobs.cancel_job(pb::CancelJobRequest::default()).await.map(drop),
            other => self.call_duplicates(other, collection).await,
        }
    }

    async fn call_duplicates(&self, rpc: &str, collection: String) -> Result<(), Status> {
        let mut client = DuplicateServiceClient::new(self.channel());
        match rpc {
            "FindDuplicates" => client
                .find_duplicates(pb::FindDuplicatesRequest {
                    collection,
                    ..Default::default()
                })
                .await
                .map(drop),
            "ListDuplicates" => client
                .list_duplicates(pb::ListDuplicatesRequest {
                    collection,
                    ..Default::default()
                })
                .await
                .map(drop),
            "DecideDuplicates" => client
                .decide_duplicates(pb::DecideDuplicatesRequest {
                    collection,
                    ..Default::default()
                })
                .await
                .map(drop),
            "SearchDuplicates" => client
                .search_duplicates(pb::SearchDuplicatesRequest {
                    collection,
                    ..Default::default()
                })
                .await
                .map(drop),
            "CompareCollections" => client
                .compare_collections(pb::CompareCollectionsRequest {
                    collection,
                    ..Default::default()
                })
                .await
                .map(drop),
            other => self.call_learning_or_subscriptions(other, collection).await,
        }
    }

    async fn call_learning_or_subscriptions(&self, rpc: &str, collection: String) -> Result<(), Status> {
        let mut fields = CollectionServiceClient::new(self.channel());
        let mut search = SearchServiceClient::new(self.channel());
        let mut client = SubscriptionServiceClient::new(self.channel());
        match rpc {
            "LearnProjection" => fields
                .learn_projection(pb::LearnProjectionRequest {
                    collection,
                    ..Default::default()
                })
                .await
                .map(drop),
            "GetFieldWeights" => fields
                .get_field_weights(pb::GetFieldWeightsRequest {
                    collection,
                    ..Default::default()
                })
                .await
                .map(drop),
            "Embed" => search
                .embed(pb::EmbedRequest {
                    collection,
                    ..Default::default()
                })
                .await
                .map(drop),
            "Recommend" => search
                .recommend(pb::RecommendRequest {
                    collection,
                    ..Default::default()
                })
                .await
                .map(drop),
            "CreateSubscription" => client
                .create_subscription(pb::CreateSubscriptionRequest {
                    collection,
                    ..Default::default()
                })
                .await
                .map(drop),
            "ListSubscriptions" => client
                .list_subscriptions(pb::ListSubscriptionsRequest {
                    collection,
                    ..Default::default()
                })
                .await
                .map(drop),
            "DeleteSubscription" => client
                .delete_subscription(pb::DeleteSubscriptionRequest {
                    collection,
                    ..Default::default()
                })
                .await
                .map(drop),
            "ListEvents" => client
                .list_events(pb::ListEventsRequest {
                    collection,
                    ..Default::default()
                })
                .await
                .map(drop),
            "FollowEvents" => client
                .follow_events(pb::FollowEventsRequest {
                    collection,
                    ..Default::default()
                })
                .await
                .map(drop),
            other => panic!("unknown RPC {other}: add a request for it here"),
        }
    }
}

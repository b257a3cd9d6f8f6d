//! The metadata service of a fake node.

use std::sync::atomic::Ordering;

use omma_proto::v1 as pb;
use omma_proto_internal::v1 as node;
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::metadata_outcome::Outcome;
use omma_proto_internal::v1::metadata_service_server::MetadataService;
use tonic::{Request, Response, Status};

use super::fake_node::FakeNode;
use super::{FIELD_ID, State};

impl MetadataService for FakeNode {
    async fn get_metadata(
        &self,
        request: Request<node::GetMetadataRequest>,
    ) -> Result<Response<node::GetMetadataResponse>, Status> {
        if self.control.down.load(Ordering::SeqCst) {
            return Err(Status::unavailable("injected fault"));
        }
        let request = request.into_inner();
        if request.linearizable {
            self.check_leader(0)?;
        }

        let state = self.state.lock();
        let leaders = state
            .leaders
            .iter()
            .map(|(&group_id, &(leader_node_id, term))| node::LeaderHint {
                group_id,
                leader_node_id,
                term,
            });
        let is_other_cluster =
            !request.known_cluster_id.is_empty() && request.known_cluster_id != state.metadata.cluster_id;
        let has_changed = is_other_cluster || state.metadata.version > request.known_version;
        let metadata = has_changed.then(|| state.metadata.clone());
        Ok(Response::new(node::GetMetadataResponse {
            metadata,
            leaders: leaders.collect(),
            model_traits: Default::default(),
            sources: Vec::new(),
            saved_response: None,
            changes: None,
        }))
    }

    async fn propose_metadata(
        &self,
        request: Request<node::ProposeMetadataRequest>,
    ) -> Result<Response<node::ProposeMetadataResponse>, Status> {
        self.check_leader(0)?;
        let mut state = self.state.lock();
        let State {
            metadata,
            metadata_responses,
            ..
        } = &mut *state;
        let node::MetadataCommand { command, request } = request.into_inner().command.unwrap();
        let request = request.map(|request| (request.caller, request.request_id));
        let saved_outcome = request
            .as_ref()
            .and_then(|request| metadata_responses.get(request))
            .cloned()
            .map(Outcome::Done);
        let outcome = saved_outcome.unwrap_or_else(|| apply(metadata, command.unwrap()));
        if let (Some(request), Outcome::Done(collection)) = (request, &outcome) {
            metadata_responses.insert(request, collection.clone());
        }

        metadata.version += 1;
        let version = metadata.version;
        let outcome = node::MetadataOutcome {
            outcome: Some(outcome),
            version,
            first_command: None,
            job_id: 0,
        };
        Ok(Response::new(node::ProposeMetadataResponse { outcome: Some(outcome) }))
    }

    async fn discover(&self, _: Request<node::DiscoverRequest>) -> Result<Response<node::DiscoverResponse>, Status> {
        Err(Status::unimplemented("not used by coordinators"))
    }

    async fn join(&self, _: Request<node::JoinRequest>) -> Result<Response<node::JoinResponse>, Status> {
        Err(Status::unimplemented("not used by coordinators"))
    }
}

fn rejection(reason: node::MetadataRejection) -> Outcome {
    Outcome::Rejection(reason as i32)
}

/// Returns the index of a collection in the metadata.
fn position(metadata: &node::Metadata, name: &str) -> Option<usize> {
    metadata
        .collections
        .iter()
        .position(|entry| entry.collection.as_ref().unwrap().name == name)
}

/// Applies a command as the metadata group would. Only the commands that the tests use are supported.
fn apply(metadata: &mut node::Metadata, command: Command) -> Outcome {
    match command {
        Command::CreateCollection(command) => create_collection(metadata, command.collection.unwrap()),
        Command::DeleteCollection(command) if metadata.aliases.iter().any(|alias| alias.collection == command.name) => {
            rejection(node::MetadataRejection::HasAlias)
        }
        Command::DeleteCollection(command) => match position(metadata, &command.name) {
            None => rejection(node::MetadataRejection::CollectionNotFound),
            Some(i) => {
                let entry = metadata.collections.remove(i);
                metadata.deleted_collections.push(node::DeletedCollectionEntry {
                    entry: Some(entry.clone()),
                    purging: command.purge_time.is_none(),
                    deletion: Some(command),
                    ..Default::default()
                });
                Outcome::Done(entry.collection.unwrap())
            }
        },
        Command::SetAlias(command) => match position(metadata, &command.collection) {
            None => rejection(node::MetadataRejection::CollectionNotFound),
            Some(i) => {
                metadata.aliases.retain(|alias| alias.name != command.name);
                metadata.aliases.push(pb::Alias {
                    name: command.name,
                    collection: command.collection,
                });
                Outcome::Done(metadata.collections[i].collection.clone().unwrap())
            }
        },
        Command::DeleteAlias(command) => match metadata.aliases.iter().position(|alias| alias.name == command.name) {
            None => rejection(node::MetadataRejection::AliasNotFound),
            Some(i) => {
                metadata.aliases.remove(i);
                Outcome::Done(pb::Collection::default())
            }
        },
        Command::UpdateCollection(command) => match position(metadata, &command.name) {
            None => rejection(node::MetadataRejection::CollectionNotFound),
            Some(i) => Outcome::Done(metadata.collections[i].collection.clone().unwrap()),
        },
        Command::RemoveCollection(command)
            if metadata
                .groups
                .iter()
                .any(|group| group.group_id > command.last_group_id) =>
        {
            rejection(node::MetadataRejection::StaleEpoch)
        }
        Command::RemoveCollection(command) => {
            metadata.deleted_collections.retain(|deleted| {
                deleted.entry.as_ref().unwrap().collection.as_ref().unwrap().uid != command.collection_uid
            });
            Outcome::Done(pb::Collection::default())
        }
        Command::RememberRequest(_) => Outcome::Done(pb::Collection::default()),
        _ => rejection(node::MetadataRejection::Invalid),
    }
}

fn create_collection(metadata: &mut node::Metadata, mut collection: pb::Collection) -> Outcome {
    match position(metadata, &collection.name) {
        Some(_) => rejection(node::MetadataRejection::CollectionExists),
        None => {
            collection.uid = metadata.next_collection_uid;
            collection.fields[0].id = FIELD_ID;
            collection.vector_space = collection.fields[0].vector_space.clone();
            metadata.next_collection_uid += 1;
            metadata.collections.push(node::CollectionEntry {
                collection: Some(collection.clone()),
                last_field_id: FIELD_ID,
                ..Default::default()
            });
            Outcome::Done(collection)
        }
    }
}

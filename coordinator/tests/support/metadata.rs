//! The metadata service of a fake node.

use std::sync::atomic::Ordering;

use omma_proto::internal::v1 as node;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::metadata_outcome::Outcome;
use omma_proto::internal::v1::metadata_service_server::MetadataService;
use omma_proto::v1 as pb;
use tonic::{Request, Response, Status};

use super::fake_node::FakeNode;
use super::{FIELD, State};

#[tonic::async_trait]
impl MetadataService for FakeNode {
    async fn get_metadata(
        &self,
        request: Request<node::GetMetadataRequest>,
    ) -> Result<Response<node::GetMetadataResponse>, Status> {
        if self.control.down.load(Ordering::SeqCst) {
            return Err(Status::unavailable("scripted"));
        }
        let request = request.into_inner();
        if request.linearizable {
            self.lead(0)?;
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
        let other = !request.known_cluster_id.is_empty() && request.known_cluster_id != state.metadata.cluster_id;
        let news = other || state.metadata.version > request.known_version;
        let metadata = news.then(|| state.metadata.clone());
        Ok(Response::new(node::GetMetadataResponse {
            metadata,
            leaders: leaders.collect(),
            traits: Default::default(),
            sources: Vec::new(),
            answer: None,
        }))
    }

    async fn propose_metadata(
        &self,
        request: Request<node::ProposeMetadataRequest>,
    ) -> Result<Response<node::ProposeMetadataResponse>, Status> {
        self.lead(0)?;
        let mut state = self.state.lock();
        let State { metadata, done, .. } = &mut *state;
        let node::MetadataCommand { command, request } = request.into_inner().command.unwrap();
        let request = request.map(|request| (request.caller, request.request_id));
        let earlier = request
            .as_ref()
            .and_then(|request| done.get(request))
            .cloned()
            .map(Outcome::Done);
        let outcome = earlier.unwrap_or_else(|| apply(metadata, command.unwrap()));
        if let (Some(request), Outcome::Done(collection)) = (request, &outcome) {
            done.insert(request, collection.clone());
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
        Err(Status::unimplemented("not asked by coordinators"))
    }

    async fn join(&self, _: Request<node::JoinRequest>) -> Result<Response<node::JoinResponse>, Status> {
        Err(Status::unimplemented("not asked by coordinators"))
    }
}

fn rejection(reason: node::MetadataRejection) -> Outcome {
    Outcome::Rejection(reason as i32)
}

/// Position of a collection in the metadata.
fn position(metadata: &node::Metadata, name: &str) -> Option<usize> {
    metadata
        .collections
        .iter()
        .position(|c| c.collection.as_ref().unwrap().name == name)
}

/// Applies a command like a metadata group, as far as the tests need it.
fn apply(metadata: &mut node::Metadata, command: Command) -> Outcome {
    match command {
        Command::CreateCollection(c) => create_collection(metadata, c.collection.unwrap()),
        Command::MarkCollectionDeleting(m) if metadata.aliases.iter().any(|alias| alias.collection == m.name) => {
            rejection(node::MetadataRejection::HasAlias)
        }
        Command::MarkCollectionDeleting(m) => match position(metadata, &m.name) {
            None => rejection(node::MetadataRejection::CollectionNotFound),
            Some(i) if metadata.collections[i].deleting => rejection(node::MetadataRejection::CollectionDeleting),
            Some(i) => {
                metadata.collections[i].deleting = true;
                Outcome::Done(metadata.collections[i].collection.clone().unwrap())
            }
        },
        Command::SetAlias(s) => match position(metadata, &s.collection) {
            None => rejection(node::MetadataRejection::CollectionNotFound),
            Some(i) => {
                metadata.aliases.retain(|alias| alias.name != s.name);
                metadata.aliases.push(pb::Alias {
                    name: s.name,
                    collection: s.collection,
                });
                Outcome::Done(metadata.collections[i].collection.clone().unwrap())
            }
        },
        Command::DeleteAlias(d) => match metadata.aliases.iter().position(|alias| alias.name == d.name) {
            None => rejection(node::MetadataRejection::AliasNotFound),
            Some(i) => {
                metadata.aliases.remove(i);
                Outcome::Done(pb::Collection::default())
            }
        },
        Command::UpdateCollection(u) => match position(metadata, &u.name) {
            None => rejection(node::MetadataRejection::CollectionNotFound),
            Some(i) => Outcome::Done(metadata.collections[i].collection.clone().unwrap()),
        },
        Command::RemoveCollection(r) if metadata.groups.iter().any(|g| g.group_id > r.last_group_id) => {
            rejection(node::MetadataRejection::StaleEpoch)
        }
        Command::RemoveCollection(r) => {
            metadata
                .collections
                .retain(|c| c.collection.as_ref().unwrap().uid != r.collection_uid);
            Outcome::Done(pb::Collection::default())
        }
        Command::RememberRequest(_) => Outcome::Done(pb::Collection::default()),
        _ => rejection(node::MetadataRejection::Invalid),
    }
}

fn create_collection(metadata: &mut node::Metadata, mut collection: pb::Collection) -> Outcome {
    match position(metadata, &collection.name) {
        Some(i) if metadata.collections[i].deleting => rejection(node::MetadataRejection::CollectionDeleting),
        Some(_) => rejection(node::MetadataRejection::CollectionExists),
        None => {
            (collection.uid, collection.fields[0].id) = (metadata.next_collection_uid, FIELD);
            collection.vector_space = collection.fields[0].vector_space.clone();
            metadata.next_collection_uid += 1;
            metadata.collections.push(node::CollectionEntry {
                collection: Some(collection.clone()),
                last_field_id: FIELD,
                ..Default::default()
            });
            Outcome::Done(collection)
        }
    }
}

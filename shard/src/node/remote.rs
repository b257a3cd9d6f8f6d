//! Reads the images of a collection in all shard groups and changes their duplicates, by calls to their leaders. A call that fails is not
//! repeated here: a job takes its step again, and a coordinator sends its request again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use omma_common::deadline::Deadline;
use omma_common::duplicates::hidden::Orphans;
use omma_common::error::{ApiError, Reason, reason_of};
use omma_common::ids::FieldId;
use omma_common::plan;
use omma_common::rpc_span::RpcSpan;
use omma_common::schema::built_in::THUMBNAIL;
use omma_common::slot::slot_of;
use omma_proto::internal::v1::shard_service_client::ShardServiceClient;
use omma_proto::internal::v1::{
    ChangeDuplicatesRequest, DuplicateChange, GetImagesRequest, GetKeptCopiesRequest, Group, GroupHit, GroupImage,
    GroupQuery, GroupRequestHeader, ListGroupRequest, ListGroupResponse, Metadata, SearchGroupRequest,
};
use omma_proto::v1::Filter;
use tonic::transport::Channel;
use tonic::{Response, Status};

use super::{Node, blocking};

/// Most images of one call that returns thumbnails. One from a backup may have a megabyte.
const THUMBNAILS_PER_CALL: usize = 24;
/// Most images of another call.
const IMAGES_PER_CALL: usize = 128;
/// Any of many equal images will do as candidates. If each of them read all the others, the cost would grow with the square.
const MAX_TIES: u32 = 64;
/// Most queries of one call, which other reads may have to wait for.
const QUERIES_PER_CALL: usize = 16;
/// All jobs share the reads of a node as one client.
const JOBS: u64 = u64::MAX;

/// For whom a node works.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Request {
        client: u64,
    },
    /// Asks one shard group at a time, which leaves the other cores to requests.
    Job,
}

impl Purpose {
    pub(crate) fn client(self) -> u64 {
        if let Self::Request { client } = self {
            client
        } else {
            JOBS
        }
    }
}

/// A collection, by one cluster map.
pub(crate) struct RemoteCollection<'a> {
    pub(crate) node: &'a Node,
    pub(crate) metadata: Arc<Metadata>,
    /// Without what depends on the shard group.
    pub(crate) header: GroupRequestHeader,
    pub(crate) purpose: Purpose,
    pub(crate) deadline: Deadline,
}

impl<'a> RemoteCollection<'a> {
    /// By the cluster map that this node has now.
    pub(crate) fn new(node: &'a Node, header: GroupRequestHeader, purpose: Purpose, deadline: Deadline) -> Self {
        Self {
            node,
            metadata: node.metadata.current(),
            header,
            purpose,
            deadline,
        }
    }

    /// Who is charged with the time of the encoder and the comparer.
    pub(crate) fn tenant(&self) -> u64 {
        match self.purpose {
            Purpose::Request { client } => client,
            Purpose::Job => self.node.accounts.client_of(self.header.collection_uid),
        }
    }

    /// The shard groups that have images.
    pub(crate) fn groups(&self) -> Vec<&Group> {
        self.metadata
            .groups
            .iter()
            .filter(|group| !group.slots.is_empty())
            .collect()
    }

    /// The `k` nearest images of each embedding of a field, the best first. Hidden ones are among them.
    pub(crate) async fn search(
        &self,
        field_id: u32,
        embeddings: &[Bytes],
        k: usize,
        filter: Option<&Filter>,
    ) -> Result<Vec<Vec<GroupHit>>, ApiError> {
        let query = |embedding: &Bytes| GroupQuery {
            filter: filter.cloned(),
            max_ties: Some(MAX_TIES),
            ..plan::single(plan::knn(field_id, embedding.clone()), k)
        };
        let mut found = Vec::new();
        for embeddings in embeddings.chunks(QUERIES_PER_CALL) {
            let calls = self.groups().into_iter().map(|group| {
                let header = self.header_for(group);
                let slots = group.slots.clone();
                let client = self.purpose.client();
                let queries = embeddings.iter().map(query).collect();
                (
                    group,
                    SearchGroupRequest {
                        header,
                        queries,
                        slots,
                        client,
                        ..Default::default()
                    },
                )
            });
            let answers = self.call_all(calls.collect(), |mut to, request| async move {
                to.search_group(request).await
            });
            let mut answers: Vec<_> = answers
                .await?
                .into_iter()
                .map(|answer| answer.hits.into_iter())
                .collect();
            for _ in embeddings {
                found.push(plan::merge(
                    answers
                        .iter_mut()
                        .filter_map(Iterator::next)
                        .flat_map(|of| of.hits)
                        .collect(),
                    k,
                ));
            }
        }
        Ok(found)
    }

    /// Those of the images that exist, in any order, with their values of some fields.
    pub(crate) async fn get(&self, ids: Vec<String>, field_ids: &[FieldId]) -> Result<Vec<GroupImage>, ApiError> {
        let most = if field_ids.contains(&THUMBNAIL) {
            THUMBNAILS_PER_CALL
        } else {
            IMAGES_PER_CALL
        };
        let calls = self.split(ids, String::as_str, most)?.into_iter().map(|(group, ids)| {
            let header = self.header_for(group);
            let client = self.purpose.client();
            (
                group,
                GetImagesRequest {
                    header,
                    ids,
                    client,
                    field_ids: field_ids.to_vec(),
                    ..Default::default()
                },
            )
        });
        let answers = self.call_all(calls.collect(), |mut to, request| async move {
            to.get_images(request).await
        });
        Ok(answers.await?.into_iter().flat_map(|answer| answer.images).collect())
    }

    /// A page of the images of one shard group.
    pub(crate) async fn list(&self, group: &Group, wanted: ListGroupRequest) -> Result<ListGroupResponse, ApiError> {
        let header = self.header_for(group);
        let slots = group.slots.clone();
        let client = self.purpose.client();
        let request = ListGroupRequest {
            header,
            slots,
            client,
            ..wanted
        };
        self.call(
            group,
            request,
            |mut to, request| async move { to.list_group(request).await },
        )
        .await
    }

    /// Changes what is known of duplicates.
    pub(crate) async fn change_duplicates(&self, changes: Vec<DuplicateChange>) -> Result<(), ApiError> {
        let calls = self
            .split(changes, |change| &change.id, IMAGES_PER_CALL)?
            .into_iter()
            .map(|(group, changes)| {
                (
                    group,
                    ChangeDuplicatesRequest {
                        header: self.header_for(group),
                        changes,
                        request_id: String::new(),
                    },
                )
            });
        self.call_all(calls.collect(), |mut to, request| async move {
            to.change_duplicates(request).await
        })
        .await
        .map(drop)
    }

    /// Returns the content keys that hidden images refer to, and that have no kept copy in any shard group.
    pub(crate) async fn orphans(&self) -> Result<Orphans, ApiError> {
        let calls = self.groups().into_iter().map(|group| {
            let header = self.header_for(group);
            let slots = group.slots.clone();
            let client = self.purpose.client();
            (
                group,
                GetKeptCopiesRequest {
                    header,
                    slots,
                    client,
                    ..Default::default()
                },
            )
        });
        let answers = self
            .call_all(calls.collect(), |mut to, request| async move {
                to.get_kept_copies(request).await
            })
            .await?;
        Ok(blocking(move || Orphans::from_responses(&answers)).await)
    }

    fn header_for(&self, group: &Group) -> Option<GroupRequestHeader> {
        let group_id = group.group_id;
        let slots_index = group.slots_index;
        let now = Some(SystemTime::now().into());
        Some(GroupRequestHeader {
            group_id,
            slots_index,
            now,
            epoch: self.metadata.epoch,
            ..self.header.clone()
        })
    }

    /// Splits `items` by the shard groups of their ids, into parts of at `most` so many.
    fn split<T>(&self, items: Vec<T>, id: fn(&T) -> &str, most: usize) -> Result<Vec<(&Group, Vec<T>)>, ApiError> {
        let mut open = BTreeMap::new();
        let mut parts = Vec::new();
        for item in items {
            let slot = u32::from(slot_of(id(&item)));
            let owns = |group: &&Group| {
                group
                    .slots
                    .iter()
                    .any(|range| (range.first..=range.last).contains(&slot))
            };
            let unknown = || ApiError::new(Reason::ClusterForming, "this node does not know the shard groups yet");
            let group = self.metadata.groups.iter().find(owns).ok_or_else(unknown)?;
            let (_, part) = open.entry(group.group_id).or_insert((group, Vec::new()));
            part.push(item);
            if part.len() == most {
                parts.extend(open.remove(&group.group_id));
            }
        }
        parts.extend(open.into_values());
        Ok(parts)
    }

    async fn call_all<Req: Clone + prost::Name, Res, F: Future<Output = Result<Response<Res>, Status>>>(
        &self,
        calls: Vec<(&Group, Req)>,
        send: impl Fn(ShardServiceClient<Channel>, tonic::Request<Req>) -> F + Copy,
    ) -> Result<Vec<Res>, ApiError> {
        if self.metadata.groups.is_empty() {
            return Err(ApiError::new(
                Reason::ClusterForming,
                "this node does not know the shard groups yet",
            ));
        }
        let at_once = if self.purpose == Purpose::Job {
            1
        } else {
            self.metadata.groups.len()
        };
        let calls: Vec<_> = calls
            .into_iter()
            .map(|(group, request)| self.call(group, request, send))
            .collect();
        futures::stream::iter(calls).buffered(at_once).try_collect().await
    }

    /// Asks the replicas of a group in turn until one leads.
    async fn call<Req: Clone + prost::Name, Res, F: Future<Output = Result<Response<Res>, Status>>>(
        &self,
        group: &Group,
        request: Req,
        send: impl Fn(ShardServiceClient<Channel>, tonic::Request<Req>) -> F,
    ) -> Result<Res, ApiError> {
        let leader = self
            .node
            .local_replica(group.group_id)
            .and_then(|shard| shard.replica.status().leader);
        let replicas = leader
            .into_iter()
            .chain(group.replicas.iter().copied().filter(|id| Some(*id) != leader));
        let nodes: Vec<_> = replicas
            .filter_map(|id| self.metadata.nodes.iter().find(|n| n.node_id == id))
            .collect();
        let mut why = "no replica is known".to_owned();
        for node in nodes {
            let Ok(client) = self.node.client_of(node).map_err(|error| why = error) else {
                continue;
            };
            let mut traced = RpcSpan::to_node::<Req>(&node.address);
            let call = send(
                client,
                traced.span().in_scope(|| self.deadline.request(request.clone())),
            );
            let answer = self.deadline.run("the request to a shard group", call).await?;
            traced.end(answer.as_ref().err().map(|status| (status.code(), reason_of(status))));
            let status = match answer {
                Ok(answer) => return Ok(answer.into_inner()),
                Err(status) => status,
            };
            match reason_of(&status) {
                None | Some(Reason::NotLeader | Reason::UnknownGroup | Reason::ShuttingDown) => {}
                Some(reason) => return Err(ApiError::new(reason, status.message())),
            }
            why = status.message().to_owned();
        }
        Err(ApiError::new(
            Reason::GroupUnavailable,
            format!("shard group {} cannot be asked: {why}", group.group_id),
        ))
    }
}

//! Checks that every request field has a size limit. Fields are discovered from the Protobuf descriptors, so new ones
//! are covered automatically.

use std::collections::HashMap;

use anyhow::{Context, Result, ensure};
use bytes::{Buf, Bytes};
use omma_common::limits::{MAX_FILTER_BYTES, MAX_FILTER_VALUES, MAX_LABELS, MAX_MODEL_CHUNK_BYTES};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_proto::{RpcStatus, v1 as pb};
use prost::Message;
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, MethodDescriptor, ReflectMessage,
    Value,
};
use tonic::codec::{Codec, DecodeBuf, Decoder};
use tonic::transport::Channel;
use tonic::{Code, Status};
use tonic_types::RpcStatusExt;

use crate::raw::RawCodec;

const COLLECTION: &str = "bounds";
/// Sizes that exceed the limit of a typical field, but not that of a whole message.
const OVERSIZED_BYTES: usize = 100_000;
const OVERSIZED_ENTRIES: usize = 5_000;
/// Fields with higher limits, which are tested with twelve times the size.
const LARGE_FIELDS: [&str; 5] = [
    "content",
    "image",
    "omma.v1.BackupValue.value",
    "session_tokens",
    "omma.v1.SessionToken.value",
];

/// Returns a size that exceeds the limit of `field`.
fn excessive_size(field: &FieldDescriptor, default_size: usize, ancestors: &[&str]) -> usize {
    match field.full_name() {
        _ if default_size == OVERSIZED_BYTES && ancestors.contains(&"Filter") => return MAX_FILTER_BYTES,
        "omma.v1.InCondition.values" | "omma.v1.IdCondition.ids" | "omma.v1.ValueList.values" => {
            return MAX_FILTER_VALUES + 1;
        }
        "omma.v1.SearchRequest.page_token" | "omma.v1.RecommendRequest.page_token" => return 3 * default_size,
        // A number is small, so it takes more entries to exceed the size limit of a filter or an attribute map.
        "omma.v1.NumberList.values" => return MAX_FILTER_BYTES / size_of::<f64>(),
        "omma.v1.UploadModelFileRequest.data" => return MAX_MODEL_CHUNK_BYTES + 1,
        "omma.v1.Weights.data" => return 17 << 20,
        "omma.v1.NewImage.rename_token" => return 3 << 20,
        "omma.v1.LearnProjectionRequest.labels" => return MAX_LABELS + 1,
        _ => {}
    }
    let is_large = LARGE_FIELDS.contains(&field.name()) || LARGE_FIELDS.contains(&field.full_name());
    if is_large { 12 * default_size } else { default_size }
}

/// Builds a minimal valid message of the given type.
fn sample(kind: &MessageDescriptor) -> DynamicMessage {
    let mut message = DynamicMessage::new(kind.clone());
    let text = |text: &str| Value::String(text.to_owned());
    let name = text("a");
    let one = Value::U32(1);
    let values = match kind.name() {
        "Embedding" => vec![("values", Value::List(vec![Value::F32(1.0)]))],
        "AttributeValue" => vec![("integer_value", Value::I64(1))],
        "NewImage" => vec![("id", name), ("embedding", valid_field(kind, "embedding"))],
        "BackupImage" => vec![("id", name)],
        "Query" | "WeightedTarget" => vec![("embedding", valid_field(kind, "embedding"))],
        "Filter" => vec![("exists", valid_field(kind, "exists"))],
        "SessionToken" => vec![("value", Value::Bytes(Bytes::from_static(&[1])))],
        "VectorSpace" => vec![("id", name), ("dimension", one)],
        "IngestImagesRequest" | "UpsertImagesRequest" | "RestoreImagesRequest" => {
            vec![("images", Value::List(vec![valid_field(kind, "images")]))]
        }
        "SearchRequest" => vec![("query", valid_field(kind, "query"))],
        "BatchSearchRequest" => vec![("queries", Value::List(vec![valid_field(kind, "queries")]))],
        "DeleteMatchingImagesRequest" => vec![("filter", valid_field(kind, "filter"))],
        "AttributeUpdate" => vec![("id", name), ("remove_others", Value::Bool(true))],
        "UpdateAttributesRequest" => vec![("updates", Value::List(vec![valid_field(kind, "updates")]))],
        "UpdateMatchingImagesRequest" => vec![
            ("filter", valid_field(kind, "filter")),
            ("remove", Value::List(vec![name])),
        ],
        "ModelFile" => vec![("path", name), ("digest", Value::Bytes(vec![0; 32].into()))],
        "Field" => vec![("vector_space", valid_field(kind, "vector_space"))],
        "AddFieldRequest" => vec![("field", valid_field(kind, "field"))],
        "DropFieldRequest" | "GetFieldWeightsRequest" => vec![("field", name)],
        "BackupValue" => vec![("field", text("omma.thumbnail"))],
        "RestoreCollectionRequest" => vec![("metadata", valid_field(kind, "metadata"))],
        "BackupMetadata" => vec![("collection", valid_field(kind, "collection"))],
        "LoadModelRequest" | "DeleteModelRequest" => vec![("model", text("another"))],
        "CompareCollectionsRequest" => vec![("reference", text(COLLECTION))],
        "LearnProjectionRequest" => vec![("label_attribute", name)],
        "EmbedRequest" => vec![("inputs", Value::List(vec![valid_field(kind, "inputs")]))],
        "RecommendRequest" => vec![("likes", Value::List(vec![name]))],
        "CreateSubscriptionRequest" => vec![
            ("embedding", valid_field(kind, "embedding")),
            ("min_score", Value::F32(0.0)),
        ],
        "GetImageRequest" => vec![("id", name)],
        "ReadBackupRequest" => vec![("backup_token", text("1-1-1-0"))],
        _ => vec![],
    };
    let common = [
        ("collection", text(COLLECTION)),
        ("name", text("another")),
        ("alias", text("another")),
        ("attribute", text("a")),
        ("subscription", text("a")),
        ("ids", Value::List(vec![text("a")])),
        ("node", text("nobody:1")),
        ("group_count", Value::U32(1)),
        ("replication_factor", Value::U32(1)),
    ];

    // Compare types as well as names, because `BackupMetadata.collection` is a message.
    let applies = |(field, value): &(&str, Value)| {
        kind.get_field_by_name(field)
            .is_some_and(|descriptor| value.is_valid_for_field(&descriptor))
    };
    let common = common.into_iter().filter(applies);
    for (field, value) in common.chain(values) {
        message.set_field_by_name(field, value);
    }
    message
}

fn valid_field(kind: &MessageDescriptor, field: &str) -> Value {
    kind.get_field_by_name(field)
        .map_or(Value::Bool(false), |field| valid_value(&field.kind()))
}

/// Returns a valid value or list entry of the given type.
fn valid_value(kind: &Kind) -> Value {
    match kind {
        Kind::Message(kind) => Value::Message(sample(kind)),
        Kind::String => Value::String("a string of some length".repeat(5)),
        Kind::Uint32 => Value::U32(1),
        other => other.default_value(),
    }
}

/// Returns values for `field` that each have one oversized part, with the path to that part. `ancestors` lists the
/// enclosing message types, to stop the recursion in self-referential messages.
fn oversized(field: &FieldDescriptor, ancestors: &[&str]) -> Vec<(String, Value)> {
    let bytes = excessive_size(field, OVERSIZED_BYTES, ancestors);
    match field.kind() {
        Kind::String => vec![(String::new(), Value::String("0".repeat(bytes)))],
        Kind::Bytes => vec![(String::new(), Value::Bytes(vec![1; bytes].into()))],
        Kind::Message(kind) if !ancestors.contains(&kind.name()) => {
            let cases = oversized_messages(&kind, ancestors).into_iter();
            cases
                .map(|(path, message)| (format!(".{path}"), Value::Message(message)))
                .collect()
        }
        _ => Vec::new(),
    }
}

fn oversized_messages(kind: &MessageDescriptor, ancestors: &[&str]) -> Vec<(String, DynamicMessage)> {
    let ancestors = [ancestors, &[kind.name()]].concat();
    let mut cases = Vec::new();
    for field in kind.fields() {
        let values = match field.kind() {
            Kind::Message(entry) if field.is_map() => oversized_maps(
                &entry.map_entry_value_field(),
                excessive_size(&field, OVERSIZED_ENTRIES, &ancestors),
                &ancestors,
            ),
            kind if field.is_list() => {
                let entries = oversized(&field, &ancestors).into_iter();
                let entries = entries.map(|(path, entry)| (format!("[0]{path}"), Value::List(vec![entry])));
                entries
                    .chain([(
                        String::new(),
                        Value::List(vec![
                            valid_value(&kind);
                            excessive_size(&field, OVERSIZED_ENTRIES, &ancestors)
                        ]),
                    )])
                    .collect()
            }
            _ => oversized(&field, &ancestors),
        };
        for (path, value) in values {
            let mut message = sample(kind);
            // These fields are alternatives to the embedding, although they do not share a oneof with it.
            if let ("CreateSubscriptionRequest", "image" | "text" | "image_id") | ("Query", "targets") =
                (kind.name(), field.name())
            {
                message.clear_field_by_name("embedding");
            }
            message.set_field(&field, value);
            cases.push((format!("{}{path}", field.name()), message));
        }
    }
    cases
}

fn oversized_maps(values: &FieldDescriptor, entries: usize, ancestors: &[&str]) -> Vec<(String, Value)> {
    let map = |key: String, value| Value::Map(HashMap::from([(MapKey::String(key), value)]));
    let many = (0..entries).map(|i| (MapKey::String(i.to_string()), valid_value(&values.kind())));
    let mut cases = vec![(String::new(), Value::Map(many.collect()))];
    cases.push((
        "[key]".to_owned(),
        map(
            "0".repeat(excessive_size(values, OVERSIZED_BYTES, ancestors)),
            valid_value(&values.kind()),
        ),
    ));
    // Some maps are keyed by field name, and "default" is the collection's only field.
    let entry = |(path, value)| (format!("[\"default\"]{path}"), map("default".into(), value));
    cases.extend(oversized(values, ancestors).into_iter().map(entry));
    cases
}

/// A codec that sends pre-encoded requests, and decodes responses of the given type.
#[derive(Clone)]
struct DynamicCodec(MessageDescriptor);

impl Codec for DynamicCodec {
    type Encode = Vec<u8>;
    type Decode = DynamicMessage;
    type Encoder = RawCodec;
    type Decoder = Self;

    fn encoder(&mut self) -> RawCodec {
        RawCodec
    }

    fn decoder(&mut self) -> Self {
        self.clone()
    }
}

impl Decoder for DynamicCodec {
    type Item = DynamicMessage;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<DynamicMessage>, Status> {
        let bytes = from.copy_to_bytes(from.remaining());
        DynamicMessage::decode(self.0.clone(), bytes)
            .map(Some)
            .map_err(|e| Status::internal(e.to_string()))
    }
}

/// Sends a request, and returns its error, or that of an image or query in the response.
async fn rejection(channel: &Channel, rpc: &MethodDescriptor, request: &DynamicMessage) -> Result<Option<RpcStatus>> {
    let path = format!("/{}/{}", rpc.parent_service().full_name(), rpc.name()).try_into()?;
    let mut client = tonic::client::Grpc::new(channel.clone());
    client.ready().await?;
    let request = tonic::Request::new(request.encode_to_vec());
    match client.unary(request, path, DynamicCodec(rpc.output())).await {
        Ok(response) => Ok(find_error(response.get_ref())),
        Err(status) => Ok(Some(RpcStatus::decode(status.details())?)),
    }
}

fn find_error(message: &DynamicMessage) -> Option<RpcStatus> {
    if message.descriptor().full_name() == "omma.v1.Status" {
        return message.transcode_to().ok();
    }
    let mut values = message
        .fields()
        .flat_map(|(_, value)| value.as_list().unwrap_or(std::slice::from_ref(value)));
    values.find_map(|value| find_error(value.as_message()?))
}

/// Checks that the field at `path` was rejected because of its size, and not for another reason.
fn check(rejection: Option<RpcStatus>, path: &str) -> Result<()> {
    let rejection = rejection.context("was accepted")?;
    let details = rejection.get_error_details();
    let message = &rejection.message;
    ensure!(
        rejection.code == Code::InvalidArgument as i32,
        "has the code {:?}: {message}",
        Code::from(rejection.code)
    );

    let reported_path = details
        .bad_request()
        .and_then(|details| details.field_violations.first())
        .map_or("?", |details| &details.field);
    // Filters and attribute maps have one limit for their whole content, so the error may name a parent of the field.
    let path_matches = path
        .strip_prefix(reported_path)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']));
    ensure!(
        path_matches && message.starts_with(reported_path),
        "is not the field that the error names: {message}"
    );

    let info = details.error_info().context("has no ErrorInfo")?;
    // The limit of an embedding is its collection's dimension.
    let has_limit = info.metadata.contains_key("limit") || info.reason == "INVALID_EMBEDDING";
    ensure!(has_limit, "was rejected, but not for its size: {message}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_request_field_has_a_size_limit() -> Result<()> {
    let options = ClusterOptions::single("bounds").coordinator_flags(&["--max-image-bytes", "1048576"]);
    let cluster = Cluster::start(options).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(1)).await?;
    let pool = DescriptorPool::decode(omma_proto::DESCRIPTORS)?;
    let services = pool.services().filter(|service| service.package_name() == "omma.v1");
    let mut field_count = 0;
    let mut unbounded = Vec::new();
    for rpc in services.flat_map(|service| service.methods().collect::<Vec<_>>()) {
        for (mut path, request) in oversized_messages(&rpc.input(), &[]) {
            if rpc.name() == "IngestImages" {
                path = path.replace("images[0]", "image");
            }
            field_count += 1;
            if let Err(problem) = check(rejection(&client.channel(), &rpc, &request).await?, &path) {
                unbounded.push(format!("{}: {path} {problem:.200}", rpc.name()));
            }
        }
    }
    ensure!(
        unbounded.is_empty(),
        "{} of {field_count} fields:\n{}",
        unbounded.len(),
        unbounded.join("\n")
    );
    ensure!(field_count > 200, "only {field_count} fields were found");

    let response = client
        .collections()
        .list_collections(pb::ListCollectionsRequest::default())
        .await?;
    ensure!(
        response.get_ref().collections.len() == 1 && client.count(COLLECTION).await? == 0,
        "{response:?}"
    );
    Ok(())
}

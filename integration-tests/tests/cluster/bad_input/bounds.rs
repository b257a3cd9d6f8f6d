//! Every field has a bound. The test finds the fields in the protocol's descriptors, so it covers new ones by itself.

use std::collections::HashMap;

use anyhow::{Context, Result, ensure};
use bytes::{Buf, Bytes};
use omma_common::limits::{MAX_FILTER_BYTES, MAX_FILTER_VALUES, MAX_LABELS, MAX_MODEL_PART_BYTES};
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

use crate::raw::Raw;

const COLLECTION: &str = "bounds";
/// Far too large, but within the limits of a whole message.
const BYTES: usize = 100_000;
const ENTRIES: usize = 5_000;
/// The fields that may have more, which get twelve times as much.
const LARGE_FIELDS: [&str; 4] = [
    "picture",
    "omma.v1.BackupValue.value",
    "session_tokens",
    "omma.v1.SessionToken.value",
];

fn too_many(field: &FieldDescriptor, usually: usize, within: &[&str]) -> usize {
    match field.full_name() {
        _ if usually == BYTES && within.contains(&"Filter") => return MAX_FILTER_BYTES,
        "omma.v1.InCondition.values" | "omma.v1.IdCondition.ids" | "omma.v1.ValueList.values" => {
            return MAX_FILTER_VALUES + 1;
        }
        "omma.v1.SearchRequest.page_token" | "omma.v1.RecommendRequest.page_token" => return 3 * usually,
        "omma.v1.UploadModelFileRequest.data" => return MAX_MODEL_PART_BYTES + 1,
        "omma.v1.Projection.weights" => return 17 << 20,
        "omma.v1.NewImage.rename_token" => return 3 << 20,
        "omma.v1.LearnProjectionRequest.labels" => return MAX_LABELS + 1,
        _ => {}
    }
    let is_large = LARGE_FIELDS.contains(&field.name()) || LARGE_FIELDS.contains(&field.full_name());
    if is_large { 12 * usually } else { usually }
}

/// A valid message of this type, as far as it needs anything.
fn sample(kind: &MessageDescriptor) -> DynamicMessage {
    let mut message = DynamicMessage::new(kind.clone());
    let text = |text: &str| Value::String(text.to_owned());
    let name = text("a");
    let one = Value::U32(1);
    let values = match kind.name() {
        "Embedding" => vec![("values", Value::List(vec![Value::F32(1.0)]))],
        "AttributeValue" => vec![("integer_value", Value::I64(1))],
        "NewImage" => vec![("id", name), ("embedding", nested(kind, "embedding"))],
        "BackupImage" => vec![("id", name)],
        "Query" | "Term" => vec![("embedding", nested(kind, "embedding"))],
        "Filter" => vec![("exists", nested(kind, "exists"))],
        "SessionToken" => vec![("value", Value::Bytes(Bytes::from_static(&[1])))],
        "VectorSpace" => vec![("id", name), ("dimension", one)],
        "IngestImagesRequest" => vec![("image", nested(kind, "image"))],
        "UpsertImagesRequest" | "RestoreImagesRequest" => vec![("images", Value::List(vec![nested(kind, "images")]))],
        "SearchRequest" => vec![("query", nested(kind, "query"))],
        "BatchSearchRequest" => vec![("queries", Value::List(vec![nested(kind, "queries")]))],
        "DeleteMatchingImagesRequest" => vec![("filter", nested(kind, "filter"))],
        "AttributeUpdate" => vec![("id", name), ("remove_others", Value::Bool(true))],
        "UpdateAttributesRequest" => vec![("updates", Value::List(vec![nested(kind, "updates")]))],
        "UpdateMatchingImagesRequest" => vec![("filter", nested(kind, "filter")), ("remove", Value::List(vec![name]))],
        "ModelFile" => vec![("path", name), ("digest", Value::Bytes(vec![0; 32].into()))],
        "Field" => vec![("vector_space", nested(kind, "vector_space"))],
        "AddFieldRequest" => vec![("field", nested(kind, "field"))],
        "DropFieldRequest" | "GetProjectionRequest" => vec![("field", name)],
        "BackupValue" => vec![("field", text("omma.thumbnail"))],
        "RestoreCollectionRequest" => vec![("metadata", nested(kind, "metadata"))],
        "BackupMetadata" => vec![("collection", nested(kind, "collection"))],
        "LoadModelRequest" | "DeleteModelRequest" => vec![("model", text("another"))],
        "CompareCollectionsRequest" => vec![("reference", text(COLLECTION))],
        "LearnProjectionRequest" => vec![("label_attribute", name)],
        "EmbedRequest" => vec![("inputs", Value::List(vec![nested(kind, "inputs")]))],
        "RecommendRequest" => vec![("likes", Value::List(vec![name]))],
        "CreateSubscriptionRequest" => vec![("embedding", nested(kind, "embedding")), ("min_score", Value::F32(0.0))],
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
    ];
    // The collection of a backup's metadata is a message.
    let fits = |(field, value): &(&str, Value)| {
        kind.get_field_by_name(field)
            .is_some_and(|own| value.is_valid_for_field(&own))
    };
    let common = common.into_iter().filter(fits);
    common
        .chain(values)
        .for_each(|(field, value)| message.set_field_by_name(field, value));
    message
}

fn nested(kind: &MessageDescriptor, field: &str) -> Value {
    kind.get_field_by_name(field)
        .map_or(Value::Bool(false), |field| valid(&field.kind()))
}

/// A valid value, or entry of a list.
fn valid(kind: &Kind) -> Value {
    match kind {
        Kind::Message(kind) => Value::Message(sample(kind)),
        Kind::String => Value::String("a string of some length".repeat(5)),
        Kind::Uint32 => Value::U32(1),
        other => other.default_value(),
    }
}

/// Values of this type in which one thing is far too large, each with the path from the value to that thing. `within` are
/// the enclosing messages: one that contains itself is not entered again.
fn oversized(field: &FieldDescriptor, within: &[&str]) -> Vec<(String, Value)> {
    let bytes = too_many(field, BYTES, within);
    match field.kind() {
        Kind::String => vec![(String::new(), Value::String("0".repeat(bytes)))],
        Kind::Bytes => vec![(String::new(), Value::Bytes(vec![1; bytes].into()))],
        Kind::Message(kind) if !within.contains(&kind.name()) => {
            let all = oversized_messages(&kind, within).into_iter();
            all.map(|(path, message)| (format!(".{path}"), Value::Message(message)))
                .collect()
        }
        _ => Vec::new(),
    }
}

fn oversized_messages(kind: &MessageDescriptor, within: &[&str]) -> Vec<(String, DynamicMessage)> {
    let within = [within, &[kind.name()]].concat();
    let mut all = Vec::new();
    for field in kind.fields() {
        let values = match field.kind() {
            Kind::Message(entry) if field.is_map() => oversized_maps(
                &entry.map_entry_value_field(),
                too_many(&field, ENTRIES, &within),
                &within,
            ),
            kind if field.is_list() => {
                let entries = oversized(&field, &within).into_iter();
                let entries = entries.map(|(path, entry)| (format!("[0]{path}"), Value::List(vec![entry])));
                entries
                    .chain([(
                        String::new(),
                        Value::List(vec![valid(&kind); too_many(&field, ENTRIES, &within)]),
                    )])
                    .collect()
            }
            _ => oversized(&field, &within),
        };
        for (path, value) in values {
            let mut message = sample(kind);
            // These take the place of the embedding, which no oneof says.
            if let ("CreateSubscriptionRequest", "picture" | "text" | "image_id") | ("Query", "terms") =
                (kind.name(), field.name())
            {
                message.clear_field_by_name("embedding");
            }
            message.set_field(&field, value);
            all.push((format!("{}{path}", field.name()), message));
        }
    }
    all
}

fn oversized_maps(values: &FieldDescriptor, entries: usize, within: &[&str]) -> Vec<(String, Value)> {
    let map = |key: String, value| Value::Map(HashMap::from([(MapKey::String(key), value)]));
    let many = (0..entries).map(|i| (MapKey::String(i.to_string()), valid(&values.kind())));
    let mut all = vec![(String::new(), Value::Map(many.collect()))];
    all.push((
        "[key]".to_owned(),
        map("0".repeat(too_many(values, BYTES, within)), valid(&values.kind())),
    ));
    // The name of the collection's field.
    let entry = |(path, value)| (format!("[\"default\"]{path}"), map("default".into(), value));
    all.extend(oversized(values, within).into_iter().map(entry));
    all
}

/// Sends encoded requests, and decodes answers of this type.
#[derive(Clone)]
struct Dynamic(MessageDescriptor);

impl Codec for Dynamic {
    type Encode = Vec<u8>;
    type Decode = DynamicMessage;
    type Encoder = Raw;
    type Decoder = Self;

    fn encoder(&mut self) -> Raw {
        Raw
    }

    fn decoder(&mut self) -> Self {
        self.clone()
    }
}

impl Decoder for Dynamic {
    type Item = DynamicMessage;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<DynamicMessage>, Status> {
        let bytes = from.copy_to_bytes(from.remaining());
        DynamicMessage::decode(self.0.clone(), bytes)
            .map(Some)
            .map_err(|e| Status::internal(e.to_string()))
    }
}

/// The error of the call, or of an image or query in its answer.
async fn rejection(channel: &Channel, rpc: &MethodDescriptor, request: &DynamicMessage) -> Result<Option<RpcStatus>> {
    let path = format!("/{}/{}", rpc.parent_service().full_name(), rpc.name()).try_into()?;
    let mut client = tonic::client::Grpc::new(channel.clone());
    client.ready().await?;
    Ok(
        match client
            .unary(
                tonic::Request::new(request.encode_to_vec()),
                path,
                Dynamic(rpc.output()),
            )
            .await
        {
            Ok(answer) => error_in(answer.get_ref()),
            Err(status) => Some(RpcStatus::decode(status.details())?),
        },
    )
}

fn error_in(message: &DynamicMessage) -> Option<RpcStatus> {
    if message.descriptor().full_name() == "omma.v1.Status" {
        return message.transcode_to().ok();
    }
    let mut values = message
        .fields()
        .flat_map(|(_, value)| value.as_list().unwrap_or(std::slice::from_ref(value)));
    values.find_map(|value| error_in(value.as_message()?))
}

/// Checks that `path` was refused for its size, and not for something else that is wrong with such a value.
fn check(rejection: Option<RpcStatus>, path: &str) -> Result<()> {
    let rejection = rejection.context("was accepted")?;
    let details = rejection.get_error_details();
    let message = &rejection.message;
    ensure!(
        rejection.code == Code::InvalidArgument as i32,
        "has the code {:?}: {message}",
        Code::from(rejection.code)
    );
    let named = details
        .bad_request()
        .and_then(|bad| bad.field_violations.first())
        .map_or("?", |bad| &bad.field);
    // A filter and the attributes of an image have one limit for all that is in them.
    let names_it = path
        .strip_prefix(named)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']));
    ensure!(
        names_it && message.starts_with(named),
        "is not the field that the error names: {message}"
    );
    let info = details.error_info().context("has no ErrorInfo")?;
    // The limit of an embedding is its collection's dimension.
    let has_limit = info.metadata.contains_key("limit") || info.reason == "INVALID_EMBEDDING";
    ensure!(has_limit, "was refused, but not for its size: {message}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_string_bytes_list_and_map_of_every_request_has_a_bound() -> Result<()> {
    let options = ClusterOptions::single("bounds").coordinator_flags(&["--max-image-bytes", "1048576"]);
    let cluster = Cluster::start(options).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(1)).await?;
    let pool = DescriptorPool::decode(omma_proto::DESCRIPTORS)?;
    let services = pool.services().filter(|service| service.package_name() == "omma.v1");
    let mut tried = 0;
    let mut unbounded = Vec::new();
    for rpc in services.flat_map(|service| service.methods().collect::<Vec<_>>()) {
        for (path, request) in oversized_messages(&rpc.input(), &[]) {
            tried += 1;
            if let Err(problem) = check(rejection(&client.channel(), &rpc, &request).await?, &path) {
                unbounded.push(format!("{}: {path} {problem:.200}", rpc.name()));
            }
        }
    }
    ensure!(
        unbounded.is_empty(),
        "{} of {tried} fields:\n{}",
        unbounded.len(),
        unbounded.join("\n")
    );
    ensure!(tried > 200, "only {tried} fields were found");
    let listed = client
        .collections()
        .list_collections(pb::ListCollectionsRequest::default())
        .await?;
    ensure!(
        listed.get_ref().collections.len() == 1 && client.count(COLLECTION).await? == 0,
        "{listed:?}"
    );
    Ok(())
}

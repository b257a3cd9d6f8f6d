//! The gRPC codec. It decodes like prost, but first rejects public requests with too many fields. That prevents memory
//! amplification: an empty nested message takes two bytes on the wire, but hundreds in memory.

use std::collections::HashMap;
use std::marker::PhantomData;
use std::sync::LazyLock;

use bytes::{Buf, Bytes};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost::{DecodeError, Message, Name};
use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, FileDescriptorSet};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder};
use tonic_prost::ProstEncoder;

/// The maximum number of fields in a request, including nested messages. Among otherwise valid requests, only batch
/// searches with very long filter lists can reach it.
pub const MAX_FIELDS: usize = 1 << 18;

/// The number of bytes that cost about as much to process as one field.
const BYTES_PER_FIELD: usize = 64;
/// A filter expression may refer to parameters as `$name`, and the filter parser copies a parameter's value for each
/// use. This is the parser's limit on the total size of these copies.
const MAX_PARAMETER_COPY_BYTES: usize = 512 << 10;

/// The maximum nesting depth of messages, as in prost's decoder.
const MAX_DEPTH: usize = 100;

/// A codec for RPCs that send `T` and receive `U`.
#[derive(Debug, Clone)]
pub struct CheckedCodec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for CheckedCodec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T, U> Codec for CheckedCodec<T, U>
where
    T: Message + Send + 'static,
    U: Message + Name + Default + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = ProstEncoder<T>;
    type Decoder = CheckedDecoder<U>;

    fn encoder(&mut self) -> ProstEncoder<T> {
        ProstEncoder::default()
    }

    fn decoder(&mut self) -> CheckedDecoder<U> {
        CheckedDecoder(PhantomData)
    }
}

/// A decoder that checks the number of fields in a public request before decoding it.
#[derive(Debug, Clone)]
pub struct CheckedDecoder<U>(PhantomData<U>);

impl<U: Message + Name + Default> Decoder for CheckedDecoder<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        decode(message.copy_to_bytes(message.remaining())).map(Some)
    }
}

/// Decodes a received message. If it is a public request, first checks its number of fields.
///
/// # Errors
/// Fails if the message is not valid protobuf, or has too many fields.
pub fn decode<M: Message + Name + Default>(message: Bytes) -> Result<M, Status> {
    // Only public requests are untrusted. All other messages come from this cluster's own processes.
    if M::PACKAGE == "omma.v1" && M::NAME.ends_with("Request") {
        check(M::NAME, &message)?;
    }
    M::decode(message).map_err(invalid_message)
}

fn invalid_message(error: DecodeError) -> Status {
    Status::internal(error.to_string())
}

/// Counts the fields of an encoded public request of the message type `name`. Counting stops above [`MAX_FIELDS`].
///
/// # Errors
/// Fails if the request is not valid protobuf.
pub fn field_count(name: &str, request: &[u8]) -> Result<usize, DecodeError> {
    Ok(measure(name, request)?.fields)
}

/// Estimates the CPU cost of processing a request: one unit for each field, plus one unit for every 64 bytes. The bytes
/// of image files are not counted, because the coordinator only forwards them.
///
/// # Errors
/// Fails if the request is not valid protobuf.
pub fn processing_cost(name: &str, request: &[u8]) -> Result<usize, DecodeError> {
    let MessageSize { fields, image_bytes } = measure(name, request)?;
    Ok(fields + (request.len() - image_bytes) / BYTES_PER_FIELD)
}

#[derive(Default)]
struct MessageSize {
    fields: usize,
    image_bytes: usize,
}

fn measure(name: &str, request: &[u8]) -> Result<MessageSize, DecodeError> {
    let mut size = MessageSize::default();
    let Some(message) = SCHEMA.index_by_name.get(&format!(".omma.v1.{name}")) else {
        return Ok(size);
    };
    SCHEMA.count(*message, request, MAX_DEPTH, &mut size).map(|()| size)
}

/// Rejects a request of the message type `name` if it has too many fields, or is not valid protobuf.
fn check(name: &str, request: &[u8]) -> Result<(), Status> {
    let fields = field_count(name, request).map_err(invalid_message)?;
    if fields > MAX_FIELDS {
        return Err(Status::resource_exhausted(format!(
            "the message has more than {MAX_FIELDS} fields"
        )));
    }
    Ok(())
}

/// Kinds of fields that cost more or less than their bytes on the wire suggest.
#[derive(Debug, Clone, Copy)]
enum FieldKind {
    /// A message: its index in [`Schema::messages`].
    Message(usize),
    /// Packed integers, which may take a single byte each.
    Varints,
    /// A filter expression, such as `price < 10`. It counts as the estimated number of fields that it has once parsed.
    FilterText,
    /// The bytes of an image file.
    ImageFile,
}

/// The parts of the protobuf descriptors that are needed to count fields without decoding a message.
#[derive(Debug, Default)]
struct Schema {
    /// The index in `messages` for each fully qualified message name.
    index_by_name: HashMap<String, usize>,
    /// For each message, its fields by number.
    messages: Vec<HashMap<u32, FieldKind>>,
}

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let files = FileDescriptorSet::decode(crate::DESCRIPTORS).unwrap_or_default().file;
    let mut descriptors = Vec::new();
    for file in &files {
        collect_messages(&format!(".{}", file.package()), &file.message_type, &mut descriptors);
    }
    let index_by_name: HashMap<String, usize> = descriptors
        .iter()
        .enumerate()
        .map(|(i, (name, _))| (name.clone(), i))
        .collect();

    let field_kinds = |message: &DescriptorProto| {
        let kind = |field: &prost_types::FieldDescriptorProto| match field.r#type() {
            Type::Message => index_by_name.get(field.type_name()).copied().map(FieldKind::Message),
            Type::String if (message.name(), field.name()) == ("Filter", "text") => Some(FieldKind::FilterText),
            Type::Bytes if matches!(field.name(), "content" | "image") => Some(FieldKind::ImageFile),
            Type::String | Type::Bytes | Type::Float | Type::Double | Type::Fixed32 | Type::Fixed64 => None,
            _ => Some(FieldKind::Varints),
        };
        message
            .field
            .iter()
            .filter_map(|field| Some((field.number() as u32, kind(field)?)))
            .collect()
    };
    let messages = descriptors.iter().map(|(_, message)| field_kinds(message)).collect();
    Schema {
        index_by_name,
        messages,
    }
});

fn collect_messages<'a>(
    scope: &str,
    messages: &'a [DescriptorProto],
    descriptors: &mut Vec<(String, &'a DescriptorProto)>,
) {
    for message in messages {
        let name = format!("{scope}.{}", message.name());
        collect_messages(&name, &message.nested_type, descriptors);
        descriptors.push((name, message));
    }
}

impl Schema {
    /// Adds the size of an encoded message to `total`. Stops when there are too many fields.
    fn count(
        &self,
        message_index: usize,
        mut bytes: &[u8],
        remaining_depth: usize,
        total: &mut MessageSize,
    ) -> Result<(), DecodeError> {
        let fields_before = total.fields;
        let message_bytes = bytes.len();
        let mut expression_fields = 0;
        let mut parameter_uses = 1;
        while !bytes.is_empty() && total.fields <= MAX_FIELDS {
            total.fields += 1;
            let (number, wire_type) = decode_key(&mut bytes)?;
            let can_inspect_contents = wire_type == WireType::LengthDelimited && remaining_depth > 0;
            let kind = if can_inspect_contents {
                self.messages[message_index].get(&number)
            } else {
                None
            };
            let Some(kind) = kind else {
                skip_field(wire_type, number, &mut bytes, DecodeContext::default())?;
                continue;
            };
            let length = usize::try_from(decode_varint(&mut bytes)?).unwrap_or(usize::MAX);
            // The message is truncated. The decoder will report that.
            let Some((contents, rest)) = bytes.split_at_checked(length) else {
                return Ok(());
            };
            match kind {
                FieldKind::Message(message_index) => {
                    self.count(*message_index, contents, remaining_depth - 1, total)?
                }
                FieldKind::Varints => total.fields += contents.len(),
                FieldKind::ImageFile => total.image_bytes += contents.len(),
                FieldKind::FilterText => {
                    // Estimate the number of values and conditions by counting the commas, operators, parentheses and
                    // `$` signs. The parser turns each value or condition into about two protobuf fields.
                    let item_count = contents.iter().filter(|byte| b",=<>($".contains(byte)).count();
                    expression_fields += 2 * item_count + contents.len() / BYTES_PER_FIELD;
                    // Do not scan an expression that will be rejected anyway.
                    parameter_uses = if expression_fields > MAX_FIELDS {
                        1
                    } else {
                        max_parameter_uses(contents)
                    };
                }
            }
            bytes = rest;
        }

        // The filter parser copies a parameter for each use. The parameters are fields of the same `Filter` message as
        // the expression. For an upper bound, count that whole message once for each use of its most used parameter.
        let copied_bytes = ((parameter_uses - 1) * message_bytes).min(MAX_PARAMETER_COPY_BYTES);
        let message_fields = total.fields - fields_before;
        total.fields =
            fields_before + message_fields * parameter_uses + expression_fields + copied_bytes / BYTES_PER_FIELD;
        Ok(())
    }
}

/// Returns how often the most frequent `$name` occurs in a filter expression, or 1. Each use copies the value.
fn max_parameter_uses(text: &[u8]) -> usize {
    let mut uses = HashMap::<_, usize>::new();
    for rest in text.split(|byte| *byte == b'$').skip(1) {
        let name = rest.split(|byte| !byte.is_ascii_alphanumeric() && *byte != b'_').next();
        *uses.entry(name).or_default() += 1;
    }
    uses.into_values().max().unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1 as pb;

    #[test]
    fn requests_with_too_many_fields_are_rejected() {
        // Field 2 of each request is a list: of queries, images or IDs. An empty entry is encoded as its key (the field
        // number and wire type 2), followed by a length of 0.
        for (name, number) in [
            ("BatchSearchRequest", 2),
            ("UpsertImagesRequest", 2),
            ("BatchGetImagesRequest", 2),
        ] {
            let request = [number << 3 | 2, 0].repeat(MAX_FIELDS + 1);
            assert_eq!(
                check(name, &request).unwrap_err().code(),
                tonic::Code::ResourceExhausted,
                "{name}"
            );
            check(name, &request[..MAX_FIELDS]).unwrap();
        }
        let image = pb::IngestImagesRequest {
            images: vec![pb::NewImage::default()],
            ..Default::default()
        };
        check("IngestImagesRequest", &image.encode_to_vec()).unwrap();
        // Nested fields count too: put empty attributes (field 4) into the request's image (field 3).
        let attributes = [4 << 3 | 2, 0].repeat(MAX_FIELDS);
        let mut nested = vec![3 << 3 | 2];
        prost::encoding::encode_varint(attributes.len() as u64, &mut nested);
        nested.extend(attributes);
        assert!(check("IngestImagesRequest", &nested).is_err(), "attributes of an image");
    }

    #[test]
    fn image_bytes_do_not_count_but_packed_integers_do() {
        let content = Some(pb::new_image::Data::Content(vec![0x12, 0].repeat(MAX_FIELDS).into()));
        let images = vec![pb::NewImage {
            data: content,
            ..Default::default()
        }];
        check(
            "UpsertImagesRequest",
            &pb::UpsertImagesRequest {
                images,
                ..Default::default()
            }
            .encode_to_vec(),
        )
        .unwrap();
        let groups = pb::BeginBackupRequest {
            group_ids: vec![1; MAX_FIELDS + 1],
            ..Default::default()
        };
        assert!(check("BeginBackupRequest", &groups.encode_to_vec()).is_err());
    }

    #[test]
    fn embeddings_cost_more_than_image_files_of_the_same_size() {
        use pb::new_image::Data;
        let [image, embedding] = [
            Data::Content(vec![1; 32 << 10].into()),
            Data::Embedding(pb::Embedding {
                values: vec![1.0; 8192],
            }),
        ]
        .map(|content| {
            processing_cost(
                "NewImage",
                &pb::NewImage {
                    data: Some(content),
                    ..Default::default()
                }
                .encode_to_vec(),
            )
            .unwrap()
        });
        assert!(image < 4 && embedding > 500, "{image}, {embedding}");
    }

    #[test]
    fn the_text_of_a_filter_counts_like_its_values() {
        let count = |text: &str, other_fields| {
            // Pad the message with copies of an integer field (number 15), which stand in for parameters.
            let mut filter = [15 << 3, 0].repeat(other_fields);
            pb::filter::Condition::Text(text.into()).encode(&mut filter);
            field_count("Filter", &filter).unwrap()
        };
        assert!(count("price < 10", 0) < 10);
        assert!(count(&format!("n in ({}1)", "1,".repeat(999)), 0) > 2000);
        assert!(count("a in $x or b in $y or c in $z", 1000) < 1100);
        assert!(count("a in $x or b in $x or c in $x", 1000) > 3000);
    }

    #[test]
    fn each_copy_of_a_long_parameter_counts_with_its_bytes() {
        let parameters = [("x".to_owned(), crate::attributes::string("x".repeat(6400)))].into();
        let text = pb::filter::Condition::Text(format!("a in ({}$x)", "$x,".repeat(50)));
        assert!(
            field_count(
                "Filter",
                &pb::Filter {
                    parameters,
                    ..text.into()
                }
                .encode_to_vec()
            )
            .unwrap()
                > 5000
        );
    }

    #[test]
    fn malformed_messages_are_rejected() {
        for bytes in [&[0xFF][..], &[0], &[0x12, 0x01, 0xFF]] {
            assert_eq!(
                check("UpsertImagesRequest", bytes).unwrap_err().code(),
                tonic::Code::Internal,
                "{bytes:?}"
            );
        }
    }
}

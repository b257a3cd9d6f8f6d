//! The codec of all calls. It decodes like prost, but first refuses public requests with too many fields: an empty
//! message within another takes two bytes on the wire and hundreds in memory.

use std::collections::HashMap;
use std::marker::PhantomData;
use std::sync::LazyLock;

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost::{DecodeError, Message, Name};
use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, FileDescriptorSet};
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder};
use tonic_prost::{ProstDecoder, ProstEncoder};

/// Most fields of one request, including those of nested messages. Requests within the other limits have fewer, except
/// batches of searches whose filters list very many values.
pub const MAX_FIELDS: usize = 1 << 18;

/// Where bytes count, so many of them count as a field.
const BYTES_PER_FIELD: usize = 64;
/// The parser of filters makes no more copies of parameters than these.
const MAX_COPIED_BYTES: usize = 512 << 10;

/// Deepest nesting of messages, the same as in prost's decoder.
const DEEPEST: usize = 100;

/// A codec for calls that send `T` and receive `U`.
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
        CheckedDecoder(ProstDecoder::default())
    }
}

/// Decodes `U`.
#[derive(Debug, Clone)]
pub struct CheckedDecoder<U>(ProstDecoder<U>);

impl<U: Message + Name + Default> Decoder for CheckedDecoder<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        // Other messages come from this cluster's own processes.
        if U::PACKAGE == "omma.v1" && U::NAME.ends_with("Request") {
            check(U::NAME, bytes::Buf::chunk(message))?;
        }
        self.0.decode(message)
    }

    fn buffer_settings(&self) -> BufferSettings {
        self.0.buffer_settings()
    }
}

/// The fields of an encoded public request whose message has this `name`. The count ends soon above [`MAX_FIELDS`].
///
/// # Errors
/// If it cannot be decoded.
pub fn field_count(name: &str, request: &[u8]) -> Result<usize, DecodeError> {
    Ok(measure(name, request)?.fields)
}

/// The work that a request makes for the async workers, in fields. Its bytes count, too, but for pictures, which they only pass on.
///
/// # Errors
/// As [`field_count`].
pub fn weight(name: &str, request: &[u8]) -> Result<usize, DecodeError> {
    let Size { fields, picture_bytes } = measure(name, request)?;
    Ok(fields + (request.len() - picture_bytes) / BYTES_PER_FIELD)
}

#[derive(Default)]
struct Size {
    fields: usize,
    picture_bytes: usize,
}

fn measure(name: &str, request: &[u8]) -> Result<Size, DecodeError> {
    let mut size = Size::default();
    let Some(message) = SCHEMA.by_name.get(&format!(".omma.v1.{name}")) else {
        return Ok(size);
    };
    SCHEMA.count(*message, request, DEEPEST, &mut size).map(|()| size)
}

/// Refuses a request with too many fields, or one that cannot be decoded. `name` is the name of its message.
fn check(name: &str, request: &[u8]) -> Result<(), Status> {
    let fields = field_count(name, request).map_err(|error| Status::internal(error.to_string()))?;
    match fields > MAX_FIELDS {
        true => Err(Status::resource_exhausted(format!(
            "the message has more than {MAX_FIELDS} fields"
        ))),
        false => Ok(()),
    }
}

/// Kinds of fields that cost more or less than their bytes on the wire suggest.
#[derive(Debug, Clone, Copy)]
enum FieldKind {
    /// A message: its index in [`Schema::messages`].
    Message(usize),
    /// Numbers, which may take a single byte each.
    Varints,
    /// The text of a filter. It counts like the messages that it is parsed into.
    FilterText,
    /// The file of a picture.
    Picture,
}

#[derive(Debug, Default)]
struct Schema {
    by_name: HashMap<String, usize>,
    /// For each message, its fields by number.
    messages: Vec<HashMap<u32, FieldKind>>,
}

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let files = FileDescriptorSet::decode(crate::DESCRIPTORS).unwrap_or_default().file;
    let mut found = Vec::new();
    files
        .iter()
        .for_each(|file| collect(&format!(".{}", file.package()), &file.message_type, &mut found));
    let by_name: HashMap<String, usize> = found
        .iter()
        .enumerate()
        .map(|(i, (name, _))| (name.clone(), i))
        .collect();
    let parts = |message: &DescriptorProto| {
        let part = |field: &prost_types::FieldDescriptorProto| match field.r#type() {
            Type::Message => by_name.get(field.type_name()).copied().map(FieldKind::Message),
            Type::String if (message.name(), field.name()) == ("Filter", "text") => Some(FieldKind::FilterText),
            Type::Bytes if field.name() == "picture" => Some(FieldKind::Picture),
            Type::String | Type::Bytes | Type::Float | Type::Double | Type::Fixed32 | Type::Fixed64 => None,
            _ => Some(FieldKind::Varints),
        };
        message
            .field
            .iter()
            .filter_map(|field| Some((field.number() as u32, part(field)?)))
            .collect()
    };
    let messages = found.iter().map(|(_, message)| parts(message)).collect();
    Schema { by_name, messages }
});

fn collect<'a>(scope: &str, messages: &'a [DescriptorProto], into: &mut Vec<(String, &'a DescriptorProto)>) {
    for message in messages {
        let name = format!("{scope}.{}", message.name());
        collect(&name, &message.nested_type, into);
        into.push((name, message));
    }
}

impl Schema {
    /// Adds the size of an encoded message to `sum`. Stops when there are too many fields.
    fn count(&self, message: usize, mut bytes: &[u8], depth: usize, sum: &mut Size) -> Result<(), DecodeError> {
        let before = sum.fields;
        let size = bytes.len();
        let mut of_texts = 0;
        let mut copies = 1;
        while !bytes.is_empty() && sum.fields <= MAX_FIELDS {
            sum.fields += 1;
            let (number, wire_type) = decode_key(&mut bytes)?;
            let part = self.messages[message]
                .get(&number)
                .filter(|_| wire_type == WireType::LengthDelimited);
            let Some(part) = part.filter(|_| depth > 0) else {
                skip_field(wire_type, number, &mut bytes, DecodeContext::default())?;
                continue;
            };
            let length = usize::try_from(decode_varint(&mut bytes)?).unwrap_or(usize::MAX);
            // Left to the decoder, which reports what is wrong.
            let Some((inner, rest)) = bytes.split_at_checked(length) else {
                return Ok(());
            };
            match part {
                FieldKind::Message(message) => self.count(*message, inner, depth - 1, sum)?,
                FieldKind::Varints => sum.fields += inner.len(),
                FieldKind::Picture => sum.picture_bytes += inner.len(),
                FieldKind::FilterText => {
                    // Each value and each condition has one of these signs, and is about two fields.
                    of_texts += 2 * inner.iter().filter(|byte| b",=<>($".contains(byte)).count()
                        + inner.len() / BYTES_PER_FIELD;
                    copies = if of_texts > MAX_FIELDS {
                        1
                    } else {
                        most_uses_of_a_parameter(inner)
                    };
                }
            }
            bytes = rest;
        }
        let copied_bytes = ((copies - 1) * size).min(MAX_COPIED_BYTES);
        sum.fields = before + (sum.fields - before) * copies + of_texts + copied_bytes / BYTES_PER_FIELD;
        Ok(())
    }
}

/// At least 1. Each use of a `$name` copies its value.
fn most_uses_of_a_parameter(text: &[u8]) -> usize {
    let mut uses = HashMap::<_, usize>::new();
    for rest in text.split(|byte| *byte == b'$').skip(1) {
        *uses
            .entry(rest.split(|byte| !byte.is_ascii_alphanumeric() && *byte != b'_').next())
            .or_default() += 1;
    }
    uses.into_values().max().unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1 as pb;

    #[test]
    fn requests_of_too_many_parts_are_refused() {
        // An empty query, image or id, at different positions of a request.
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
            image: Some(pb::NewImage::default()),
            ..Default::default()
        };
        check("IngestImagesRequest", &image.encode_to_vec()).unwrap();
        let attributes = [0x22, 0].repeat(MAX_FIELDS);
        let mut nested = vec![3 << 3 | 2];
        prost::encoding::encode_varint(attributes.len() as u64, &mut nested);
        nested.extend(attributes);
        assert!(check("IngestImagesRequest", &nested).is_err(), "attributes of an image");
    }

    #[test]
    fn bytes_of_pictures_do_not_count_but_packed_numbers_do() {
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
    fn embeddings_weigh_more_than_pictures_of_their_size() {
        use pb::new_image::Data;
        let [picture, embedding] = [
            Data::Content(vec![1; 32 << 10].into()),
            Data::Embedding(pb::Embedding {
                values: vec![1.0; 8192],
            }),
        ]
        .map(|content| {
            weight(
                "NewImage",
                &pb::NewImage {
                    data: Some(content),
                    ..Default::default()
                }
                .encode_to_vec(),
            )
            .unwrap()
        });
        assert!(picture < 4 && embedding > 500, "{picture}, {embedding}");
    }

    #[test]
    fn the_text_of_a_filter_counts_like_its_values() {
        let count = |text: &str, other_fields| {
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
    fn damaged_messages_are_refused() {
        for bytes in [&[0xFF][..], &[0], &[0x12, 0x01, 0xFF]] {
            assert_eq!(
                check("UpsertImagesRequest", bytes).unwrap_err().code(),
                tonic::Code::Internal,
                "{bytes:?}"
            );
        }
    }
}

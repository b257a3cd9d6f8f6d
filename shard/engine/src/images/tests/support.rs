//! Schemas, commands and queries for tests of the state machine.

use bytes::Bytes;
use omma_cluster::embeddings::Embeddings;
use omma_cluster::plan;
use omma_cluster::schema::built_in::{ATTRIBUTES, LAST_RESERVED_ID};
use omma_cluster::schema::{stored, values};
use omma_common::file_attributes::Attributes;
use omma_common::ids::FieldId;
use omma_common::source;
use omma_common::vector::to_bytes;
use omma_proto::v1::{Field, FieldKind, Filter, VectorSpace};
use omma_proto_internal::v1::image_command::Command;
use omma_proto_internal::v1::{
    DeleteRecords, GroupHit, GroupQuery, GroupRequestHeader, StoredSchema, UpsertMode, UpsertRecord, UpsertRecords,
};

use super::{DIMENSION, UID};
use crate::error::StateError;
use crate::images::ImageState;
use crate::search::{SearchOptions, execute};

/// An embedding field that a model computes. Most tests use only this field.
pub(crate) const FIRST: FieldId = LAST_RESERVED_ID + 1;
/// An embedding field that a second model computes.
pub(crate) const SECOND: FieldId = FIRST + 1;
/// An embedding field whose values the client supplies.
pub(crate) const SUPPLIED: FieldId = FIRST + 2;
/// A multi-vector field with the region embeddings of [`FIRST`].
pub(crate) const PARTS: FieldId = FIRST + 3;
/// A numeric field computed from the image content. Its name in filters is `sharpness`.
pub(crate) const SHARPNESS: FieldId = FIRST + 4;

/// The definition of one of the test fields above.
fn field(id: FieldId, dimension: usize) -> Field {
    let (name, kind, source, input) = match id {
        FIRST => ("first", FieldKind::Vector, source::MODEL, ""),
        SECOND => ("second", FieldKind::Vector, source::MODEL, ""),
        SUPPLIED => ("supplied", FieldKind::Vector, source::CLIENT_SUPPLIED, ""),
        PARTS => ("parts", FieldKind::MultiVector, source::REGIONS, "first"),
        SHARPNESS => ("sharpness", FieldKind::Number, "sharpness", ""),
        _ => panic!("there is no field {id}"),
    };
    let vector_space = (kind != FieldKind::Number).then(|| VectorSpace {
        id: name.into(),
        dimension: dimension as u32,
    });
    let [name, source, input] = [name, source, input].map(str::to_owned);
    Field {
        id,
        name,
        kind: kind.into(),
        source,
        input,
        vector_space,
        ..Field::default()
    }
}

/// A request header for a collection with the built-in fields and `ids`. `last_field_id` is the highest ID ever
/// assigned.
pub(crate) fn header(dimension: usize, last_field_id: FieldId, ids: &[FieldId]) -> GroupRequestHeader {
    let fields = ids.iter().map(|id| field(*id, dimension)).collect();
    GroupRequestHeader {
        collection_uid: UID.0,
        fields,
        last_field_id,
        ..GroupRequestHeader::default()
    }
}

/// The stored schema of a [`header`] with the default test dimension.
pub(crate) fn schema(last_id: FieldId, ids: &[FieldId]) -> Option<StoredSchema> {
    Some(stored::from_header(&header(DIMENSION, last_id, ids)))
}

/// The schema whose only added field is [`FIRST`].
pub(crate) fn one_vector(dimension: usize) -> Option<StoredSchema> {
    Some(stored::from_header(&header(dimension, FIRST, &[FIRST])))
}

/// Encodes an embedding as a field value without rounding it, so that tests can compare scores exactly.
pub(crate) fn embedding_value(embedding: &[f32]) -> Bytes {
    prost::Message::encode_to_vec(&Embeddings::from(embedding.to_vec()).to_message(false)).into()
}

pub(crate) fn attributes_value(attributes: Attributes) -> Bytes {
    values::encode_attributes(attributes, Bytes::new())
}

/// A write of an image without content, with an embedding in [`FIRST`].
pub(crate) fn embedded(id: &str, embedding: &[f32]) -> UpsertRecord {
    UpsertRecord {
        id: id.to_owned(),
        values: [(FIRST, embedding_value(embedding))].into(),
        ..UpsertRecord::default()
    }
}

pub(crate) fn with_value(mut record: UpsertRecord, field: FieldId, value: impl Into<Bytes>) -> UpsertRecord {
    record.values.insert(field, value.into());
    record
}

pub(crate) fn with_attributes(record: UpsertRecord, attributes: Attributes) -> UpsertRecord {
    with_value(record, ATTRIBUTES, attributes_value(attributes))
}

/// A write that changes one value of an existing image.
pub(crate) fn update(id: &str, field: FieldId, value: Bytes) -> UpsertRecord {
    UpsertRecord {
        id: id.to_owned(),
        mode: UpsertMode::Update.into(),
        values: [(field, value)].into(),
        ..Default::default()
    }
}

/// A command that writes `records` with the given schema.
pub(crate) fn upsert_in(schema: Option<StoredSchema>, records: Vec<UpsertRecord>) -> Command {
    Command::Upsert(UpsertRecords {
        schema,
        records,
        ..UpsertRecords::default()
    })
}

pub(crate) fn delete(ids: Vec<String>) -> Command {
    Command::Delete(DeleteRecords {
        ids,
        ..DeleteRecords::default()
    })
}

/// A query for the `k` nearest neighbors in `field`.
pub(crate) fn nearest(field: FieldId, embedding: &[f32], k: usize) -> GroupQuery {
    plan::single_retriever_query(plan::knn_retriever(field, to_bytes(embedding)), k)
}

impl ImageState {
    /// Runs `query`. If `filter` is given, it is parsed and replaces the query's filter.
    pub(crate) fn find(&self, query: GroupQuery, filter: Option<&str>) -> Result<Vec<GroupHit>, StateError> {
        let filter = filter
            .map(|text| omma_common::filter::parse(text).unwrap())
            .or(query.filter);
        Ok(execute(
            self,
            SearchOptions {
                uid: UID,
                ..SearchOptions::default()
            },
            &GroupQuery { filter, ..query },
        )?
        .hits)
    }

    /// The `k` nearest neighbors in [`FIRST`].
    pub(crate) fn search(&self, embedding: &[f32], k: usize) -> Result<Vec<GroupHit>, StateError> {
        self.find(nearest(FIRST, embedding, k), None)
    }

    /// Searches like [`ImageState::search`] among the images that match `filter`. The hits include their attributes.
    pub(crate) fn search_where(&self, embedding: &[f32], k: usize, filter: Option<&Filter>) -> Vec<GroupHit> {
        let query = GroupQuery {
            filter: filter.cloned(),
            ..nearest(FIRST, embedding, k)
        };
        execute(
            self,
            SearchOptions {
                uid: UID,
                fields: &[ATTRIBUTES],
                ..SearchOptions::default()
            },
            &query,
        )
        .unwrap()
        .hits
    }

    /// The embedding of an image in [`FIRST`], or `None` if the image does not exist.
    pub(crate) fn embedding_of(&self, id: &str) -> Option<Vec<f32>> {
        let image = self.get(UID, id, &[FIRST]).unwrap()?;
        Some(values::whole_image_embedding(&image.values, FIRST).unwrap())
    }
}

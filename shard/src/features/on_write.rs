//! Turns the images of a put into records. A picture is decoded once, for all fields.

use bytes::Bytes;
use futures::{Stream, StreamExt};
use omma_common::deadline::Deadline;
use omma_common::embeddings::Embeddings;
use omma_common::error::{ApiError, Reason};
use omma_common::file_attributes;
use omma_common::retry::Backoff;
use omma_common::schema::built_in::{ATTRIBUTES, FILE, THUMBNAIL};
use omma_common::schema::file_value::FileValue;
use omma_common::schema::image::is_carried_over;
use omma_common::schema::values::{self, Values};
use omma_common::schema::{FieldView, Schema};
use omma_common::vector::normalise;
use omma_encoder::{Encoded, Flow, LoadedModel};
use omma_proto::internal::v1::{GroupRequestHeader, Origin, RenameToken, UpsertMode, UpsertRecord};
use omma_proto::v1::new_image::Data;
use omma_proto::v1::{Embedding, NewImage};
use prost::Message;

use super::deriver::{Deriver, Draft, Input};
use super::deriver_of;
use crate::group::state_machine::StateError;
use crate::images::ImageState;
use crate::node::Node;
use crate::node::encode::count_rejection;

/// Most pictures of one request that wait for the encoder at once. The limit leaves room for other requests.
const MAX_CONCURRENT_PICTURES: usize = 32;

/// Prepares the records of one put.
pub(crate) struct RecordBuilder<'a> {
    pub(crate) node: &'a Node,
    pub(crate) state: &'a ImageState,
    pub(crate) header: &'a GroupRequestHeader,
    pub(crate) flow: Flow,
    pub(crate) deadline: Deadline,
}

/// A field that a write computes.
type Task<'a> = (FieldView<'a>, &'static dyn Deriver);

impl<'a> RecordBuilder<'a> {
    /// The record of each image, or why it has none.
    pub(crate) fn records(&self, images: Vec<NewImage>) -> impl Stream<Item = Result<UpsertRecord, ApiError>> {
        let records = images
            .into_iter()
            .enumerate()
            .map(|(position, image)| self.record(position, image));
        futures::stream::iter(records).buffered(MAX_CONCURRENT_PICTURES)
    }

    async fn record(&self, position: usize, mut image: NewImage) -> Result<UpsertRecord, ApiError> {
        let mut draft = Draft::new(self.node, self.flow, self.deadline, self.sent_values(&mut image)?);
        let mut content_digest = Bytes::new();
        let mut tasks = self.tasks(|_, deriver| deriver.input() == Input::Field)?;
        if let Some(Data::Content(picture)) = image.data {
            image.file_attributes.extend(file_attributes::of_boxes(&image.boxes));
            (draft.picture, draft.sent_file_attributes, draft.keep_gps) =
                (picture, image.file_attributes, self.header.keep_gps);
            content_digest = self.recognise(&image.id, image.reencode, &mut draft).await?;
            self.rename_token(&image.rename_token, &content_digest, &mut draft);
            tasks.splice(..0, self.decode(position, &mut draft).await?);
        }
        for (field, deriver) in tasks {
            let has_input = |input: FieldView| draft.values.get(&input.id).is_some_and(|value| !value.is_empty());
            if field.computed_from().is_none_or(has_input) {
                let value = deriver.derive(field, &draft).await?;
                draft.values.insert(field.id, value);
            }
        }
        let mode = match (image.update_mask.is_empty(), image.reencode) {
            (false, _) => UpsertMode::Update,
            (true, true) => UpsertMode::Reencode,
            (true, false) => UpsertMode::Unspecified,
        };
        let expected_etag = (image.if_absent || !image.if_match.is_empty()).then_some(image.if_match);
        Ok(UpsertRecord {
            id: image.id,
            mode: mode.into(),
            values: draft.values,
            keeps_content: content_digest.is_empty() && mode != UpsertMode::Update && !image.drop_content,
            content_digest,
            expected_etag,
            ..Default::default()
        })
    }

    /// The computed fields that are `wanted`, each after its input.
    fn tasks(&self, wanted: impl Fn(FieldView, &dyn Deriver) -> bool) -> Result<Vec<Task<'a>>, ApiError> {
        let mut tasks = Vec::new();
        for field in Schema::from(self.header).all() {
            tasks.extend(
                deriver_of(field)?
                    .filter(|deriver| wanted(field, *deriver))
                    .map(|deriver| (field, deriver)),
            );
        }
        Ok(tasks)
    }

    /// Takes the attributes and embeddings out of an image. What an update removes gets an empty value.
    fn sent_values(&self, image: &mut NewImage) -> Result<Values, ApiError> {
        let invalid = |problem: String| ApiError::bad_field(Reason::InvalidEmbedding, "embedding", problem);
        let schema = Schema::from(self.header);
        let dropped = || invalid("is for a field that was dropped".to_owned());
        let mut values = Values::new();
        for name in &image.update_mask {
            values.insert(schema.named(name).ok_or_else(dropped)?.id, Bytes::new());
        }
        if image.update_mask.is_empty() {
            values.insert(
                ATTRIBUTES,
                values::of_attributes(std::mem::take(&mut image.attributes), Bytes::new()),
            );
        }
        let mut sent = Vec::from_iter(
            std::mem::take(&mut image.embeddings)
                .into_iter()
                .map(|(name, one)| (schema.named(&name), one)),
        );
        if let Some(Data::Embedding(unnamed)) = &mut image.data {
            sent.push((schema.embedding_field(), std::mem::take(unnamed)));
        }
        for (field, Embedding { values: mut numbers }) in sent {
            let field = field.ok_or_else(dropped)?;
            normalise(&mut numbers, field.dimension()).map_err(|problem| invalid(problem.to_string()))?;
            values.insert(field.id, Embeddings::from(numbers).to_value());
        }
        Ok(values)
    }

    /// Returns the digest of the draft's picture. If the image has that already, the draft gets what was computed from it. The
    /// command has these values too, because the image may be gone before it is applied.
    ///
    /// With `reencode`, the draft gets only the file attributes that callers supplied.
    async fn recognise(&self, id: &str, reencode: bool, draft: &mut Draft<'_>) -> Result<Bytes, ApiError> {
        let computed = Schema::from(self.header)
            .all()
            .filter(|field| field.origin() == Origin::Content && (!reencode || field.id == FILE));
        let fields = Vec::from_iter(computed.map(|field| field.id));
        let picture = draft.picture.clone();
        let state = self.state.clone();
        let uid = self.header.collection_uid;
        let id = id.to_owned();
        let work = move || {
            let digest = Bytes::copy_from_slice(blake3::hash(&picture).as_bytes());
            let stored = state
                .snapshot_of(uid)?
                .document(&id, fields)?
                .filter(|stored| stored.record.content_digest == digest);
            Ok::<_, StateError>((digest, stored))
        };
        let (digest, stored) = self.node.compute(self.flow.client, work).await?;

        let stored_values = stored.unwrap_or_default().values;
        if reencode {
            draft.inherited_file_attributes = FileValue::from_values(&stored_values).supplied();
        } else {
            draft.values.extend(stored_values);
        }
        Ok(digest)
    }

    /// Adds what a renamed image passes on, unless the put has a value of its own. The coordinator has checked it.
    fn rename_token(&self, encoded: &[u8], content_digest: &[u8], draft: &mut Draft<'_>) {
        let carried = RenameToken::decode(encoded)
            .ok()
            .filter(|carried| carried.content_digest == content_digest);
        let Some(carried) = carried else { return };

        let file_attributes = values::attributes_value(&carried.values, FILE).attributes;
        draft.inherited_file_attributes.extend(file_attributes);

        for (id, value) in carried.values {
            if Schema::from(self.header).get(id).is_some_and(is_carried_over) {
                draft.values.entry(id).or_insert(value);
            }
        }
    }

    /// Returns the fields that must be computed from the picture, and decodes it if they need that.
    async fn decode(&self, position: usize, draft: &mut Draft<'_>) -> Result<Vec<Task<'a>>, ApiError> {
        let is_stored = |field: FieldView| draft.values.contains_key(&field.id);
        let tasks = self.tasks(|field, deriver| match is_stored(field) {
            _ if deriver.input() == Input::Field => false,
            true => deriver.is_outdated(draft),
            false => !(field.background || (field.id == THUMBNAIL && self.header.without_thumbnails)),
        })?;
        let model = |(field, deriver): &Task| {
            Some((
                field.id,
                self.node
                    .models
                    .for_parts(field.space_id(), deriver.parts()?, &draft.boxes())?,
            ))
        };
        let (embedded, models): (Vec<_>, Vec<_>) = tasks.iter().filter_map(model).unzip();
        let lacks = |input| {
            tasks
                .iter()
                .any(|(field, deriver)| deriver.input() == input && !is_stored(*field))
        };
        let thumbnail =
            (lacks(Input::Thumbnail) || tasks.iter().any(|(field, _)| field.gated)) && draft.thumbnail().is_empty();
        if thumbnail || lacks(Input::Decoded) || !models.is_empty() {
            draft.decoded = self.encode(position, &draft.picture, &models, thumbnail).await?;
            draft.embedded = embedded
                .into_iter()
                .zip(std::mem::take(&mut draft.decoded.embeddings))
                .collect();
        }
        Ok(tasks)
    }

    async fn encode(
        &self,
        position: usize,
        picture: &Bytes,
        models: &[LoadedModel],
        thumbnail: bool,
    ) -> Result<Encoded, ApiError> {
        let mut backoff = Backoff::in_cluster();
        loop {
            let encoded = self
                .node
                .encoder
                .encode(picture.clone(), models, self.flow, self.deadline, thumbnail)
                .await;
            match encoded.inspect_err(count_rejection) {
                // While the encoder is full, only a request's first picture is refused. Later ones wait: otherwise finished
                // work would be lost, and two requests could make each other fail again and again.
                Err(e) if e.reason == Reason::Overloaded && position > 0 && backoff.sleep(self.deadline).await => {}
                encoded => return encoded,
            }
        }
    }
}

//! Converts the images of an upsert into records by computing their field values. Each computed field has a [`Deriver`]
//! that produces its value. An image is decoded only once for all fields.

mod precomputed;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use omma_cluster::embeddings::Embeddings;
use omma_cluster::schema::built_in::{ATTRIBUTES, DUPLICATES, FILE_ATTRIBUTES, THUMBNAIL};
use omma_cluster::schema::file_edits::are_from_different_files;
use omma_cluster::schema::file_value::StoredFileAttributes;
use omma_cluster::schema::image::is_in_rename_token;
use omma_cluster::schema::values::{self, Values};
use omma_cluster::schema::{FieldView, Schema};
use omma_cluster::uid::HasUid;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::file_attributes;
use omma_common::limits::MAX_ID_BYTES;
use omma_common::retry::Backoff;
use omma_common::vector::normalize;
use omma_encoder::{EncodedImage, Flow, LoadedModel};
use omma_engine::StateError;
use omma_engine::images::ImageState;
use omma_proto::v1::new_image::Data;
use omma_proto::v1::{Embedding, NewImage};
use omma_proto_internal::v1::{FormerName, GroupRequestHeader, Origin, RenameToken, UpsertMode, UpsertRecord};
use prost::Message;

use super::deriver::{Deriver, ImageContext, Input};
use super::find_deriver;
use crate::inference::count_rejection;
use crate::node::Node;

/// The maximum number of images that one request has in the encoder's queue. This leaves room for other requests.
const MAX_CONCURRENT_IMAGES: usize = 32;

/// Prepares the records of one upsert.
pub(crate) struct RecordBuilder<'a> {
    pub(crate) node: &'a Node,
    pub(crate) state: &'a ImageState,
    pub(crate) header: &'a GroupRequestHeader,
    /// The tenant and the priority under which the work is scheduled in the encoder's fair queues.
    pub(crate) flow: Flow,
    /// Identifies the client's request or ingest stream, within which precomputed embeddings are sampled.
    pub(crate) load_id: u64,
    pub(crate) deadline: Deadline,
}

/// A field to compute, and its deriver.
type FieldTask<'a> = (FieldView<'a>, &'static dyn Deriver);

impl<'a> RecordBuilder<'a> {
    /// Returns a stream with the record or the error for each image, in order.
    pub(crate) fn records(&self, images: Vec<NewImage>) -> impl Stream<Item = Result<UpsertRecord, ApiError>> {
        let records = images
            .into_iter()
            .enumerate()
            .map(|(index_in_request, image)| self.build_record(index_in_request, image));
        futures::stream::iter(records).buffered(MAX_CONCURRENT_IMAGES)
    }

    async fn build_record(&self, index_in_request: usize, mut image: NewImage) -> Result<UpsertRecord, ApiError> {
        let mut context = ImageContext::new(
            self.node,
            self.flow,
            self.deadline,
            self.take_supplied_values(&mut image)?,
        );
        context.collection_uid = Some(self.header.uid());
        let mut content_digest = Bytes::new();
        let mut replaces_embedding = false;
        let mut former_name = None;
        let is_stale = self.is_stale_file(&image).await?;
        // Fields that are computed from other fields are needed even if the client sent no image file.
        let mut tasks = self.select_tasks(|_, deriver| deriver.input() == Input::Field)?;

        if let Some(Data::Content(content)) = image.data {
            image
                .file_attributes
                .extend(file_attributes::boxes_attribute(&image.boxes));
            context.content = content;
            context.sent_file_attributes = image.file_attributes;
            context.keep_gps = self.header.keep_gps;
            let precomputed = self.take_precomputed(&mut context.values);
            content_digest = self
                .reuse_stored_values(&image.id, image.reencode, &mut context)
                .await?;
            former_name = self.apply_rename_token(&image.id, &image.rename_token, &content_digest, &mut context);
            if is_stale {
                // Nothing is computed, but the record keeps what the client sent, by which a retry is recognized.
                tasks.clear();
            } else {
                replaces_embedding = self
                    .add_precomputed(index_in_request, precomputed, &mut context)
                    .await?;
                // Fields that are computed from the image file come first, because the others depend on them.
                let content_tasks = self.plan_and_decode(index_in_request, &mut context).await?;
                tasks.splice(..0, content_tasks);
            }
        }

        for (field, deriver) in tasks {
            let has_input = |input: FieldView| context.values.get(&input.id).is_some_and(|value| !value.is_empty());
            if field.computed_from().is_none_or(has_input) {
                let value = deriver.derive(field, &context).await?;
                context.values.insert(field.id, value);
            }
        }

        let mode = if !image.update_mask.is_empty() {
            UpsertMode::Update
        } else if image.reencode || replaces_embedding {
            UpsertMode::Reencode
        } else {
            UpsertMode::Unspecified
        };
        // With `if_absent`, the expected etag is the empty string, which requires that the image does not exist.
        let expected_etag = (image.if_absent || !image.if_match.is_empty()).then_some(image.if_match);
        Ok(UpsertRecord {
            id: image.id,
            mode: mode.into(),
            values: context.values,
            // An upsert without an image file may replace an image that was uploaded as a file only if the client has
            // allowed that with `drop_content`.
            reject_if_has_content: content_digest.is_empty() && mode != UpsertMode::Update && !image.drop_content,
            content_digest,
            expected_etag,
            external_version: image.external_version,
            is_stale,
            former_name,
            ..Default::default()
        })
    }

    /// Whether `image` has a file that need not be decoded, because its external version is already outdated.
    async fn is_stale_file(&self, image: &NewImage) -> Result<bool, StateError> {
        let external_version = image.external_version;
        if external_version.is_none() || !matches!(image.data, Some(Data::Content(_))) {
            return Ok(false);
        }

        let state = self.state.clone();
        let uid = self.header.uid();
        let id = image.id.clone();
        let look_up = move || state.collection_snapshot(uid)?.is_stale(&id, external_version);
        self.node.run_blocking_for_client(self.flow.tenant, look_up).await
    }

    /// Returns the computed fields that satisfy `predicate`, in dependency order.
    fn select_tasks(
        &self,
        predicate: impl Fn(FieldView, &dyn Deriver) -> bool,
    ) -> Result<Vec<FieldTask<'a>>, ApiError> {
        let mut tasks = Vec::new();
        for field in Schema::from(self.header).all_fields() {
            if let Some(deriver) = find_deriver(field)?
                && predicate(field, deriver)
            {
                tasks.push((field, deriver));
            }
        }
        Ok(tasks)
    }

    /// Takes the attributes and embeddings that the client supplied out of `image`. A field that the update removes
    /// gets an empty value.
    fn take_supplied_values(&self, image: &mut NewImage) -> Result<Values, ApiError> {
        let invalid_embedding_error =
            |problem: String| ApiError::invalid_field_with_reason(Reason::InvalidEmbedding, "embedding", problem);
        let schema = Schema::from(self.header);
        let field_dropped_error = || invalid_embedding_error("is for a field that was dropped".to_owned());

        let mut values = Values::new();
        // A partial update lists its fields in `update_mask`. Each is removed unless it receives a new value below.
        for name in &image.update_mask {
            values.insert(
                schema.field_by_name(name).ok_or_else(field_dropped_error)?.id,
                Bytes::new(),
            );
        }
        if image.update_mask.is_empty() {
            values.insert(
                ATTRIBUTES,
                values::encode_attributes(std::mem::take(&mut image.attributes), Bytes::new()),
            );
        }

        let mut embeddings: Vec<_> = std::mem::take(&mut image.embeddings)
            .into_iter()
            .map(|(name, embedding)| (schema.field_by_name(&name), embedding))
            .collect();
        if let Some(Data::Embedding(embedding)) = &mut image.data {
            embeddings.push((schema.embedding_field(), std::mem::take(embedding)));
        }
        for (field, Embedding { values: mut vector }) in embeddings {
            let field = field.ok_or_else(field_dropped_error)?;
            normalize(&mut vector, field.dimension())
                .map_err(|problem| invalid_embedding_error(problem.to_string()))?;
            values.insert(field.id, Embeddings::from(vector).to_value());
        }
        Ok(values)
    }

    /// Returns the digest of the image file. If the stored image has the same digest, copies its derived values into
    /// `context`, so that they are not recomputed. The Raft command must carry the values instead of referring to
    /// them, because the stored image may be deleted before the command is applied.
    ///
    /// With `reencode`, all values are recomputed. Only the file attributes that clients supplied earlier are copied.
    async fn reuse_stored_values(
        &self,
        id: &str,
        reencode: bool,
        context: &mut ImageContext<'_>,
    ) -> Result<Bytes, ApiError> {
        let derived_fields = Schema::from(self.header)
            .all_fields()
            .filter(|field| field.origin() == Origin::Content && (!reencode || field.id == FILE_ATTRIBUTES));
        let fields: Vec<_> = derived_fields.map(|field| field.id).collect();
        let content = context.content.clone();
        let state = self.state.clone();
        let uid = self.header.uid();
        let id = id.to_owned();
        let hash_and_look_up = move || {
            let digest = Bytes::copy_from_slice(blake3::hash(&content).as_bytes());
            let stored_image = state
                .collection_snapshot(uid)?
                .find_document(&id, fields)?
                .filter(|stored_image| stored_image.record.content_digest == digest);
            Ok::<_, StateError>((digest, stored_image))
        };
        let (digest, stored_image) = self
            .node
            .run_blocking_for_client(self.flow.tenant, hash_and_look_up)
            .await?;

        let stored_values = stored_image.unwrap_or_default().values;
        if reencode {
            context.inherited_file_attributes = StoredFileAttributes::from_values(&stored_values).client_supplied();
        } else {
            context.values.extend(stored_values);
        }
        Ok(digest)
    }

    /// Adds the values from a rename token, unless the upsert overrides them. A client that renames an image passes
    /// this token to carry over the values of the old ID. The coordinator has validated the token. Returns the old name.
    fn apply_rename_token(
        &self,
        new_id: &str,
        encoded_token: &[u8],
        content_digest: &[u8],
        context: &mut ImageContext<'_>,
    ) -> Option<FormerName> {
        let mut token = RenameToken::decode(encoded_token)
            .ok()
            .filter(|token| token.content_digest == content_digest)?;
        if self.header.namespaced {
            super::duplicates::changes::drop_foreign_state(new_id, &mut token.values);
        }

        let mut file_attributes = values::decode_attributes(&token.values, FILE_ATTRIBUTES).attributes;
        // A frame or page can be unchanged in a file that was both renamed and edited.
        if are_from_different_files(&file_attributes, &context.sent_file_attributes) {
            token.values.remove(&DUPLICATES);
        }
        file_attributes.remove(file_attributes::FILE_DIGEST);
        context.inherited_file_attributes.extend(file_attributes);

        for (id, value) in token.values {
            if Schema::from(self.header).get(id).is_some_and(is_in_rename_token) {
                context.values.entry(id).or_insert(value);
            }
        }
        // A longer name is not from a token that Omma has issued.
        token.former_name.filter(|name| name.encoded_len() <= 4 * MAX_ID_BYTES)
    }

    /// Returns the fields that must be computed from the image file. Decodes and embeds the file if any of them
    /// requires it.
    async fn plan_and_decode(
        &self,
        index_in_request: usize,
        context: &mut ImageContext<'_>,
    ) -> Result<Vec<FieldTask<'a>>, ApiError> {
        let is_stored = |field: FieldView| context.values.contains_key(&field.id);
        let tasks = self.select_tasks(|field, deriver| {
            if deriver.input() == Input::Field {
                false
            } else if is_stored(field) {
                deriver.is_outdated(context)
            } else {
                // Background fields are left to a job, which computes them after the write.
                let is_disabled_thumbnail = field.id == THUMBNAIL && self.header.without_thumbnails;
                !field.background && !is_disabled_thumbnail
            }
        })?;

        // Collect the embedding models that this node has loaded, so that they can all share one decoded image.
        // `deriver.parts()` says which crops of the image the model embeds. It is `None` if they are not known yet.
        let find_local_model = |(field, deriver): &FieldTask| {
            let model =
                self.node
                    .models
                    .get_for_image_parts(field.space_id(), deriver.parts(*field)?, &context.boxes())?;
            Some((field.id, model))
        };
        let (field_ids, models): (Vec<_>, Vec<_>) = tasks.iter().filter_map(find_local_model).unzip();

        let needs_input = |input| {
            tasks
                .iter()
                .any(|(field, deriver)| deriver.input() == input && !is_stored(*field))
        };
        // An OCR field with a prefilter also needs the thumbnail: it skips OCR if the thumbnail shows no text.
        let needs_thumbnail = (needs_input(Input::Thumbnail)
            || tasks.iter().any(|(field, _)| field.has_ocr_prefilter()))
            && context.thumbnail().is_empty();
        if needs_thumbnail || needs_input(Input::Decoded) || !models.is_empty() {
            context.decoded = self
                .decode_and_embed(index_in_request, &context.content, &models, needs_thumbnail)
                .await?;
            context.embeddings = field_ids
                .into_iter()
                .zip(std::mem::take(&mut context.decoded.embeddings))
                .collect();
        }
        Ok(tasks)
    }

    async fn decode_and_embed(
        &self,
        index_in_request: usize,
        content: &Bytes,
        models: &[LoadedModel],
        needs_thumbnail: bool,
    ) -> Result<EncodedImage, ApiError> {
        let mut backoff = Backoff::for_internal_rpcs();
        loop {
            let result = self
                .node
                .inference
                .encoder
                .encode(content.clone(), models, self.flow, self.deadline, needs_thumbnail)
                .await;
            match result.inspect_err(count_rejection) {
                // If the encoder is overloaded, fail only the first image of a request, and retry later images after a
                // backoff. Failing midway would waste the work on earlier images, and two concurrent requests could
                // repeatedly cause each other to fail.
                Err(error)
                    if error.reason == Reason::Overloaded
                        && index_in_request > 0
                        && backoff.sleep(self.deadline).await => {}
                result => return result,
            }
        }
    }
}

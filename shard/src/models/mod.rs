//! The cluster's models on this node.
//!
//! A node loads every model that is *registered* in the metadata. It also loads *prepared* models, which a client is
//! about to register, to check that they work and to find their *vector space*: the identity of a model's weights
//! and preprocessing. The *default model* is the one that the node was started with (`--model`).
//!
//! - `files` stores model files by digest.
//! - `loader` downloads missing files from other nodes, and loads a model if enough memory is free.
//! - `entry` holds the result for one model, and retries failures.
//! - `weights` caches the matrices with which some fields project embeddings. They are stored like model files.

mod default_files;
mod entry;
mod files;
mod loader;
mod weights;

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use entry::ModelEntry;
pub(crate) use files::ModelFiles;
pub(crate) use loader::Loader;
use loader::{OcrEngine, RunnableModel};
use omma_cluster::model_files::{self, Digest};
use omma_common::error::{ApiError, Reason};
use omma_common::ids::check_collection_name;
use omma_common::models::strip_uncropped_suffix;
use omma_encoder::{Calibration, LoadedModel, ScoreScale};
use omma_media::prepare::CropMode;
use omma_metadata::fields;
use omma_proto::v1::{BoundingBox, Model, ModelFile, ModelStatus, VectorSpace};
use omma_proto_internal::v1::{self as internal, ImageParts, Metadata, ModelTraits};
use omma_server::metrics::Scrape;
use omma_server::threads::blocking;
use parking_lot::RwLock;
use tokio::sync::watch;
use weights::WeightsCache;

/// How often failed loads and unused files are checked.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(500);
/// A prepared model that is not registered is unloaded this long after the last call to [`Models::prepare`].
const PREPARED_TTL: Duration = Duration::from_secs(120);
/// Maximum number of prepared models.
const MAX_PREPARED_MODELS: usize = 4;
/// The longest time for which loading models can delay the readiness of a starting node.
const MAX_STARTUP_TIME: Duration = Duration::from_secs(120);

/// The models of this node.
pub(crate) struct Models {
    loader: Arc<Loader>,
    pub(crate) weights: WeightsCache,
    /// One entry for each model except the default model.
    entries: RwLock<Vec<ModelEntry>>,
    /// Whether the node has tried to load all models that were registered when it started.
    is_startup_complete: AtomicBool,
    /// The cached result of [`Models::default_files`].
    default_files: Arc<tokio::sync::Mutex<Option<Vec<ModelFile>>>>,
}

impl Models {
    pub(crate) fn new(loader: Loader) -> Self {
        let loader = Arc::new(loader);
        Self {
            weights: WeightsCache::new(loader.clone()),
            loader,
            entries: RwLock::default(),
            is_startup_complete: AtomicBool::new(false),
            default_files: Arc::default(),
        }
    }

    /// Returns this node's copy of the cluster metadata.
    pub(crate) fn metadata(&self) -> Arc<Metadata> {
        self.loader.current_metadata()
    }

    pub(crate) fn watch_metadata(&self) -> watch::Receiver<Arc<Metadata>> {
        self.loader.metadata.clone()
    }

    pub(crate) fn files(&self) -> Arc<ModelFiles> {
        self.loader.files.clone()
    }

    /// Returns the loaded model for a vector space, with the crop mode that applies to query images.
    pub(crate) fn get(&self, space_id: &str) -> Option<LoadedModel> {
        self.get_for_image_parts(space_id, ImageParts::Unspecified, &[])
    }

    /// Returns the loaded model for a vector space, set up to embed the given `parts` of an image: its regions, its
    /// *views* (crops along a very wide or tall image), or only the whole image. `boxes` are the regions that the
    /// client has specified.
    pub(crate) fn get_for_image_parts(
        &self,
        space_id: &str,
        parts: ImageParts,
        boxes: &[BoundingBox],
    ) -> Option<LoadedModel> {
        let model_space_id = strip_uncropped_suffix(space_id);
        let crop_mode = match parts {
            ImageParts::Regions => CropMode::Regions(boxes.iter().copied().map(omma_common::boxes::to_array).collect()),
            // Each model has two vector spaces. Its base space (`model_space_id`) uses the model's own preprocessing,
            // which may crop the image. The other space embeds uncropped images, and is handled by the last two arms.
            _ if model_space_id == space_id => CropMode::ModelDefault,
            ImageParts::Views => CropMode::WholeImageAndTiles,
            ImageParts::Unspecified => CropMode::WholeImage,
        };

        let has_space = |model: &LoadedModel| model.info().space_id == model_space_id;
        let default_model = self.loader.encoder.default_model();
        if has_space(default_model) {
            return Some(default_model.with_crop_mode(crop_mode));
        }
        self.embedding_models()
            .into_iter()
            .find(has_space)
            .map(|model| model.with_crop_mode(crop_mode))
    }

    /// Returns the ID of the vector space of the registered model with this name.
    ///
    /// # Errors
    /// `MODEL_NOT_READY` if this node's copy of the metadata lacks the model.
    pub(crate) fn registered_space_id(&self, name: &str) -> Result<String, ApiError> {
        let metadata = self.metadata();
        let model = metadata.models.iter().find(|model| model.name == name);
        let Some(space) = model.and_then(|model| model.vector_space.as_ref()) else {
            let message = format!("the node {} does not know the model {name} yet", self.loader.address);
            return Err(ApiError::new(Reason::ModelNotReady, message));
        };
        Ok(space.id.clone())
    }

    /// Returns the registered OCR model with this name, if it is loaded.
    pub(crate) fn ocr_engine(&self, name: &str) -> Option<Arc<OcrEngine>> {
        let metadata = self.metadata();
        let model = metadata.models.iter().find(|model| model.name == name)?;
        match self.load_result(model)? {
            Ok(RunnableModel::Ocr(engine)) => Some(engine),
            _ => None,
        }
    }

    /// Returns the loaded embedding models in order of precedence: the default model, registered models, prepared
    /// models.
    ///
    /// The order matters if a client tries to register the same weights twice. The second model is rejected, but stays
    /// loaded for a while. It has the same vector space, but may have a different score calibration or text encoder, so
    /// it must not shadow the registered model.
    fn embedding_models(&self) -> Vec<LoadedModel> {
        let entries = self.entries.read();
        let metadata = self.metadata();
        let (registered, prepared): (Vec<&ModelEntry>, Vec<&ModelEntry>) =
            entries.iter().partition(|entry| is_registered(entry, &metadata));

        let mut models = vec![self.loader.encoder.default_model().clone()];
        for entry in registered.into_iter().chain(prepared) {
            if let Some(Ok(RunnableModel::Embedding(model))) = entry.load_result() {
                models.push(model);
            }
        }
        models
    }

    /// Returns the registered embedding models that are loaded.
    pub(crate) fn registered_embedding_models(&self) -> impl Iterator<Item = LoadedModel> + use<> {
        let metadata = self.metadata();
        let loaded: Vec<LoadedModel> = metadata
            .models
            .iter()
            .filter_map(|model| self.get(&model.vector_space.as_ref()?.id))
            .collect();
        loaded.into_iter()
    }

    /// Writes the throughput and the device of each loaded model.
    pub(crate) fn scrape(&self, out: &mut Scrape) {
        let metadata = self.metadata();
        for model in &metadata.models {
            let status = self.model_status(model, &metadata);
            if !status.loaded {
                continue;
            }

            let name = ("model", &*model.name);
            let help = "The highest rate that a model has kept up.";
            out.gauge("omma_model_images_per_second", help, &[name], status.images_per_second);
            let help = "Always 1; the label has the device that a model currently runs on.";
            out.gauge("omma_model_device_info", help, &[name, ("device", &status.device)], 1.0);

            let loaded = model.vector_space.as_ref().and_then(|space| self.get(&space.id));
            let has_fallen_back = loaded.as_ref().is_some_and(LoadedModel::has_fallen_back);
            let help = "1 if a model runs on the CPU because its GPU has failed.";
            out.gauge(
                "omma_model_cpu_fallback",
                help,
                &[name],
                f64::from(u8::from(has_fallen_back)),
            );
        }
    }

    /// Returns the score calibration and text support of each loaded embedding model, by the ID of its vector space.
    pub(crate) fn traits_by_vector_space(&self) -> BTreeMap<String, ModelTraits> {
        let mut traits = BTreeMap::new();
        for model in self.embedding_models() {
            // If several models have the same vector space, the first one takes precedence.
            traits
                .entry(model.info().space_id.clone())
                .or_insert_with(|| model_traits(&model));
        }
        traits
    }

    /// Returns the status of each registered model on this node.
    pub(crate) fn status(&self, metadata: &Metadata) -> Vec<ModelStatus> {
        metadata
            .models
            .iter()
            .map(|model| self.model_status(model, metadata))
            .collect()
    }

    fn model_status(&self, model: &Model, metadata: &Metadata) -> ModelStatus {
        let mut status = ModelStatus {
            name: model.name.clone(),
            ..ModelStatus::default()
        };
        let embedding_model = model.vector_space.as_ref().and_then(|space| self.get(&space.id));

        match (self.load_result(model), embedding_model) {
            (Some(Ok(RunnableModel::Ocr(_))), _) => {
                status.loaded = true;
                status.device = "cpu".to_owned();
            }
            (_, Some(loaded)) => {
                status.loaded = true;
                status.device = loaded.device().to_string();
                status.images_per_second = loaded.images_per_second();
                status.images_encoded = loaded.counters().images;
            }
            // `encoder_space` identifies the cluster's default model, which a node only loads through `--model`.
            _ if model.vector_space == metadata.encoder_space => {
                status.error = "the node was started with another --model".to_owned();
            }
            (Some(Err(error)), None) => status.error = error.message,
            _ => status.error = "the node is getting its files and loading it".to_owned(),
        }
        status
    }

    /// Returns the result of the latest attempt to load `model`, or `None` if no attempt has finished.
    fn load_result(&self, model: &Model) -> Option<Result<RunnableModel, ApiError>> {
        self.entries
            .read()
            .iter()
            .find(|entry| entry.matches(model))?
            .load_result()
    }

    /// Describes the model that a starting node is still waiting for, if any. The node does not wait for a model that
    /// has failed to load or is registered after startup, because other nodes can run that model meanwhile.
    pub(crate) fn startup_step(&self, metadata: &Metadata) -> Option<String> {
        let is_pending =
            |model: &&Model| !self.is_startup_complete.load(Ordering::Relaxed) && self.load_result(model).is_none();
        non_default_models(metadata)
            .find(is_pending)
            .map(|model| format!("loading the model {}", model.name))
    }

    /// Starts to download and load a model that is about to be registered. The caller polls this method, which returns
    /// the model's vector space once it is loaded.
    ///
    /// # Errors
    /// Fails if the model is invalid, if no node has one of its files, or if too many models are being prepared. Also
    /// fails if loading has failed, in which case the next call starts a new attempt.
    pub(crate) async fn prepare(&self, model: &Model) -> Result<Option<VectorSpace>, ApiError> {
        check_collection_name(&model.name).map_err(|problem| ApiError::invalid_field("name", problem))?;
        model_files::check_files(&model.files)?;

        let prepared_until = Some(Instant::now() + PREPARED_TTL);
        {
            let mut entries = self.entries.write();
            if let Some(position) = entries.iter().position(|entry| entry.matches(model)) {
                entries[position].prepared_until = prepared_until;
                match entries[position].load_result() {
                    None => return Ok(None),
                    Some(Ok(loaded)) => return Ok(Some(loaded.space())),
                    Some(Err(error)) => {
                        entries.remove(position);
                        // `ModelNotReady` means that a download has failed. Retry it below: another peer may have the
                        // file, or the file may have been uploaded again.
                        if error.reason != Reason::ModelNotReady {
                            return Err(error);
                        }
                    }
                }
            }
        }

        self.loader.check_available(model).await?;

        let mut entries = self.entries.write();
        if !entries.iter().any(|entry| entry.matches(model)) {
            evict_prepared(&mut entries, model, &self.metadata())?;
            entries.push(ModelEntry::start(&self.loader, model, prepared_until));
        }
        Ok(None)
    }

    /// Runs forever, and keeps this node in sync with the metadata: loads missing models, unloads removed ones, and
    /// deletes unused files.
    pub(crate) async fn run_reconciler(&self) {
        let mut changes = self.watch_metadata();
        let startup_deadline = Instant::now() + MAX_STARTUP_TIME;
        loop {
            let metadata = changes.borrow_and_update().clone();
            let now = Instant::now();
            let entry_files = self.reconcile(&metadata, now);
            if self.startup_step(&metadata).is_none() || now > startup_deadline {
                self.is_startup_complete.store(true, Ordering::Relaxed);
            }

            let mut registered_files = digests(metadata.models.iter());
            registered_files.extend(
                fields::all_weights(&metadata).filter_map(|weights| Digest::try_from(&weights.digest[..]).ok()),
            );
            let registered_files = files::RegisteredFiles {
                metadata_version: metadata.version,
                digests: registered_files,
            };
            let files = self.files();
            blocking(move || files.sweep(registered_files, &entry_files, now)).await;

            let _ = tokio::time::timeout(RECONCILE_INTERVAL, changes.changed()).await;
        }
    }

    /// Adds, retries and removes entries to match the metadata. Returns the digests of the files that the entries need.
    fn reconcile(&self, metadata: &Metadata, now: Instant) -> HashSet<Digest> {
        let mut entries = self.entries.write();
        let is_wanted = |entry: &ModelEntry| non_default_models(metadata).any(|model| entry.matches(model));
        entries.retain(|entry| is_wanted(entry) || entry.prepared_until.is_some_and(|until| now < until));

        for model in non_default_models(metadata) {
            match entries.iter_mut().find(|entry| entry.matches(model)) {
                Some(entry) => entry.reconcile(&self.loader, &model.vector_space.clone().unwrap_or_default(), now),
                None => entries.push(ModelEntry::start(&self.loader, model, None)),
            }
        }
        digests(entries.iter().map(ModelEntry::model))
    }
}

/// Makes room for preparing `model`, by removing unregistered models that have finished loading. Fails if
/// [`MAX_PREPARED_MODELS`] models remain.
fn evict_prepared(entries: &mut Vec<ModelEntry>, model: &Model, metadata: &Metadata) -> Result<(), ApiError> {
    // If a model has finished loading but is not registered, its registration was rejected or its client has gone away.
    let is_evictable = |entry: &ModelEntry| !is_registered(entry, metadata) && entry.load_result().is_some();

    // An entry with the same name or the same files is a rejected earlier attempt to register `model`. Unload it,
    // because the new attempt needs its memory.
    let is_superseded = |entry: &ModelEntry| entry.model().name == model.name || entry.model().files == model.files;
    entries.retain(|entry| !(is_superseded(entry) && is_evictable(entry)));

    let is_prepared = |entry: &ModelEntry| entry.prepared_until.is_some();
    if entries.iter().filter(|entry| is_prepared(entry)).count() >= MAX_PREPARED_MODELS {
        let position = entries
            .iter()
            .position(|entry| is_prepared(entry) && is_evictable(entry))
            .ok_or_else(|| ApiError::new(Reason::Overloaded, "too many models are being loaded: try again later"))?;
        entries.remove(position);
    }
    Ok(())
}

fn is_registered(entry: &ModelEntry, metadata: &Metadata) -> bool {
    metadata.models.iter().any(|model| entry.matches(model))
}

fn model_traits(model: &LoadedModel) -> ModelTraits {
    let to_proto = |scale: ScoreScale| internal::ScoreScale {
        unrelated_score: scale.unrelated,
        match_threshold: scale.match_threshold,
    };
    let info = model.info();
    let Calibration { images, texts } = info.calibration;
    ModelTraits {
        calibration: Some(internal::Calibration {
            image_queries: images.map(to_proto),
            text_queries: texts.map(to_proto),
        }),
        supports_text: info.supports_text,
    }
}

/// Returns the registered models except the default model, which a node only gets through `--model`.
fn non_default_models(metadata: &Metadata) -> impl Iterator<Item = &Model> {
    metadata
        .models
        .iter()
        .filter(|model| model.vector_space != metadata.encoder_space)
}

fn digests<'a>(models: impl Iterator<Item = &'a Model>) -> HashSet<Digest> {
    models
        .flat_map(|model| &model.files)
        .filter_map(|file| file.digest[..].try_into().ok())
        .collect()
}

//! The cluster's models on this node. It loads those that the metadata list, and those that are about to be listed.
//!
//! `files` keeps their files by digest, `loader` gets missing ones from other nodes and loads a model if the free memory allows
//! it, and an `entry` holds the result. `projections` keeps the weights of learned fields among the same files.

mod default_files;
mod entry;
mod files;
mod loader;
mod projections;

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use entry::Entry;
pub(crate) use files::ModelFiles;
pub(crate) use loader::Loader;
use loader::{Loaded, OcrEngine};
use omma_common::error::{ApiError, Reason};
use omma_common::ids::check_collection_name;
use omma_common::metrics::Scrape;
use omma_common::model_files::{self, Digest};
use omma_common::models::own_space_id;
use omma_encoder::{Calibration, Framing, LoadedModel, ScoreScale};
use omma_proto::internal::v1::{self as internal, Metadata, ModelTraits, PictureParts};
use omma_proto::v1::{BoundingBox, Model, ModelFile, ModelStatus, VectorSpace};
use parking_lot::RwLock;
use projections::Projections;
use tokio::sync::watch;

use crate::metadata::fields;
use crate::runtime::blocking;

/// How often failed attempts and unused files are looked at.
const TICK: Duration = Duration::from_millis(500);
/// A model that the metadata do not list is forgotten after this time without a call that prepares it.
const KEEP_PREPARED: Duration = Duration::from_secs(120);
/// Most such models.
const MAX_PREPARED: usize = 4;
/// Longest time for which its models keep a starting node from being ready.
const MAX_STARTUP_TIME: Duration = Duration::from_secs(120);

/// The models of this node.
pub(crate) struct Models {
    loader: Arc<Loader>,
    pub(crate) projections: Projections,
    /// All but the default model.
    entries: RwLock<Vec<Entry>>,
    /// The node has tried to load the models that were listed at its start.
    has_started: AtomicBool,
    default_files: Arc<tokio::sync::Mutex<Option<Vec<ModelFile>>>>,
}

impl Models {
    pub(crate) fn new(loader: Loader) -> Self {
        let loader = Arc::new(loader);
        Self {
            projections: Projections::new(loader.clone()),
            loader,
            entries: RwLock::default(),
            has_started: AtomicBool::new(false),
            default_files: Arc::default(),
        }
    }

    /// What this node knows of its cluster.
    pub(crate) fn metadata(&self) -> Arc<Metadata> {
        self.loader.current()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Arc<Metadata>> {
        self.loader.metadata.clone()
    }

    pub(crate) fn files(&self) -> Arc<ModelFiles> {
        self.loader.files.clone()
    }

    /// The loaded model of this vector space, as it sees the picture of a query.
    pub(crate) fn get(&self, space_id: &str) -> Option<LoadedModel> {
        self.for_parts(space_id, PictureParts::Unspecified, &[])
    }

    /// The same, as it embeds these `parts` of a picture. `boxes` are those that its sender has named.
    pub(crate) fn for_parts(&self, space_id: &str, parts: PictureParts, boxes: &[BoundingBox]) -> Option<LoadedModel> {
        let own_id = own_space_id(space_id);
        let framing = match parts {
            PictureParts::Regions => Framing::regions(boxes),
            _ if own_id == space_id => Framing::Published,
            PictureParts::Views => Framing::Views,
            PictureParts::Unspecified => Framing::Whole,
        };
        let (default, fits) = (self.loader.encoder.default_model(), |model: &LoadedModel| {
            model.info().space_id == own_id
        });
        if fits(default) {
            return Some(default.framed(framing));
        }
        self.loaded().into_iter().find(fits).map(|model| model.framed(framing))
    }

    /// The cluster's model of this name, if it is loaded and reads text.
    pub(crate) fn reader(&self, name: &str) -> Option<Arc<OcrEngine>> {
        match self.outcome(self.metadata().models.iter().find(|model| model.name == name)?)? {
            Ok(Loaded::Reads(reader)) => Some(reader),
            _ => None,
        }
    }

    /// The default model, the listed ones, and then those that are only prepared: a refused copy of a model has its vector
    /// space, but may have another calibration or text tower.
    fn loaded(&self) -> Vec<LoadedModel> {
        let (entries, metadata) = (self.entries.read(), self.loader.current());
        let (listed, prepared): (Vec<_>, Vec<_>) = entries
            .iter()
            .partition(|entry| metadata.models.iter().any(|model| entry.is(model)));
        let added = listed
            .into_iter()
            .chain(prepared)
            .filter_map(|entry| match entry.outcome()? {
                Ok(Loaded::Embeds(model)) => Some(model),
                _ => None,
            });
        [self.loader.encoder.default_model().clone()]
            .into_iter()
            .chain(added)
            .collect()
    }

    /// Those of the cluster's models that are loaded.
    pub(crate) fn listed(&self) -> impl Iterator<Item = LoadedModel> + use<> {
        let loaded = |model: &Model| self.get(&model.vector_space.as_ref()?.id);
        Vec::from_iter(self.metadata().models.iter().filter_map(loaded)).into_iter()
    }

    pub(crate) fn scrape(&self, out: &mut Scrape) {
        for model in self.status(&self.metadata()).iter().filter(|model| model.loaded) {
            let (help, labels) = ("The highest rate that a model has kept up.", [("model", &*model.name)]);
            out.gauge(
                "omma_model_pictures_per_second",
                help,
                &labels,
                model.pictures_per_second,
            );
        }
    }

    /// The traits of the loaded models, by the ids of their vector spaces.
    pub(crate) fn traits(&self) -> BTreeMap<String, ModelTraits> {
        let of = |model: LoadedModel| {
            let (info, message) = (model.info(), |ScoreScale { unrelated, alike }| internal::ScoreScale {
                unrelated,
                alike,
            });
            let Calibration { pictures, texts } = info.calibration;
            let calibration = Some(internal::Calibration {
                pictures: pictures.map(message),
                texts: texts.map(message),
            });
            (
                info.space_id.clone(),
                ModelTraits {
                    calibration,
                    takes_words: info.takes_words,
                },
            )
        };
        self.loaded().into_iter().rev().map(of).collect()
    }

    /// The state of each model of the cluster.
    pub(crate) fn status(&self, metadata: &Metadata) -> Vec<ModelStatus> {
        let of = |model: &Model| {
            let loaded = model.vector_space.as_ref().and_then(|space| self.get(&space.id));
            let problem = match self.outcome(model) {
                Some(Ok(Loaded::Reads(_))) => {
                    return ModelStatus {
                        name: model.name.clone(),
                        loaded: true,
                        device: "cpu".to_owned(),
                        ..ModelStatus::default()
                    };
                }
                _ if loaded.is_some() => String::new(),
                _ if model.vector_space == metadata.encoder_space => {
                    "the node was started with another --model".to_owned()
                }
                Some(Err(error)) => error.message,
                _ => "the node is getting its files and loading it".to_owned(),
            };
            let status = ModelStatus {
                name: model.name.clone(),
                problem,
                ..ModelStatus::default()
            };
            let Some(loaded) = loaded else { return status };
            let (device, pictures_per_second) = (loaded.device().to_string(), loaded.pictures_per_second());
            ModelStatus {
                loaded: true,
                images_encoded: loaded.counters().images,
                device,
                pictures_per_second,
                ..status
            }
        };
        metadata.models.iter().map(of).collect()
    }

    fn outcome(&self, model: &Model) -> Option<Result<Loaded, ApiError>> {
        self.entries.read().iter().find(|entry| entry.is(model))?.outcome()
    }

    /// What a starting node still waits for. A model that fails to load, or is added later, does not count: other nodes
    /// encode for it meanwhile.
    pub(crate) fn startup_step(&self, metadata: &Metadata) -> Option<String> {
        let is_pending = |model: &&Model| !self.has_started.load(Ordering::Relaxed) && self.outcome(model).is_none();
        added(metadata)
            .find(is_pending)
            .map(|model| format!("loading the model {}", model.name))
    }

    /// Begins to get and load a model that the cluster is about to add. Returns its vector space once it is loaded.
    ///
    /// # Errors
    /// If the model is invalid, a file is nowhere, or the attempt has failed. The next call then begins another one.
    pub(crate) async fn prepare(&self, model: &Model) -> Result<Option<VectorSpace>, ApiError> {
        check_collection_name(&model.name).map_err(|problem| ApiError::field("name", problem))?;
        model_files::check_files(&model.files)?;
        let until = Some(Instant::now() + KEEP_PREPARED);
        {
            let mut entries = self.entries.write();
            if let Some(at) = entries.iter().position(|entry| entry.is(model)) {
                entries[at].prepared_until = until;
                let Some(outcome) = entries[at].outcome() else {
                    return Ok(None);
                };
                match outcome.inspect_err(|_| drop(entries.remove(at))) {
                    Ok(loaded) => return Ok(Some(loaded.space())),
                    // A peer has failed. Another one may have the file, or it may have been uploaded again.
                    Err(error) if error.reason == Reason::ModelNotReady => {}
                    Err(error) => return Err(error),
                }
            }
        }
        self.loader.check_available(model).await?;
        let mut entries = self.entries.write();
        if entries.iter().any(|entry| entry.is(model)) {
            return Ok(None);
        }
        let is_prepared = |entry: &Entry| entry.prepared_until.is_some();
        // A client that was refused tries another name or other files, and needs the memory of its first attempt.
        let is_replaced = |entry: &Entry| entry.wanted().name == model.name || entry.wanted().files == model.files;
        let listed = self.loader.current();
        let is_listed = |entry: &Entry| listed.models.iter().any(|model| entry.is(model));
        entries.retain(|entry| is_listed(entry) || !is_replaced(entry) || entry.outcome().is_none());
        if entries.iter().filter(|entry| is_prepared(entry)).count() >= MAX_PREPARED {
            // One whose attempt has ended was refused, or its client has gone.
            let ended = entries
                .iter()
                .position(|entry| is_prepared(entry) && !is_listed(entry) && entry.outcome().is_some());
            let busy = || ApiError::new(Reason::Overloaded, "too many models are being loaded: try again later");
            entries.remove(ended.ok_or_else(busy)?);
        }
        entries.push(Entry::start(&self.loader, model, until));
        Ok(None)
    }

    /// Follows the metadata as long as the node runs: loads what is missing, and unloads and deletes what is gone.
    pub(crate) async fn follow(&self) {
        let (mut changes, begun) = (self.watch(), Instant::now());
        loop {
            let (metadata, now) = (changes.borrow_and_update().clone(), Instant::now());
            let prepared = self.reconcile(&metadata, now);
            if self.startup_step(&metadata).is_none() || now > begun + MAX_STARTUP_TIME {
                self.has_started.store(true, Ordering::Relaxed);
            }
            let (files, mut listed) = (self.files(), digests(metadata.models.iter()));
            listed.extend(fields::projections(&metadata).filter_map(|one| Digest::try_from(&one.digest[..]).ok()));
            blocking(move || files.sweep(&listed, &prepared, now)).await;
            let _ = tokio::time::timeout(TICK, changes.changed()).await;
        }
    }

    /// Returns the files of the entries that are left.
    fn reconcile(&self, metadata: &Metadata, now: Instant) -> HashSet<Digest> {
        let mut entries = self.entries.write();
        let is_listed = |entry: &Entry| added(metadata).any(|model| entry.is(model));
        entries.retain(|entry| is_listed(entry) || entry.prepared_until.is_some_and(|until| now < until));
        for model in added(metadata) {
            match entries.iter_mut().find(|entry| entry.is(model)) {
                Some(entry) => entry.keep_loaded(&self.loader, &model.vector_space.clone().unwrap_or_default(), now),
                None => entries.push(Entry::start(&self.loader, model, None)),
            }
        }
        digests(entries.iter().map(Entry::wanted))
    }
}

/// The cluster's models without the default one, which a node only gets by `--model`.
fn added(metadata: &Metadata) -> impl Iterator<Item = &Model> {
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

//! Loads the query samples that this node's vector indexes request.
//!
//! A *query sample* holds the embeddings of typical queries, for which a large index is clustered and calibrated.
//!
//! - `source` decides where the sample of a field comes from.
//! - `prompts` embeds the built-in prompts, which are the default sample, and stores the result.

mod prompts;
mod source;

use std::collections::{HashMap, HashSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use omma_cluster::uid::CollectionUid;
use omma_common::ids::FieldId;
use omma_common::retry::Backoff;
use omma_engine::images::QuerySamples;
use omma_index::QuerySample;
use omma_proto_internal::v1::Metadata;
use omma_server::threads::blocking;

use self::prompts::PromptEmbeddings;
use self::source::SampleSource;
use crate::config::ShardConfig;
use crate::models::Models;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const MIN_RETRY_DELAY: Duration = Duration::from_secs(2);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(600);

type LoadError = Box<dyn std::error::Error + Send + Sync>;

/// Loads the requested samples, and frees those of dropped fields. Embeds the prompts for one model at a time. Never
/// returns, and can be canceled at any time.
pub(crate) async fn run(config: &ShardConfig, models: &Models) {
    let prompt_embeddings = PromptEmbeddings {
        directory: config.flags.data_dir.join("query-samples"),
        disk_space: config.disk_space.clone(),
    };
    let provider = NodeProvider {
        models,
        prompt_embeddings: &prompt_embeddings,
    };
    let mut loader = Loader {
        samples: &config.images.query_samples,
        provider: &provider,
        entries: HashMap::new(),
    };
    let mut metadata = models.metadata();

    loop {
        let previous_metadata = std::mem::replace(&mut metadata, models.metadata());
        for space_id in dropped_model_spaces(&previous_metadata, &metadata) {
            prompt_embeddings.delete(&space_id).await;
        }
        loader.load_next().await;
    }
}

/// Finds and reads the query samples of fields.
trait SampleProvider: Sync {
    fn find_source(&self, collection_uid: CollectionUid, field: FieldId) -> Option<SampleSource>;

    fn load<'a>(&'a self, source: &'a SampleSource) -> BoxFuture<'a, Result<QuerySample, LoadError>>;
}

/// Provides samples from this node's metadata and models.
struct NodeProvider<'a> {
    models: &'a Models,
    prompt_embeddings: &'a PromptEmbeddings,
}

impl SampleProvider for NodeProvider<'_> {
    fn find_source(&self, collection_uid: CollectionUid, field: FieldId) -> Option<SampleSource> {
        let text_encoder_id = |space_id: &str| {
            let model = self.models.get(space_id)?;
            let info = model.info();
            info.supports_text.then(|| info.text_encoder_id.clone())
        };
        let metadata = self.models.metadata();
        SampleSource::for_field(source::find_field(&metadata, collection_uid, field)?, text_encoder_id)
    }

    fn load<'a>(&'a self, source: &'a SampleSource) -> BoxFuture<'a, Result<QuerySample, LoadError>> {
        Box::pin(load(source, self.models, self.prompt_embeddings))
    }
}

struct Loader<'a> {
    samples: &'a QuerySamples,
    provider: &'a dyn SampleProvider,
    entries: HashMap<SampleSource, Entry>,
}

impl Loader<'_> {
    /// Loads a sample that is due, or waits briefly if there is none.
    async fn load_next(&mut self) {
        self.reconcile();
        match self.find_due_source(|_| true) {
            Some(source @ SampleSource::Supplied { .. }) => self.load_supplied(&source).await,
            Some(source @ SampleSource::Prompts { .. }) => self.load_prompts(&source).await,
            None => tokio::time::sleep(CHECK_INTERVAL).await,
        }
    }

    fn reconcile(&mut self) {
        reconcile(&mut self.entries, self.samples, |uid, field| {
            self.provider.find_source(uid, field)
        });
    }

    fn find_due_source(&self, is_eligible: fn(&SampleSource) -> bool) -> Option<SampleSource> {
        let now = Instant::now();
        self.entries
            .iter()
            .find(|(source, entry)| is_eligible(source) && entry.is_due(now))
            .map(|(source, _)| source.clone())
    }

    async fn load_supplied(&mut self, source: &SampleSource) {
        let result = self.provider.load(source).await;
        self.record_result(source, result);
    }

    /// Embedding the prompts can take minutes on a busy node, so supplied samples continue to load meanwhile.
    async fn load_prompts(&mut self, source: &SampleSource) {
        let loading = self.provider.load(source);
        let result = tokio::select! {
            result = loading => result,
            never = self.keep_loading_supplied() => match never {},
        };
        self.record_result(source, result);
    }

    async fn keep_loading_supplied(&mut self) -> Infallible {
        loop {
            self.reconcile();
            let due_source = self.find_due_source(|source| matches!(source, SampleSource::Supplied { .. }));
            match due_source {
                Some(source) => self.load_supplied(&source).await,
                None => tokio::time::sleep(CHECK_INTERVAL).await,
            }
        }
    }

    fn record_result(&mut self, source: &SampleSource, result: Result<QuerySample, LoadError>) {
        // The field may have been dropped during the load.
        let Some(entry) = self.entries.get_mut(source) else {
            return;
        };
        match result {
            Ok(sample) => entry.sample = Some(Arc::new(sample)),
            Err(error) => {
                if entry.retry_at.is_none() {
                    tracing::warn!(%source, %error, "cannot load a query sample; retrying in the background");
                }
                entry.schedule_retry(Instant::now());
            }
        }
    }
}

/// The state of one sample. Fields with the same source share an entry.
struct Entry {
    sample: Option<Arc<QuerySample>>,
    /// The earliest time of the next attempt. `None` until an attempt has failed.
    retry_at: Option<Instant>,
    backoff: Backoff,
}

impl Entry {
    fn new() -> Self {
        Self {
            sample: None,
            retry_at: None,
            backoff: Backoff::new(MIN_RETRY_DELAY, MAX_RETRY_DELAY),
        }
    }

    /// Whether the sample should be loaded now.
    fn is_due(&self, now: Instant) -> bool {
        self.sample.is_none() && self.retry_at.is_none_or(|retry_at| now >= retry_at)
    }

    fn schedule_retry(&mut self, now: Instant) {
        self.retry_at = Some(now + self.backoff.next_delay());
    }
}

/// Adds and removes `entries` to match the requests in `samples`, and publishes the samples that are loaded.
///
/// A request without a source is discarded. If its field still exists, index maintenance repeats the request, so the
/// field gets its sample once this node has caught up with the metadata and loaded the model.
fn reconcile(
    entries: &mut HashMap<SampleSource, Entry>,
    samples: &QuerySamples,
    find_source: impl Fn(CollectionUid, FieldId) -> Option<SampleSource>,
) {
    let mut used_sources = HashSet::new();
    for (uid, field) in samples.requested_fields() {
        let Some(source) = find_source(uid, field) else {
            samples.remove(uid, field);
            continue;
        };
        let entry = entries.entry(source.clone()).or_insert_with(Entry::new);
        samples.set(uid, field, entry.sample.clone());
        used_sources.insert(source);
    }
    entries.retain(|source, _| used_sources.contains(source));
}

/// Returns the vector space IDs of the models that are in `previous`, but not in `current`.
///
/// That a model is missing from `current` does not prove that it was dropped, because the metadata of a restarted node
/// can be older than its files.
fn dropped_model_spaces(previous: &Metadata, current: &Metadata) -> Vec<String> {
    previous
        .models
        .iter()
        .filter(|model| {
            current
                .models
                .iter()
                .all(|other| other.vector_space != model.vector_space)
        })
        .filter_map(|model| Some(model.vector_space.as_ref()?.id.clone()))
        .collect()
}

async fn load(
    source: &SampleSource,
    models: &Models,
    prompt_embeddings: &PromptEmbeddings,
) -> Result<QuerySample, LoadError> {
    let (dimension, values): (usize, Arc<[f32]>) = match source {
        SampleSource::Supplied { weights, dimension } => (*dimension, models.weights.get(weights).await?),
        SampleSource::Prompts { space_id, .. } => {
            let model = models.get(space_id).ok_or("the model is not loaded")?;
            let values = prompt_embeddings.read_or_compute(&model).await?;
            (model.info().dimension as usize, values.into())
        }
    };

    let value_count = values.len();
    let mut sample = blocking(move || QuerySample::new(dimension, &values)).await?;
    if let SampleSource::Prompts {
        space_id,
        text_encoder_id,
    } = source
    {
        sample = sample.with_origin(prompts::origin(space_id, text_encoder_id).as_bytes());
    }
    tracing::info!(%source, queries = value_count / dimension, "loaded a query sample");
    Ok(sample)
}

#[cfg(test)]
mod tests {
    use omma_proto::v1::{Model, VectorSpace, Weights};
    use tokio::time::timeout;

    use super::*;

    const FIRST: CollectionUid = CollectionUid(1);
    const SECOND: CollectionUid = CollectionUid(2);

    fn prompts_source(text_encoder_id: &str) -> SampleSource {
        SampleSource::Prompts {
            space_id: "space".into(),
            text_encoder_id: text_encoder_id.into(),
        }
    }

    #[test]
    fn a_sample_is_loaded_on_demand_shared_and_freed() {
        let samples = QuerySamples::default();
        let mut entries = HashMap::new();
        reconcile(&mut entries, &samples, |_, _| Some(prompts_source("old")));
        assert!(entries.is_empty());

        assert!(samples.get(FIRST, 7).is_none() && samples.get(SECOND, 7).is_none());
        reconcile(&mut entries, &samples, |_, _| Some(prompts_source("old")));
        let sample = Arc::new(QuerySample::new(2, &[1.0, 0.0, 0.0, 1.0]).unwrap());
        entries.get_mut(&prompts_source("old")).unwrap().sample = Some(sample.clone());
        reconcile(&mut entries, &samples, |_, _| Some(prompts_source("old")));
        assert!(Arc::ptr_eq(
            &samples.get(FIRST, 7).unwrap(),
            &samples.get(SECOND, 7).unwrap()
        ));
        assert!(!entries[&prompts_source("old")].is_due(Instant::now()));

        // The source of the first field changes, and the second field is dropped.
        reconcile(&mut entries, &samples, |uid, _| {
            (uid == FIRST).then(|| prompts_source("new"))
        });
        assert_eq!(samples.requested_fields(), [(FIRST, 7)]);
        assert_eq!(Arc::strong_count(&sample), 1);
        assert!(entries[&prompts_source("new")].is_due(Instant::now()));
    }

    #[test]
    fn a_failed_load_is_retried_after_a_delay() {
        let now = Instant::now();
        let mut entry = Entry::new();
        entry.schedule_retry(now);
        assert!(!entry.is_due(now));
        assert!(entry.is_due(now + MIN_RETRY_DELAY));
    }

    #[test]
    fn only_a_model_that_has_left_the_metadata_counts_as_dropped() {
        let model = |id: &str| Model {
            vector_space: Some(VectorSpace {
                id: id.into(),
                dimension: 2,
            }),
            ..Model::default()
        };
        let metadata = |models| Metadata {
            models,
            ..Metadata::default()
        };
        let previous = metadata(vec![model("kept"), model("dropped")]);
        let current = metadata(vec![model("kept"), model("added")]);
        assert_eq!(dropped_model_spaces(&previous, &current), ["dropped"]);
    }

    const PROMPTS_FIELD: FieldId = 7;
    const SUPPLIED_FIELD: FieldId = 8;

    /// A provider that never finishes embedding the prompts.
    struct BlockedPrompts;

    impl SampleProvider for BlockedPrompts {
        fn find_source(&self, _: CollectionUid, field: FieldId) -> Option<SampleSource> {
            if field == PROMPTS_FIELD {
                return Some(prompts_source("encoder"));
            }
            Some(SampleSource::Supplied {
                weights: Weights::default(),
                dimension: 2,
            })
        }

        fn load<'a>(&'a self, source: &'a SampleSource) -> BoxFuture<'a, Result<QuerySample, LoadError>> {
            if matches!(source, SampleSource::Prompts { .. }) {
                return Box::pin(std::future::pending());
            }
            let sample = QuerySample::new(2, &[1.0, 0.0, 0.0, 1.0]).unwrap();
            Box::pin(std::future::ready(Ok(sample)))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_supplied_sample_loads_while_the_prompts_are_embedded() {
        let samples = QuerySamples::default();
        let mut loader = Loader {
            samples: &samples,
            provider: &BlockedPrompts,
            entries: HashMap::new(),
        };

        // Looking up a sample requests it.
        assert!(samples.get(FIRST, PROMPTS_FIELD).is_none());
        let mut loading_prompts = Box::pin(loader.load_next());
        assert!(timeout(4 * CHECK_INTERVAL, &mut loading_prompts).await.is_err());

        assert!(samples.get(FIRST, SUPPLIED_FIELD).is_none());
        assert!(timeout(4 * CHECK_INTERVAL, &mut loading_prompts).await.is_err());
        assert!(samples.get(FIRST, SUPPLIED_FIELD).is_some());
    }
}

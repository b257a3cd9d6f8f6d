//! Compares the responses to reads with the model.

use std::collections::BTreeMap;
use std::fmt::Debug;

use anyhow::{Context, Result, ensure};
use omma_client::attributes::integer;
use omma_client::{ListOptions, filter, query};
use omma_proto::v1::{DetectedObject, Filter, Hit, Image, Query};

use super::api::{ALL_HITS, Api, COLLECTION, LABEL, SUPPLIED_FIELD, embedding, query_sample};
use super::model::Collection;
use super::step::{FRAMES, KEYWORD, Operation, Step, User};
use crate::interactions::search;

const TOLERANCE: f32 = 1e-4;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Check {
    Images,
    HiddenCopies,
    Bm25,
    Moments,
    Detections,
    Tombstones,
    QuerySample,
}

impl Check {
    /// Returns every check with each user who may run it.
    pub(super) fn all() -> Vec<(Self, User)> {
        let mut checks = vec![(Self::QuerySample, User::Operator), (Self::Tombstones, User::Operator)];
        for check in [
            Self::Images,
            Self::HiddenCopies,
            Self::Bm25,
            Self::Moments,
            Self::Detections,
        ] {
            checks.extend([(check, User::Operator), (check, User::Seller)]);
        }
        checks
    }

    /// Returns the checks to run after a step. Reads take most of a run's time, so most checks take turns after the
    /// steps that only change one image.
    pub(super) fn select(step: Step, step_number: usize) -> Vec<(Self, User)> {
        const TURNS: usize = 5;
        let changes_one_image = matches!(step.operation, Operation::Write(_) | Operation::Rename { .. });
        if !changes_one_image || step.kill.is_some() {
            return Self::all();
        }

        let mut checks = vec![(Self::Images, User::Operator), (Self::HiddenCopies, User::Operator)];
        let mut others = Self::all();
        others.retain(|check| !checks.contains(check));
        checks.extend(others.into_iter().skip(step_number % TURNS).step_by(TURNS));
        checks
    }
}

pub(super) fn compare<A: Debug + PartialEq<E>, E: Debug>(subject: &str, actual: A, expected: E) -> Result<()> {
    ensure!(actual == expected, "{subject}: got {actual:?}, expected {expected:?}");
    Ok(())
}

/// Runs checks with the credentials of one user.
pub(super) struct Checker<'a> {
    pub(super) api: &'a Api,
    pub(super) expected: &'a Collection,
    pub(super) user: User,
}

impl Checker<'_> {
    /// Fails on a mismatch. Otherwise, returns whether the data has exercised the feature. For example, the check of
    /// moments proves nothing unless some frames must be merged.
    pub(super) async fn run(self, check: Check) -> Result<bool> {
        let is_exercised = match check {
            Check::Images => self.check_images().await?,
            Check::HiddenCopies => self.check_hidden_copies().await?,
            Check::Bm25 => self.check_bm25().await?,
            Check::Moments => self.check_moments().await?,
            Check::Detections => self.check_detections().await?,
            Check::Tombstones => self.check_tombstones().await?,
            Check::QuerySample => self.check_query_sample().await?,
        };
        let has_foreign_images = self.expected.images.keys().any(|id| !User::Seller.can_access(id));
        Ok(is_exercised && has_foreign_images)
    }

    async fn list(&self, filter: Option<Filter>) -> Result<Vec<Image>> {
        let options = ListOptions {
            filter,
            include_embeddings: true,
            ..ListOptions::default()
        };
        Ok(self
            .api
            .client(self.user)
            .list_images(COLLECTION, &options, "")
            .await?
            .images)
    }

    /// Returns the hits of a query in the order of their IDs.
    async fn search(&self, query: Query) -> Result<Vec<Hit>> {
        let mut hits = search(self.api.client(self.user), COLLECTION, query).await?.hits;
        ensure!(
            hits.is_sorted_by(|a, b| a.score >= b.score),
            "not ranked by score: {hits:?}"
        );
        hits.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(hits)
    }

    async fn check_images(&self) -> Result<bool> {
        let expected = self.expected.list(self.user);
        let images = self.list(None).await?;
        compare_ids("images", images.iter().map(|image| &image.id), &expected)?;

        for (image, (id, values)) in images.iter().zip(expected) {
            let supplied = image
                .embeddings
                .get(SUPPLIED_FIELD)
                .map(|supplied| supplied.values.clone());
            compare("embedding", supplied, values.is_near.map(embedding)).context(id)?;
            compare(
                "attributes",
                &image.attributes,
                &self.api.new_image(id, values).attributes,
            )
            .context(id)?;
            compare(
                "version",
                image.external_version.as_ref(),
                self.expected.versions.get(id),
            )
            .context(id)?;
            compare_objects(&image.objects, &self.api.files[values.file].objects).context(id)?;
        }
        Ok(images.iter().any(|image| image.external_version.is_some()))
    }

    async fn check_hidden_copies(&self) -> Result<bool> {
        let shown = self.expected.search(self.user, |_| true);
        compare_ids("hits", self.api.search_by_image(self.user).await?.iter(), &shown)?;

        let mut hidden = self.expected.list(self.user);
        hidden.retain(|id, _| !shown.contains_key(id));
        let listed = self.list(Some(filter::exists("omma.duplicates.hidden"))).await?;
        compare_ids("hidden images", listed.iter().map(|image| &image.id), &hidden)?;

        let shown_to_operator = self.expected.search(User::Operator, |_| true);
        Ok(self
            .expected
            .list(self.user)
            .keys()
            .any(|id| !shown_to_operator.contains_key(id)))
    }

    async fn check_bm25(&self) -> Result<bool> {
        let expected = self.expected.search(self.user, |values| values.title.contains(KEYWORD));
        let hits = self
            .search(Query {
                explain: true,
                ..query::keywords(KEYWORD, ALL_HITS)
            })
            .await?;
        compare_ids("hits", hits.iter().map(|hit| &hit.id), &expected)?;

        for (hit, values) in hits.iter().zip(expected.values()) {
            let explanation = hit.explanation.as_ref().context("no explanation")?;
            let term = explanation.terms.first().context("no term")?;
            let score = self.expected.bm25(self.user, values.title);
            ensure!(
                (term.score - score).abs() < TOLERANCE,
                "{}: got {term:?}, expected {score}",
                hit.id
            );
        }
        Ok(hits.iter().any(|hit| hit.score != hits[0].score))
    }

    async fn check_moments(&self) -> Result<bool> {
        let query = query::with_fields(query::embedding(embedding(true), ALL_HITS), [(SUPPLIED_FIELD, 1.0)]);
        let hits = self.search(Query { moments: true, ..query }).await?;
        let (frames, photos): (Vec<Hit>, Vec<Hit>) = hits.into_iter().partition(|hit| hit.moment.is_some());

        let mut expected_photos = self.expected.search(self.user, |values| values.is_near.is_some());
        expected_photos.retain(|id, _| !FRAMES.contains(id));
        compare_ids("photos", photos.iter().map(|hit| &hit.id), &expected_photos)?;

        let expected_moments = self.expected.moments(self.user);
        ensure!(
            frames.len() == expected_moments.len(),
            "got {frames:?}, expected {expected_moments:?}"
        );
        for (hit, expected) in frames.iter().zip(&expected_moments) {
            let moment = hit.moment.as_ref().context("no moment")?;
            let is_equal = moment.video == expected.video
                && moment.start_second == expected.start_second
                && moment.end_second == expected.end_second
                && moment.frame_count == expected.frame_count
                && (hit.score - f32::from(expected.is_near)).abs() < TOLERANCE;
            ensure!(is_equal, "got {hit:?}, expected {expected:?}");
        }
        Ok(expected_moments.iter().any(|moment| moment.frame_count > 1))
    }

    /// Filters for the images that have the most objects.
    async fn check_detections(&self) -> Result<bool> {
        let object_count = |file: usize| self.api.files[file].objects.len() as i64;
        let mut expected = self.expected.list(self.user);
        let image_count = expected.len();
        let max_count = expected
            .values()
            .map(|values| object_count(values.file))
            .fold(1, i64::max);
        expected.retain(|_, values| object_count(values.file) == max_count);

        let filter = filter::at_least(format!("objects.{LABEL}"), integer(max_count));
        let images = self.list(Some(filter)).await?;
        compare_ids("matches", images.iter().map(|image| &image.id), &expected)?;
        Ok((1..image_count).contains(&images.len()))
    }

    /// No read returns tombstones, so this check sends deletes that must be stale.
    async fn check_tombstones(&self) -> Result<bool> {
        let Collection { versions, images, .. } = self.expected;
        let tombstones: BTreeMap<String, u64> = versions
            .iter()
            .filter(|(id, _)| !images.contains_key(**id))
            .map(|(id, version)| ((*id).to_owned(), *version))
            .collect();
        if tombstones.is_empty() {
            return Ok(false);
        }

        let outcome = self
            .api
            .operator
            .delete_versioned(COLLECTION, tombstones.clone())
            .await?;
        compare(
            &format!("stale deletes of {tombstones:?}"),
            outcome.stale_count as usize,
            tombstones.len(),
        )?;
        Ok(true)
    }

    async fn check_query_sample(&self) -> Result<bool> {
        let weights = self.api.operator.get_field_weights(COLLECTION, SUPPLIED_FIELD).await?;
        compare("query sample", weights.data, query_sample())?;
        Ok(true)
    }
}

fn compare_ids<'a, T>(
    subject: &str,
    actual: impl Iterator<Item = &'a String>,
    expected: &BTreeMap<&str, T>,
) -> Result<()> {
    let actual: Vec<&str> = actual.map(String::as_str).collect();
    let expected: Vec<&str> = expected.keys().copied().collect();
    compare(subject, actual, expected)
}

fn compare_objects(actual: &[DetectedObject], expected: &[DetectedObject]) -> Result<()> {
    let score_and_box = |object: &DetectedObject| {
        let bounds = object.r#box.unwrap_or_default();
        [object.score, bounds.left, bounds.top, bounds.width, bounds.height]
    };
    compare("number of objects", actual.len(), expected.len())?;
    for (actual, expected) in actual.iter().zip(expected) {
        let mut pairs = score_and_box(actual).into_iter().zip(score_and_box(expected));
        let is_equal = actual.label == expected.label && pairs.all(|(a, b)| (a - b).abs() < TOLERANCE);
        ensure!(is_equal, "got {actual:?}, expected {expected:?}");
    }
    Ok(())
}

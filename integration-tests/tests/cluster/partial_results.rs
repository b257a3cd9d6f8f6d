//! No silent partial results: if any internal request of a read fails, the response is complete or says that it is not.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_client::{Omma, attributes, filter, image_from_content, query};
use omma_cluster::duplicates::state::HIDDEN_ATTRIBUTE;
use omma_integration_tests::client::Client;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::images::{png, scene};
use omma_integration_tests::rpc_faults::{FaultExtent, RpcFaults};
use omma_proto::v1::query::Target;
use omma_proto::v1::{
    BatchSearchRequest, CountImagesRequest, DecideDuplicatesRequest, Filter, Hit, JobState, ListImagesRequest, Query,
    RecommendRequest, SearchRequest, SearchResponse,
};
use tonic::Status;

const COLLECTION: &str = "photos";
const ORIGINAL_COUNT: u64 = 9;
const COPIES_PER_ORIGINAL: u64 = 2;
const TIMEOUT: Duration = Duration::from_secs(120);

/// A read whose internal requests are failed in turn.
#[derive(Debug)]
enum Read {
    Search { query: Box<Query>, allow_partial: bool },
    BatchSearch(Vec<Query>),
    Recommend,
    List(Option<Filter>),
    Count(Option<Filter>),
}

/// What a client learns from a read.
#[derive(Debug, PartialEq)]
enum Outcome {
    /// The response claims to be complete. The strings describe its content.
    Complete(Vec<String>),
    /// The response's coverage names a failed group.
    Partial,
    /// The response is an error.
    Failed,
}

impl Read {
    async fn send(&self, client: &Client) -> Outcome {
        let content = match self {
            Self::Search { query, allow_partial } => search(client, query, *allow_partial).await,
            Self::BatchSearch(queries) => batch_search(client, queries).await,
            Self::Recommend => recommend(client).await.map(Some),
            Self::List(filter) => list(client, filter).await.map(Some),
            Self::Count(filter) => count(client, filter).await.map(Some),
        };
        match content {
            Ok(content) => content.map_or(Outcome::Partial, Outcome::Complete),
            Err(_) => Outcome::Failed,
        }
    }

    /// Whether the read accepts partial results, and needs no particular image. No single node can then make it fail.
    fn must_succeed(&self) -> bool {
        let needs_no_image = |query: &Query| !matches!(query.target, Some(Target::ImageId(_)));
        match self {
            Self::Search { query, allow_partial } => *allow_partial && needs_no_image(query),
            Self::BatchSearch(queries) => queries.iter().all(needs_no_image),
            _ => false,
        }
    }
}

fn describe_hits(hits: &[Hit]) -> Vec<String> {
    let describe = |hit: &Hit| format!("{} with a thumbnail of {} bytes", hit.id, hit.thumbnail.len());
    hits.iter().map(describe).collect()
}

/// Returns `None` if the coverage says that the response is partial.
fn describe_search(response: &SearchResponse) -> Option<Vec<String>> {
    let coverage = response.coverage.as_ref()?;
    let is_complete = coverage.successful_groups == coverage.total_groups;
    assert_eq!(is_complete, coverage.failures.is_empty(), "{coverage:?}");
    is_complete.then(|| describe_hits(&response.hits))
}

async fn search(client: &Client, query: &Query, allow_partial: bool) -> Result<Option<Vec<String>>, Status> {
    let request = SearchRequest {
        collection: COLLECTION.into(),
        query: Some(query.clone()),
        allow_partial,
        include_thumbnail: true,
        ..Default::default()
    };

    let response = client.searches().search(request).await?.into_inner();

    let description = describe_search(&response);
    assert!(
        allow_partial || description.is_some(),
        "a partial response was not allowed"
    );
    Ok(description)
}

async fn batch_search(client: &Client, queries: &[Query]) -> Result<Option<Vec<String>>, Status> {
    let request = BatchSearchRequest {
        collection: COLLECTION.into(),
        queries: queries.to_vec(),
        allow_partial: true,
        ..Default::default()
    };

    let results = client.searches().batch_search(request).await?.into_inner().results;

    let descriptions: Option<Vec<_>> = results
        .iter()
        .map(|result| describe_search(result.response.as_ref()?))
        .collect();
    Ok(descriptions.map(|all| all.concat()))
}

async fn recommend(client: &Client) -> Result<Vec<String>, Status> {
    let request = RecommendRequest {
        collection: COLLECTION.into(),
        likes: vec!["original-0".into()],
        k: 5,
        ..Default::default()
    };

    let response = client.searches().recommend(request).await?.into_inner();
    Ok(describe_hits(&response.hits))
}

async fn list(client: &Client, filter: &Option<Filter>) -> Result<Vec<String>, Status> {
    let request = ListImagesRequest {
        collection: COLLECTION.into(),
        filter: filter.clone(),
        ..Default::default()
    };

    let response = client.images().list_images(request).await?.into_inner();
    Ok(response.images.into_iter().map(|image| image.id).collect())
}

async fn count(client: &Client, filter: &Option<Filter>) -> Result<Vec<String>, Status> {
    let request = CountImagesRequest {
        collection: COLLECTION.into(),
        filter: filter.clone(),
        attributes: vec!["shelf".into(), HIDDEN_ATTRIBUTE.into()],
        ..Default::default()
    };

    let response = client.images().count_images(request).await?.into_inner();
    Ok(vec![format!("{response:?}")])
}

/// Stores images with hidden copies. Some copies are on another shelf than their original, and one has a name of its
/// own.
async fn populate(omma: &Omma) -> Result<()> {
    omma.create_collection(COLLECTION, None).await?;
    let mut images = Vec::new();
    let mut copy_ids = Vec::new();
    for original in 0..ORIGINAL_COUNT {
        let content = png(&scene(original))?;
        for copy in 0..=COPIES_PER_ORIGINAL {
            let id = match (original, copy) {
                (_, 0) => format!("original-{original}"),
                (0, 1) => "copy-zanzibar".to_owned(),
                _ => format!("copy-{original}-{copy}"),
            };
            if copy > 0 {
                copy_ids.push(id.clone());
            }
            let mut image = image_from_content(id, content.clone());
            let shelf = (original + copy) % 2;
            image
                .attributes
                .insert("shelf".into(), attributes::integer(shelf as i64));
            images.push(image);
        }
    }

    for outcome in omma.upsert_images(COLLECTION, images).await? {
        outcome.result.with_context(|| outcome.id.clone())?;
    }

    let job_id = omma.find_duplicates(COLLECTION).await?.job_id;
    let job = tokio::time::timeout(TIMEOUT, omma.wait_for_job(job_id, |_| {})).await??;
    ensure!(job.state() == JobState::Done, "{job:?}");
    omma.decide_duplicates(DecideDuplicatesRequest {
        collection: COLLECTION.into(),
        hide: copy_ids,
        ..Default::default()
    })
    .await?;
    Ok(())
}

fn reads() -> Result<Vec<Read>> {
    let on_shelf = filter::parse("shelf = 1")?;
    let visible_on_shelf = filter::parse(&format!("not {HIDDEN_ATTRIBUTE} = true and shelf = 1"))?;
    let text = query::text("fruit zanzibar", 5);
    let filtered = query::with_filter(query::image_id("original-1", 3), on_shelf.clone());
    let grouped = query::with_group_by(query::image_id("original-2", 4), "shelf", 2);
    let diverse = Query {
        diversity: Some(0.5),
        ..query::image_id("original-3", 3)
    };

    let visible = Query {
        diversity: Some(0.5),
        ..query::with_filter(text.clone(), visible_on_shelf.clone())
    };

    let mut reads = vec![
        Read::BatchSearch(vec![visible.clone()]),
        Read::Search {
            query: Box::new(text.clone()),
            allow_partial: false,
        },
        Read::BatchSearch(vec![text.clone(), filtered.clone()]),
        Read::Recommend,
        Read::List(None),
        Read::List(Some(visible_on_shelf.clone())),
        Read::Count(Some(on_shelf)),
        Read::Count(Some(visible_on_shelf)),
    ];
    for query in [text, filtered, grouped, diverse, visible] {
        reads.push(Read::Search {
            query: Box::new(query),
            allow_partial: true,
        });
    }
    Ok(reads)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_is_complete_or_says_so_whichever_internal_request_fails() -> Result<()> {
    let faults = RpcFaults::default();

    // One of the two nodes has two groups, which it searches in a single request.
    let cluster = Cluster::start(ClusterOptions {
        shard_nodes: 2,
        replication: 1,
        rpc_faults: Some(faults.clone()),
        ..ClusterOptions::named("partial_results")
    })
    .await?;
    populate(&Omma::connect(cluster.address()?).await?).await?;
    let client = cluster.client()?;

    let mut failed_methods = std::collections::BTreeSet::new();
    for read in reads()? {
        let expected = read.send(&client).await;
        ensure!(
            matches!(&expected, Outcome::Complete(content) if !content.is_empty()),
            "{read:?} fails without a fault: {expected:?}"
        );

        let mut reported_count = 0;
        for extent in [FaultExtent::OneRequest, FaultExtent::Method, FaultExtent::Node] {
            for n in 1.. {
                faults.fail_nth(n, extent);
                let outcome = read.send(&client).await;
                let methods = faults.reset();

                let is_reported = outcome == Outcome::Partial || (outcome == Outcome::Failed && !read.must_succeed());
                ensure!(
                    outcome == expected || is_reported,
                    "request {n} of {methods:?} failed ({extent:?}), and {read:?} returned {outcome:?} instead of {expected:?}"
                );
                reported_count += usize::from(is_reported);
                let Some(method) = methods.get(n - 1) else { break };
                failed_methods.insert(method.clone());
            }
        }
        ensure!(reported_count > 0, "no fault has affected {read:?}");
    }

    for method in [
        "SearchGroup",
        "SearchGroups",
        "GetKeptCopies",
        "GetImages",
        "ListGroup",
        "CountGroup",
    ] {
        ensure!(
            failed_methods.contains(method),
            "{method} was never failed: {failed_methods:?}"
        );
    }
    Ok(())
}

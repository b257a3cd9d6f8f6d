//! Tests how moments combine with the other options of a search, in a cluster with several shard groups.

use std::time::Duration;

use anyhow::{Result, ensure};
use omma_client::attributes::{float, string};
use omma_client::{Omma, SearchOptions, filter, image_from_embedding, query};
use omma_integration_tests::cluster::Cluster;
use omma_proto::v1::{Hit, NewImage, OrderBy, Query, SearchResponse, Total};
use serde_json::json;

const TIMEOUT: Duration = Duration::from_secs(60);
/// The scores of each video's frames, which last 10 seconds each.
const VIDEOS: [(&str, &[f32]); 2] = [
    ("a", &[0.1, 0.98, 0.99, 0.97, 0.09, 0.7, 0.69]),
    ("b", &[0.89, 0.9, 0.3]),
];
const ALL_HITS: [&str; 7] = ["a 10-40", "b 0-20", "photo", "a 50-70", "b 20-30", "a 0-10", "a 40-50"];

fn image(id: &str, score: f32) -> NewImage {
    image_from_embedding(id, vec![score, (1.0 - score * score).sqrt()])
}

fn frame(video: &str, second: f64, score: f32) -> NewImage {
    let attributes = [
        ("video", string(video)),
        ("second", float(second)),
        ("end_second", float(second + 10.0)),
    ];
    NewImage {
        attributes: attributes.map(|(name, value)| (name.to_owned(), value)).into(),
        ..image(&format!("{video}#t={second:.1}"), score)
    }
}

fn moments(k: u32) -> Query {
    Query {
        moments: true,
        ..query::embedding(vec![1.0, 0.0], k)
    }
}

fn describe(hit: &Hit) -> String {
    match &hit.moment {
        Some(moment) => format!("{} {}-{}", moment.video, moment.start_second, moment.end_second),
        None => hit.id.clone(),
    }
}

struct Videos {
    omma: Omma,
    collection: &'static str,
}

impl Videos {
    async fn create(cluster: &Cluster, collection: &'static str) -> Result<Self> {
        let mut images = vec![image("photo", 0.8)];
        for (video, scores) in VIDEOS {
            for (index, score) in scores.iter().enumerate() {
                images.push(frame(video, 10.0 * index as f64, *score));
            }
        }
        cluster.client()?.create(collection, Some(2)).await?;
        cluster.client()?.store(collection, images, TIMEOUT).await?;
        let omma = Omma::connect(cluster.address()?).await?;
        Ok(Self { omma, collection })
    }

    async fn page(&self, query: &Query, token: &str) -> Result<SearchResponse> {
        let options = SearchOptions::default();
        Ok(self
            .omma
            .search_page(self.collection, query.clone(), &options, token)
            .await?)
    }

    async fn all_pages(&self, query: &Query) -> Result<Vec<String>> {
        let mut hits = Vec::new();
        let mut token = String::new();
        loop {
            let page = self.page(query, &token).await?;
            hits.extend(page.hits.iter().map(describe));
            token = page.next_page_token;
            if token.is_empty() {
                return Ok(hits);
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn moments_are_filtered_grouped_and_sorted_with_any_page_size() -> Result<()> {
    let cluster = Cluster::shared().await?;
    let videos = Videos::create(&cluster, "moments-pages").await?;
    for k in [1, 2, 100] {
        assert_eq!(videos.all_pages(&moments(k)).await?, ALL_HITS);

        let grouped = query::with_group_by(moments(k), "video", 1);
        assert_eq!(videos.all_pages(&grouped).await?, ALL_HITS[..3]);

        let filtered = query::with_filter(moments(k), filter::text("video = 'a' and second in (10, 30)", []));
        assert_eq!(videos.all_pages(&filtered).await?, ["a 10-20", "a 30-40"]);

        let sorted = Query {
            min_score: Some(0.5),
            order_by: Some(OrderBy {
                attribute: "second".into(),
                descending: true,
            }),
            ..moments(k)
        };
        assert_eq!(
            videos.all_pages(&sorted).await?,
            ["a 50-70", "a 10-40", "b 0-20", "photo"]
        );
    }

    let frames = videos.all_pages(&query::embedding(vec![1.0, 0.0], 100)).await?;
    assert_eq!(frames[..2], ["a#t=20.0", "a#t=10.0"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn totals_and_facets_count_moments_and_the_cap_is_reported() -> Result<()> {
    let cluster = Cluster::shared().await?;
    let videos = Videos::create(&cluster, "moments-counts").await?;
    let mut query = Query {
        facets: serde_json::from_value(json!([{ "attribute": "video" }]))?,
        ..moments(1)
    };
    let page = videos.page(&query, "").await?;
    let counts: Vec<_> = page.facets[0].values.iter().map(|value| value.count).collect();
    assert_eq!(counts, [4, 2]);
    assert_eq!(
        page.total,
        Some(Total {
            count: 7,
            capped: false
        })
    );

    query.max_total = 5;
    assert_eq!(
        videos.page(&query, "").await?.total,
        Some(Total { count: 2, capped: true })
    );
    let error = videos.all_pages(&query).await.unwrap_err();
    ensure!(error.to_string().contains("max_total"), "{error}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moment_is_not_repeated_after_it_gets_a_better_frame() -> Result<()> {
    let cluster = Cluster::shared().await?;
    let videos = Videos::create(&cluster, "moments-writes").await?;
    let first = videos.page(&moments(1), "").await?;
    ensure!(first.hits[0].id == "a#t=20.0" && first.total.is_none(), "{first:?}");

    videos
        .omma
        .upsert_images(videos.collection, vec![frame("a", 30.0, 1.0)])
        .await?;
    let second = videos.page(&moments(1), &first.next_page_token).await?;
    assert_eq!(describe(&second.hits[0]), "b 0-20");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_video_that_fills_the_result_set_does_not_displace_other_hits() -> Result<()> {
    let cluster = Cluster::shared().await?;
    let videos = Videos::create(&cluster, "moments-crowding").await?;
    let score = |n: u16| 1.0 - f32::from(n) / 20_000.0;
    let frames: Vec<_> = (0..150_u16)
        .map(|n| frame("long", f64::from(10 * n), score(n)))
        .collect();
    cluster.client()?.store(videos.collection, frames, TIMEOUT).await?;

    let query = Query {
        max_total: 100,
        ..moments(4)
    };
    let first = videos.page(&query, "").await?;
    let second = videos.page(&query, &first.next_page_token).await?;
    let hits: Vec<_> = first.hits.iter().chain(&second.hits).map(describe).collect();
    ensure!(hits[0].starts_with("long 0-"), "{hits:?}");
    assert_eq!(hits[1..], ALL_HITS);
    Ok(())
}

//! Tests keyword and hybrid search over IDs, keywords and other text attributes.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_client::attributes::{integer, string, strings};
use omma_client::{
    CollectionChanges, CollectionOptions, ListOptions, Omma, SearchOptions, attribute_update, filter,
    image_from_content, query,
};
use omma_cluster::plan;
use omma_common::error::Reason;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::images::{draw, png};
use omma_integration_tests::replicas;
use omma_proto::attributes::parse_timestamp;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, Hit, NewImage, Query, TextMatchKind, VectorSpace};
use omma_text::QueryAnalyzer;

use crate::backup::Backups;
use crate::home::Home;

const TIMEOUT: Duration = Duration::from_secs(60);
const KEYWORDS: [&str; 6] = ["Zorbix", "Zorbixon", "Zorbiz", "Crème brûlée", "東京タワー", "ship"];

/// Returns 30 images, five for each keyword.
fn images() -> Result<Vec<NewImage>> {
    let image = |n: usize| {
        let mut image = image_from_content(
            format!("trip-{}/IMG_{:04}.jpg", n % 2, 400 + n),
            png(&draw(n as u64, 64, 48))?,
        );
        image.attributes = [
            ("keywords", strings([KEYWORDS[n % 6]])),
            ("brand", string(format!("Quuxel{n}"))),
        ]
        .map(|(name, value)| (name.to_owned(), value))
        .into();
        Ok(image)
    };
    (0..30).map(image).collect()
}

async fn hits(omma: &Omma, collection: &str, query: Query) -> Result<Vec<Hit>> {
    Ok(omma.search(collection, query, &SearchOptions::default()).await?.hits)
}

/// Runs several queries with a page size of four, and returns the IDs and scores of all hits.
async fn pages(omma: &Omma, collection: &str) -> Result<Vec<(String, f32)>> {
    let mut all = Vec::new();
    for text in ["zorbix", "Zorbix ship", "a ship", "jpg", "trip 0417"] {
        let mut token = String::new();
        let first = all.len();
        loop {
            let page = omma
                .search_page(collection, query::text(text, 4), &SearchOptions::default(), &token)
                .await?;
            all.extend(page.hits.into_iter().map(|hit| (hit.id, hit.score)));
            token = page.next_page_token;
            if token.is_empty() {
                break;
            }
        }
        let unpaginated = hits(omma, collection, query::text(text, 99))
            .await?
            .into_iter()
            .map(|hit| (hit.id, hit.score));
        ensure!(
            all.len() > first && all[first..].iter().cloned().eq(unpaginated),
            "the pages of {text:?} differ from the unpaginated response"
        );
    }
    Ok(all)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: compares two clusters"]
async fn replicas_groups_and_a_restore_give_the_same_hits() -> Result<()> {
    let (replicated, single_node) = tokio::try_join!(
        Cluster::start(ClusterOptions::named("texts")),
        Cluster::start(ClusterOptions::single("texts_single"))
    )?;
    let omma = Omma::connect(replicated.address()?).await?;
    let other = Omma::connect(single_node.address()?).await?;
    omma.create_collection("photos", None).await?;

    // Deleted images must not count in the BM25 statistics.
    let images_to_delete = images()?.into_iter().map(|image| NewImage {
        id: format!("{}.zorbix", image.id),
        ..image
    });
    replicated
        .client()?
        .store("photos", [images()?, images_to_delete.collect()].concat(), TIMEOUT)
        .await?;
    replicated.kill(2)?;
    omma.delete_matching_and_wait("photos", filter::parse("id has words 'zorbix'")?, |_| {})
        .await?;
    replicated.restart(2)?;
    replicated.wait_converged(TIMEOUT).await?;

    let keywords = QueryAnalyzer::default()
        .keywords("zorbix ship")
        .context("the query has no terms")?;
    let search_plan = plan::single_retriever_query(plan::keyword_retriever(keywords), 99);

    let first = replicas::search_replicas(&replicated, 0, "photos", &search_plan).await?;
    assert_eq!(first.iter().map(|group| group.hits.len()).sum::<usize>(), 10);
    for node in [1, 2] {
        assert_eq!(
            replicas::search_replicas(&replicated, node, "photos", &search_plan).await?,
            first
        );
    }

    let folder = tempfile::tempdir()?;
    let backups = Backups::in_folder(folder.path());
    backups
        .expect_success(
            &replicated,
            &["backup", "-c", "photos", "--to", &backups.location("one")?],
        )
        .await?;
    backups
        .expect_success(&single_node, &["restore", "--from", &backups.location("one")?])
        .await?;
    assert_eq!(pages(&omma, "photos").await?, pages(&other, "photos").await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn better_matches_rank_first_and_report_the_matched_words() -> Result<()> {
    let cluster = Cluster::shared().await?;
    let omma = Omma::connect(cluster.address()?).await?;
    omma.create_collection("named", None).await?;
    cluster.client()?.store("named", images()?, TIMEOUT).await?;
    let found = async |text: &str| hits(&omma, "named", query::text(text, 99)).await;

    // Prefixes and typos only match if no image has the word itself.
    for (text, kind, count) in [
        ("zorbix", TextMatchKind::Exact, 5),
        ("zorb", TextMatchKind::Prefix, 15),
        ("zrobix", TextMatchKind::Typo, 5),
    ] {
        let kinds: Vec<_> = found(text).await?.iter().map(|hit| hit.matches[0].kind()).collect();
        assert_eq!(kinds, vec![kind; count], "{text}");
    }
    ensure!(found("\"zrobix\"").await?.is_empty());
    for (text, matched_word) in [
        ("img 0417", "IMG_0417.jpg"),
        ("CREME brulee", "Crème"),
        ("東京", "東京タワー"),
        ("ships", "ship"),
        ("photos of Zorbix", "Zorbix"),
    ] {
        let response = omma
            .search("named", query::text(text, 1), &SearchOptions::default())
            .await?;
        ensure!(
            response.hits[0].matches[0].words[0] == matched_word && response.unknown_words.is_empty(),
            "{text}: {response:?}"
        );
    }

    let relevant_hits = hits(
        &omma,
        "named",
        Query {
            min_relevance: Some(0.5),
            ..query::text("ship", 99)
        },
    )
    .await?;
    ensure!(
        relevant_hits.len() == 5 && relevant_hits.iter().all(|hit| hit.matches.len() == 1),
        "{relevant_hits:?}"
    );

    let semantic_hits = hits(
        &omma,
        "named",
        Query {
            text_weight: Some(0.0),
            ..query::text("a ship with sails in a storm", 99)
        },
    )
    .await?;
    ensure!(
        semantic_hits == found("a ship with sails in a storm").await?,
        "one word of a sentence has changed the ranking"
    );

    ensure!(
        found("Quuxel").await?.is_empty(),
        "an attribute outside text_attributes was searched"
    );
    omma.update_collection(
        "named",
        CollectionChanges {
            text_attributes: Some(vec!["brand".into()]),
            ..Default::default()
        },
    )
    .await?;
    assert_eq!(found("Quuxel17").await?[0].id, "trip-1/IMG_0417.jpg");
    omma.update_attributes(
        "named",
        vec![attribute_update("trip-1/IMG_0417.jpg", [("brand", string("Vlorp"))])],
    )
    .await?;
    ensure!(found("vlorp").await?.len() == 1 && found("Quuxel").await?.len() == 29);

    for (condition, count) in [
        ("id begins with 'trip-1/'", 15),
        ("id has words '0417 img'", 1),
        ("keywords begins with 'Zorbix'", 10),
        ("keywords has words 'zorbix'", 5),
        ("not keywords has words 'BRULEE'", 25),
    ] {
        let options = ListOptions {
            filter: Some(filter::text(condition, [])),
            ..Default::default()
        };
        assert_eq!(
            omma.list_images("named", &options, "").await?.images.len(),
            count,
            "{condition}"
        );
    }

    for everything in ["id has words '*'", "id begins with ''", "not brand has words ''"] {
        ensure!(
            omma.delete_matching_and_wait("named", filter::text(everything, []), |_| {})
                .await
                .is_err(),
            "{everything}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn images_without_a_model_are_found_by_their_titles() -> Result<()> {
    let cluster = Cluster::shared().await?;
    let omma = Omma::connect(cluster.address()?).await?;
    omma.create_collection(
        "titled",
        Some(VectorSpace {
            id: "own".into(),
            dimension: 2,
        }),
    )
    .await?;
    let mut image = omma_client::image_from_embedding("a", vec![1.0, 0.0]);
    image.attributes.insert("title".into(), string("A red kettle"));
    cluster.client()?.store("titled", vec![image], TIMEOUT).await?;
    assert_eq!(hits(&omma, "titled", query::text("kettle", 9)).await?.len(), 1);
    let result = omma
        .search("titled", query::text("bicycle", 9), &SearchOptions::default())
        .await;
    ensure!(result.is_err_and(|error| error.reason() == Some(Reason::VectorSpaceMismatch)));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hidden_copy_is_found_by_a_name_that_only_it_has() -> Result<()> {
    let home = Home::start("hidden_name").await?;
    std::fs::copy(
        home.folder.join("pictures/1.jpg"),
        home.folder.join("pictures/Zorbix.jpg"),
    )?;
    home.expect_success("index pictures", "")?;
    home.expect_success("duplicates", "")?;
    home.expect_success("duplicates hide Zorbix.jpg", "")?;
    let omma = home.client().await?;
    let filtered = Query {
        filter: Some(filter::parse("id has words 'zorbix'")?),
        ..query::text("a ship", 1)
    };

    let by_words = ["zorbix", "zorb", "zorbiz", "zorbix ship", "zorbix.jpg"].map(|text| query::text(text, 1));
    let kept_copy_excluded = query::text("jpg -\"1.jpg\"", 99);
    let found = hits(&omma, "photos", kept_copy_excluded).await?;
    ensure!(found.iter().any(|hit| hit.id == "Zorbix.jpg"), "{found:?}");
    for query in by_words.into_iter().chain([filtered]) {
        let found = hits(&omma, "photos", query.clone()).await?;
        ensure!(
            found.first().is_some_and(|hit| hit.id == "Zorbix.jpg"),
            "{query:?}: {found:?}"
        );
    }
    ensure!(
        !home
            .expect_success("search --text jpg -k 99", "1.jpg")?
            .contains("Zorbix"),
        "a name that both have shows the copy"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn keywords_match_even_if_they_also_parse_as_dates_or_numbers() -> Result<()> {
    let cluster = Cluster::shared().await?;
    let omma = Omma::connect(cluster.address()?).await?;
    let options = CollectionOptions {
        text_attributes: vec!["sku".into()],
        ..Default::default()
    };
    omma.create_collection_with("meanings", options).await?;
    let mut all = images()?;
    all[0].attributes.insert(
        "taken".into(),
        AttributeValue {
            kind: parse_timestamp("2019-05-01T00:00:00Z").map(Kind::TimestampValue),
        },
    );
    all[1].id = "Vlorp 2019/scan.png".into();
    all[4].id = "z/IMG_2019.jpg".into();
    all[5].id = "Screenshot 2020-03-07.png".into();
    all[2].attributes.insert("sku".into(), integer(48213));
    all[3]
        .attributes
        .insert("title".into(), string("Black Friday SUMMERSALE"));
    cluster.client()?.store("meanings", all.clone(), TIMEOUT).await?;
    let with_dates = |text: &str, k| Query {
        parse_dates: true,
        ..query::text(text, k)
    };

    for (text, index) in [
        ("vlorp 2019", 1),
        ("vlorp in 2019", 1),
        ("IMG 2019", 4),
        ("1.5.2019", 0),
        ("2020-03", 5),
        ("48213", 2),
        ("black", 3),
        ("summer sale", 3),
    ] {
        let found = hits(&omma, "meanings", with_dates(text, 1)).await?;
        ensure!(
            found.first().is_some_and(|hit| hit.id == all[index].id),
            "{text}: {found:?}"
        );
    }
    assert_eq!(
        hits(&omma, "meanings", with_dates("photos from 2019", 9)).await?.len(),
        3
    );
    for other_date in ["2020-07-03", "screenshot 2020-07"] {
        ensure!(
            hits(&omma, "meanings", with_dates(other_date, 9)).await?.is_empty(),
            "{other_date}"
        );
    }

    let empty_response = omma
        .search("meanings", with_dates("quuxel 2019", 9), &SearchOptions::default())
        .await?;
    ensure!(
        empty_response.hits.is_empty() && empty_response.unknown_attributes.is_empty(),
        "{empty_response:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn has_words_searches_a_long_attribute_to_its_end() -> Result<()> {
    const COLLECTION: &str = "long-attributes";
    let cluster = Cluster::shared().await?;
    let omma = Omma::connect(cluster.address()?).await?;
    let space = VectorSpace {
        id: "custom".into(),
        dimension: 2,
    };
    omma.create_collection(COLLECTION, Some(space)).await?;

    let mut images = Vec::new();
    for kibibytes in [0, 9, 60] {
        let padding = "pad ".repeat(kibibytes * 256);
        for value in [string(format!("{padding}keep")), strings([padding.as_str(), "keep"])] {
            images.push(NewImage {
                attributes: [("notes".to_owned(), value)].into(),
                ..omma_client::image_from_embedding(images.len().to_string(), vec![1.0, 0.0])
            });
        }
    }

    for outcome in omma.upsert_images(COLLECTION, images).await? {
        outcome.result?;
    }

    let has_word = filter::parse("notes has words 'keep'")?;
    let counted = omma
        .count_images(COLLECTION, Some(has_word.clone()), Vec::new(), 0)
        .await?;
    ensure!(counted.image_count == 6, "{counted:?}");
    ensure!(
        omma.delete_matching_and_wait(COLLECTION, filter::not(has_word), |_| {})
            .await?
            == 0
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_text_query_that_fails_does_not_fail_its_batch() -> Result<()> {
    let cluster = Cluster::shared().await?;
    let name = "batch_without_a_text_model";
    cluster.client()?.create(name, Some(4)).await?;
    let omma = Omma::connect(cluster.address()?).await?;
    let image = omma_client::image_from_embedding("zorbix", vec![1.0; 4]);
    omma.upsert_images(name, vec![image]).await?;

    let queries = vec![
        query::text("zorbix", 1),
        query::text("quux", 1),
        query::embedding(vec![1.0; 4], 1),
    ];
    let results = omma.batch_search(name, queries, &SearchOptions::default()).await?;

    let hit_counts: Vec<_> = results
        .iter()
        .map(|result| Some(result.as_ref().ok()?.hits.len()))
        .collect();
    ensure!(hit_counts == [Some(1), None, Some(1)], "{results:?}");
    Ok(())
}

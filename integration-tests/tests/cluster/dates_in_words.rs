//! A date among the words of a search is a filter, and the answer says so.

use anyhow::{Result, ensure};
use omma_client::proto::Query;
use omma_client::proto::query::Target;
use omma_client::{SearchOptions, filter};
use omma_integration_tests::pictures::{draw, jpeg};

use crate::home::Home;

#[tokio::test(flavor = "multi_thread")]
async fn a_date_narrows_a_search_or_is_all_of_it() -> Result<()> {
    let home = Home::start("dates").await?;
    std::fs::create_dir(home.folder.join("dated"))?;
    for (seed, name) in (0..).zip([
        "20190301_000000",
        "20190331_235959",
        "20190401_000000",
        "20210301_120000",
        "undated",
    ]) {
        std::fs::write(
            home.folder.join(format!("dated/{name}.jpg")),
            jpeg(&draw(seed, 120, 90), 90)?,
        )?;
    }
    home.says("index dated", "")?;
    let omma = home.client().await?;
    // The days of all hits, in pages of one.
    let days = async |text: &str, query: Query| {
        let (query, mut token, mut days) = (
            Query {
                target: Some(Target::Text(text.into())),
                k: 1,
                ..query
            },
            String::new(),
            Vec::new(),
        );
        loop {
            let page = omma
                .search_page("photos", query.clone(), &SearchOptions::default(), &token)
                .await?;
            days.extend(page.hits.iter().map(|hit| hit.id[2..7].to_owned()));
            token = page.next_page_token;
            if token.is_empty() {
                days.sort();
                return anyhow::Ok(days.join(" "));
            }
        }
    };
    let (any, alike) = (
        Query::default,
        Query {
            min_relevance: Some(0.5),
            ..Query::default()
        },
    );
    let second = Query {
        filter: Some(filter::ids(["20190331_235959.jpg", "undated.jpg"])),
        ..Query::default()
    };
    for (text, query, expected) in [
        ("dog in March 2019", any(), "19030 19033"),
        ("March 2019", alike, "19030 19033"),
        ("dog 2019", second.clone(), "19033"),
        ("2019", second, "19033"),
        ("dog after 2019", any(), "21030"),
        ("dog \"2019\"", any(), "19030 19033 19040 21030 dated"),
        ("dog 1967", any(), "19030 19033 19040 21030 dated"),
    ] {
        let found = days(text, query).await?;
        ensure!(found == expected, "{text}: {found}");
    }
    let said = home.says(
        "search dated/undated.jpg --text 2021",
        "`taken >= 2021-01-01 and taken <= 2021-12-31`",
    )?;
    ensure!(said.contains("20210301") && !said.contains("201903"), "{said}");
    home.says("search --text 1967", "No picture was taken at the time")?;
    Ok(())
}

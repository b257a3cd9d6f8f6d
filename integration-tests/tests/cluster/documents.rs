//! PDFs and SVGs are indexed page by page with their embedded text. A malicious document fails without affecting
//! others.

use anyhow::{Result, ensure};
use omma_client::image_from_content;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_test_support::documents::pdf;

use crate::home::Home;

pub(crate) fn svg(content: &str) -> String {
    format!("<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 200 100'>{content}</svg>")
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_are_searchable_by_text_and_only_identical_documents_are_redundant() -> Result<()> {
    let home = Home::start("documents").await?;
    let page = |text: &str| format!("1 0 0 rg 0 0 90 40 re f BT /F 20 Tf 10 60 Td ({text}) Tj ET");
    let folder = home.folder.join("papers");
    std::fs::create_dir(&folder)?;
    std::fs::write(folder.join("bills.pdf"), pdf(&[&page("Zorbix"), &page("Quuxel 47.11")]))?;
    let logo = svg("<circle cx='50' cy='50' r='40' fill='teal'/><text x='100' y='50'>Vlorp</text>");
    std::fs::write(folder.join("logo.svg"), &logo)?;
    std::fs::write(folder.join("with notes.svg"), format!("<!-- my notes -->{logo}"))?;
    home.expect_success("index papers", "")?;
    for (text, id) in [
        ("zorbix", "bills.pdf"),
        ("47,11", "bills.pdf#page=2"),
        ("vlorp", "logo.svg"),
    ] {
        let top_hit = &home.json(&format!("search --text {text}"))?["hits"][0];
        ensure!(
            top_hit["id"] == id && top_hit["matches"][0]["attribute"] == "page_text",
            "{text}: {top_hit}"
        );
    }

    home.expect_success("duplicates", "")?;
    let groups = home.json("duplicates list")?.to_string();
    ensure!(
        groups.contains("with notes.svg") && !groups.contains("\"verdict\":\"redundant\""),
        "{groups}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn incomplete_pages_are_stored_with_a_warning_that_names_them() -> Result<()> {
    let home = Home::start("document_warnings").await?;
    let folder = home.folder.join("papers");
    std::fs::create_dir(&folder)?;
    let linked_image = svg("<circle r='40'/><image width='9' height='9' href='photo.png'/>");
    std::fs::write(folder.join("linked.svg"), linked_image)?;
    home.expect_success("index papers", "warning: linked.svg: some content is not rendered")?;

    // The server renders the first page of a PDF, and the CLI renders the others.
    let lines = format!("({}) ' ", "item ".repeat(60)).repeat(70);
    let dense_page = format!("BT /F 1 Tf 1.2 TL 5 95 Td {lines} ET");
    std::fs::write(folder.join("prices.pdf"), pdf(&["0 0 90 40 re f", &dense_page]))?;
    let warnings = &home.json("index papers")?["warnings"];
    ensure!(
        warnings["prices.pdf"].is_null() && warnings["prices.pdf#page=2"].to_string().contains("16 KiB"),
        "{warnings}"
    );

    // Restore into two shard groups and then merge them, so that resharding moves images in both directions.
    home.expect_success("backup -c photos --to backups", "")?;
    home.expect_success("cluster groups 2", "2 shard groups")?;
    home.expect_success("restore --from backups --as restored", "3 images restored")?;
    home.expect_success("cluster groups 1", "1 shard group")?;
    for collection in ["photos", "restored"] {
        for (id, expected) in [("linked.svg", "not rendered"), ("prices.pdf#page=2", "16 KiB")] {
            let response = home.json(&format!("get {id} -c {collection}"))?;
            let warnings = response["images"][0]["file_attributes"]["warnings"].to_string();
            ensure!(warnings.contains(expected), "{id} in {collection}: {warnings}");
        }
    }

    // The word may be in the part of the page that was cut off. `Home` splits arguments at spaces, so use tabs.
    let delete = "delete -c photos --where not\tpage_text\thas\twords\t'keep'";
    home.expect_failure(delete, "text may be incomplete")?;
    home.expect_success(&format!("{delete}\tand\tnot\texists(warnings)"), "")?;
    home.expect_success("get prices.pdf#page=2 -c photos", "")?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn malicious_document_fails_only_itself() -> Result<()> {
    let cluster =
        Cluster::start(ClusterOptions::single("hostile_documents").shard_flags(&["--max-decode-seconds", "3"])).await?;
    let omma = omma_client::Omma::connect(cluster.address()?).await?;
    omma.create_collection("papers", None).await?;
    let nested = |levels: usize, element: &dyn Fn(usize) -> String| (1..levels).map(element).collect::<String>();
    let entities = nested(10, &|n| {
        format!("<!ENTITY e{n} '{}'>", format!("&e{};", n - 1).repeat(10))
    });
    let uses = nested(12, &|n| {
        format!("<g id='g{n}'>{}</g>", format!("<use href='#g{}'/>", n - 1).repeat(10))
    });
    let blurs = "<rect width='200' height='100' filter='url(#f)'/>".repeat(20_000);
    let cases: [(&str, Vec<u8>); 8] = [
        (
            "entities",
            format!(
                "<!DOCTYPE svg [<!ENTITY e0 'lol'>{entities}]>{}",
                svg("<text>&e9;</text>")
            )
            .into(),
        ),
        (
            "external entity",
            format!(
                "<!DOCTYPE svg [<!ENTITY e SYSTEM 'file:///etc/passwd'>]>{}",
                svg("<text y='9'>&e;</text>")
            )
            .into(),
        ),
        (
            "uses",
            svg(&format!("<rect id='g0' width='1' height='1'/>{uses}")).into(),
        ),
        (
            "depth",
            svg(&format!("{}{}", "<g>".repeat(200_000), "</g>".repeat(200_000))).into(),
        ),
        (
            "blurs",
            svg(&format!(
                "<filter id='f'><feGaussianBlur stdDeviation='9'/></filter>{blurs}"
            ))
            .into(),
        ),
        ("file", svg("<image width='9' height='9' href='/etc/passwd'/>").into()),
        ("forms", pdf(&[&"/Loop Do 0 0 200 100 re f ".repeat(300_000)])),
        ("no pages", pdf(&[])),
    ];

    for (name, file) in cases {
        let images = vec![
            image_from_content(name, file),
            image_from_content("harmless", svg(&format!("<text y='20'>{name}</text>"))),
        ];
        let outcomes = omma.upsert_images("papers", images).await?;
        ensure!(
            outcomes[0]
                .result
                .as_ref()
                .is_err_and(|error| error.to_string().len() < 600)
                && outcomes[1].result.is_ok(),
            "{name}: {outcomes:?}"
        );
    }
    Ok(())
}

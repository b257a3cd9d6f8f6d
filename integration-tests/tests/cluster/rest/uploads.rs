//! Tests multipart forms and NDJSON ingest streams.

use anyhow::{Result, ensure};
use http::Method;
use omma_integration_tests::images::{draw, jpeg};
use serde_json::{Value, json};

use super::RestClient;

pub(super) async fn check(rest: &RestClient) -> Result<()> {
    const COLLECTION_PATH: &str = "/v1/collections/samples";
    let form = |fields: &[(&str, &str, &[u8])]| {
        let field = |(name, file, data): &(&str, &str, &[u8])| {
            let file = if file.is_empty() {
                String::new()
            } else {
                format!("; filename=\"{file}\"")
            };
            [
                format!("--x\r\nContent-Disposition: form-data; name=\"{name}\"{file}\r\n\r\n").as_bytes(),
                data,
                b"\r\n",
            ]
            .concat()
        };
        [fields.iter().flat_map(field).collect::<Vec<_>>(), b"--x--\r\n".to_vec()].concat()
    };

    let content_type = "multipart/form-data; boundary=x";
    let first_file = jpeg(&draw(11, 300, 200), 90)?;
    let second_file = jpeg(&draw(12, 300, 200), 90)?;
    let upload = form(&[
        ("content", "one.jpg", &first_file),
        ("content", "two.jpg", &second_file),
        ("price", "", b"5"),
        ("attributes", "", br#"{"size": 7}"#),
    ]);
    let response = rest
        .send(Method::POST, &format!("{COLLECTION_PATH}/images"), content_type, upload)
        .await?;
    let body: Value = serde_json::from_slice(response.body())?;
    ensure!(
        body["results"][1] == json!({ "id": "two.jpg", "effect": "created" }),
        "{body}"
    );

    let query = form(&[
        ("image", "query.jpg", &second_file),
        ("k", "", b"1"),
        ("filter", "", b"price = 5 and size = 7"),
    ]);
    let response = rest
        .send(Method::POST, &format!("{COLLECTION_PATH}/search"), content_type, query)
        .await?;
    let results: Value = serde_json::from_slice(response.body())?;
    ensure!(
        results["hits"].as_array().map(Vec::len) == Some(1) && results["hits"][0]["id"] == "two.jpg",
        "{results}"
    );

    let embedding = rest
        .get(&format!("{COLLECTION_PATH}/images/one.jpg?include_embeddings=true"))
        .await?;
    let image = |id: &str| json!({ "id": id, "embedding": embedding["embeddings"]["efficientnet-lite0"] });
    let lines = format!(
        "{}\n\n{{\"id\": \"bad\", \"content\": \"!\"}}\n{}\n{}",
        image("three"),
        image(""),
        image("four")
    );
    let response = rest
        .send(
            Method::POST,
            &format!("{COLLECTION_PATH}/ingest"),
            "application/x-ndjson",
            lines,
        )
        .await?;
    let lines: Vec<Value> = response
        .body()
        .split(|b| *b == b'\n')
        .filter_map(|line| serde_json::from_slice(line).ok())
        .collect();
    let effect = |line: u64| {
        lines
            .iter()
            .find(|response| response["line"] == line)
            .map(|response| &response["effect"])
    };
    ensure!(
        lines.len() == 4 && effect(1) == Some(&json!("created")) && effect(5) == effect(1),
        "{lines:?}"
    );
    ensure!(
        effect(3) == Some(&Value::Null) && effect(4) == Some(&Value::Null),
        "{lines:?}"
    );
    ensure!(
        lines
            .iter()
            .any(|response| response["line"] == 3 && response["id"] == "bad"),
        "{lines:?}"
    );

    // Lines 4 and 5 share a batch.
    ensure!(
        lines
            .iter()
            .any(|response| response["line"] == 5 && response["id"] == "four"),
        "{lines:?}"
    );

    let ids = json!({ "ids": ["one.jpg", "two.jpg", "three", "four"] });
    let deletion = rest
        .json(200, Method::POST, &format!("{COLLECTION_PATH}/delete"), ids)
        .await?;
    ensure!(deletion["deleted_count"] == 4, "{deletion}");
    Ok(())
}

//! Checks that sellers can work with image files through the CLI.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::folders::binary;
use omma_integration_tests::images::{draw, jpeg};
use serde_json::{Value, json};

use super::{Marketplace, User};
use crate::home::copy_model;

pub(super) async fn check(marketplace: &Marketplace) -> Result<()> {
    let Marketplace {
        operator,
        seller,
        rival,
        ..
    } = marketplace;
    operator.grpc.create("photos", None).await?;
    let home = tempfile::tempdir()?;
    let home = home.path();
    for (folder, name, n) in [("own", "a", 1), ("own", "b", 2), ("other", "secret", 1)] {
        std::fs::create_dir_all(home.join(folder))?;
        std::fs::write(home.join(format!("{folder}/{name}.jpg")), jpeg(&draw(n, 120, 90), 90)?)?;
    }

    let omma = |user, command_line| run(marketplace, user, home, command_line);
    omma(rival, "index other --prefix seller10/")?;
    let error = omma(seller, "index own")
        .err()
        .context("IDs without a prefix were accepted")?
        .to_string();
    ensure!(error.contains("must begin with \"seller1/\""), "{error}");
    ensure!(error.contains("--prefix"), "{error}");
    omma(seller, "index own --prefix seller1/")?;
    std::fs::rename(home.join("own/a.jpg"), home.join("own/c.jpg"))?;
    omma(seller, "index own --prune")?;

    for (command_line, expected) in [
        ("search own/c.jpg", "seller1/c.jpg"),
        ("list", "seller1/b.jpg"),
        ("collection get", "with 2 images"),
        ("delete -c photos seller1/b.jpg", "Deleted 1 image"),
    ] {
        let output = omma(seller, command_line)?;
        ensure!(output.contains(expected) && !output.contains("secret"), "{output}");
    }
    check_routes_for_files(marketplace).await?;

    copy_model("owlvit", &home.join("detector"))?;
    omma(
        operator,
        "collection add-model -c photos ./detector --labels dog --min-score 0",
    )?;
    check_detected_objects(marketplace).await
}

/// Each object in the query image has its own search.
async fn check_detected_objects(marketplace: &Marketplace) -> Result<()> {
    let Marketplace { operator, seller, .. } = marketplace;
    let query = |id| json!({ "image_id": id, "objects": true, "max_objects": 1 });
    for (user, finds_rival) in [(operator, true), (seller, false)] {
        let objects = user.fetch("POST photos/search", &query("seller1/c.jpg")).await?["objects"].to_string();
        ensure!(
            objects.contains("dog") && objects.contains("secret") == finds_rival,
            "{objects}"
        );
    }
    ensure!(
        seller
            .send("POST photos/search", &query("seller10/secret.jpg"))
            .await?
            .0
            == 404
    );
    Ok(())
}

async fn check_routes_for_files(marketplace: &Marketplace) -> Result<()> {
    let Marketplace { seller, rival, .. } = marketplace;
    for request_line in [
        "GET photos/images/seller10%2Fsecret.jpg/thumbnail",
        "GET photos/search?image_id=seller10%2Fsecret.jpg&box=0,0,0.5,0.5",
    ] {
        rival.fetch(request_line, &Value::Null).await?;
        ensure!(
            seller.send(request_line, &Value::Null).await?.0 == 404,
            "{request_line}"
        );
    }
    seller
        .fetch("POST photos/embed", &json!({ "inputs": [{ "text": "dog" }] }))
        .await?;
    Ok(())
}

/// Runs `omma` in `home`, and returns its output. If it fails, the error has its messages.
fn run(marketplace: &Marketplace, user: &User, home: &Path, command_line: &str) -> Result<String> {
    let mut command = Command::new(binary("omma")?);
    command
        .args(command_line.split(' '))
        .current_dir(home)
        .env("OMMA_ENDPOINT", format!("http://{}", marketplace.cluster.address()?))
        .env("OMMA_API_KEY", &user.key)
        .env("OMMA_CACHE", home.join("cache"))
        .env("XDG_DATA_HOME", home.join("data"));
    let output = tokio::task::block_in_place(|| command.output())?;
    let text = String::from_utf8([output.stderr, output.stdout].concat())?;
    ensure!(output.status.success(), "omma {command_line}: {text}");
    Ok(text)
}

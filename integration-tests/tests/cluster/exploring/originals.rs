//! `omma serve --originals`: who gets which file.

use anyhow::{Context, Result, ensure};
use image::GenericImageView;
use omma_client::attributes::string;
use omma_client::{Omma, image_from_content};
use omma_coordinator::access::Role::{Admin, Read, Write};
use omma_coordinator::access::keys::new_key;
use omma_integration_tests::folders::{binary, target_folder};
use omma_integration_tests::pictures::{draw, png};
use omma_integration_tests::ports::free_port;
use omma_integration_tests::process::Process;
use omma_integration_tests::runtime::onnxruntime;
use omma_integration_tests::watchdog::Watchdog;
use omma_proto::v1::NewImage;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::home::said;

/// The status, and the size of the picture.
async fn original(http: &str, key: &str, path: &str) -> Result<(u16, Option<(u32, u32)>)> {
    let mut stream = TcpStream::connect(http).await?;
    let mut answer = Vec::new();
    let request = format!("GET /v1/collections/{path} HTTP/1.0\r\nhost: {http}\r\nauthorization: Bearer {key}\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    stream.read_to_end(&mut answer).await?;
    let body = answer
        .windows(4)
        .position(|four| four == b"\r\n\r\n")
        .context("not an answer in HTTP")?
        + 4;
    Ok((
        std::str::from_utf8(&answer[9..12])?.parse()?,
        image::load_from_memory(&answer[body..])
            .ok()
            .map(|own| own.dimensions()),
    ))
}

#[tokio::test(flavor = "multi_thread")]
async fn only_readers_see_only_the_indexed_files_of_the_named_folder() -> Result<()> {
    let run = target_folder()?
        .join("cluster-data")
        .join(format!("originals-{}", std::process::id()));
    let folder = run.join("pictures");
    let grpc = format!("127.0.0.1:{}", free_port()?);
    let http = format!("127.0.0.1:{}", free_port()?);
    std::fs::create_dir_all(folder.join("2024"))?;
    let _watchdog = Watchdog::over(&run)?;
    let [own, secret] = [png(&draw(1, 900, 600))?, png(&draw(2, 64, 64))?];
    for (path, bytes) in [
        ("pictures/2024/a.png", &own),
        ("pictures/not-indexed.png", &secret),
        ("secret.png", &secret),
    ] {
        std::fs::write(run.join(path), bytes)?;
    }
    std::os::unix::fs::symlink(run.join("secret.png"), folder.join("link.png"))?;
    let [all, writer, stranger] = [
        ("all", &[Read, Write, Admin][..], "*"),
        ("writer", &[Write], "photos"),
        ("stranger", &[Read], "other"),
    ]
    .map(|(id, roles, collection)| new_key(id, roles, &[collection.to_owned()], None));
    let all = all?;
    let writer = writer?;
    let stranger = stranger?;
    std::fs::write(run.join("keys"), [&*all.line, &writer.line, &stranger.line].join("\n"))?;
    let arguments = vec![
        "serve".to_owned(),
        format!("--data={}", run.join("data").display()),
        format!("--listen={grpc}"),
        format!("--http={http}"),
        format!("--shard-listen=127.0.0.1:{}", free_port()?),
        format!("--onnxruntime={}", onnxruntime().await?.display()),
        format!("--api-keys={}", run.join("keys").display()),
        format!("--originals=photos={}", folder.display()),
    ];
    let server = Process::new(
        "serve".to_owned(),
        binary("omma")?,
        arguments,
        run.join("serve.log"),
        &run,
    );
    server.start()?;
    said(&server, "Omma answers at").await?;
    let omma = Omma::builder(format!("http://{grpc}"))
        .api_key(&all.key)
        .connect()
        .await?;
    let tricks = [
        "../secret.png",
        "link.png",
        &run.join("secret.png").display().to_string(),
    ]
    .map(|id| image_from_content(id, secret.clone()));
    let others = ["2024/a.png", "not-indexed.png"].map(|id| image_from_content(id, own.clone()));
    let claim = [(
        "file_digest".to_owned(),
        string(blake3::hash(&secret).to_hex().as_str()),
    )]
    .into();
    let forged = NewImage {
        file_attributes: claim,
        ..image_from_content("any/not-indexed.png", own.clone())
    };
    let images = [&tricks[..], &others, &[forged]].concat();
    for name in ["photos", "other"] {
        omma.create_collection(name, None).await?;
        omma.upsert_images(name, images.clone()).await?;
    }
    omma.set_alias("live", "photos").await?;

    let get = async |path: &str| original(&http, &all.key, path).await;
    ensure!(get("photos/images/2024/a.png/original").await? == (200, Some((900, 600))));
    ensure!(get("live/images/2024%2Fa.png/original?size=300").await? == (200, Some((300, 200))));
    ensure!(get("photos/images/2024/a.png/original?size=5000").await? == (400, None));
    for id in images
        .iter()
        .map(|image| image.id.replace('/', "%2F"))
        .filter(|id| !id.starts_with("2024"))
    {
        omma.get_image("photos", &id.replace("%2F", "/"), &Default::default())
            .await?;
        ensure!(
            get(&format!("photos/images/{id}/original")).await? == (404, None),
            "{id}"
        );
    }
    for (key, collection, status) in [
        ("", "photos", 401),
        (&writer.key, "photos", 403),
        (&stranger.key, "live", 403),
        (&stranger.key, "other", 404),
    ] {
        let answer = original(&http, key, &format!("{collection}/images/2024/a.png/original")).await?;
        ensure!(answer == (status, None), "{collection}: {answer:?}");
    }
    std::fs::write(folder.join("2024/a.png"), secret)?;
    ensure!(
        get("photos/images/2024/a.png/original").await? == (404, None),
        "a file that has changed"
    );
    Ok(())
}

//! Tests which original files `omma serve --originals` serves, and to whom.

use anyhow::{Context, Result, ensure};
use image::GenericImageView;
use omma_client::attributes::string;
use omma_client::{Omma, image_from_content};
use omma_coordinator::access::Role::{Admin, Read, Write};
use omma_coordinator::access::keys::new_key;
use omma_integration_tests::folders::{binary, target_folder};
use omma_integration_tests::images::{draw, png};
use omma_integration_tests::ports::free_port;
use omma_integration_tests::process::Process;
use omma_integration_tests::runtime::onnxruntime;
use omma_integration_tests::watchdog::Watchdog;
use omma_proto::v1::NewImage;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::home::wait_for_log;

/// Sends a GET request, and returns the head and the body of the response.
pub(crate) async fn fetch(http: &str, key: &str, path: &str) -> Result<(String, Vec<u8>)> {
    fetch_with_header(http, &format!("authorization: Bearer {key}"), path).await
}

pub(crate) async fn fetch_with_header(http: &str, header: &str, path: &str) -> Result<(String, Vec<u8>)> {
    let mut stream = TcpStream::connect(http).await?;
    let mut response = Vec::new();
    let request = format!("GET /v1/collections/{path} HTTP/1.0\r\nhost: {http}\r\n{header}\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    stream.read_to_end(&mut response).await?;
    let body_start = response
        .windows(4)
        .position(|window| window == b"\r\n\r\n")
        .context("invalid HTTP response")?
        + 4;
    let body = response.split_off(body_start);
    Ok((String::from_utf8(response)?, body))
}

/// Requests an original file. Returns the HTTP status, and the image's dimensions if the body is an image.
///
/// For a path without parameters, also checks that downloading the file has the same status.
async fn get_original(http: &str, key: &str, path: &str) -> Result<(u16, Option<(u32, u32)>)> {
    let (head, body) = fetch(http, key, path).await?;
    if let Some(image_path) = path.strip_suffix("/original") {
        let (download_head, _) = fetch(http, key, &format!("{image_path}/download")).await?;
        ensure!(download_head.lines().next() == head.lines().next(), "{download_head}");
    }
    let dimensions = image::load_from_memory(&body).ok().map(|image| image.dimensions());
    Ok((head[9..12].parse()?, dimensions))
}

#[tokio::test(flavor = "multi_thread")]
async fn originals_require_read_permission_and_stay_within_the_folder() -> Result<()> {
    let run_folder = target_folder()?
        .join("cluster-data")
        .join(format!("originals-{}", std::process::id()));
    let folder = run_folder.join("images");
    let grpc = format!("127.0.0.1:{}", free_port()?);
    let http = format!("127.0.0.1:{}", free_port()?);
    std::fs::create_dir_all(folder.join("2024"))?;

    let _watchdog = Watchdog::start(&run_folder)?;
    let public = png(&draw(1, 900, 600))?;
    let secret = png(&draw(2, 64, 64))?;
    for (path, bytes) in [
        ("images/2024/a.png", &public),
        ("images/not-indexed.png", &secret),
        ("secret.png", &secret),
    ] {
        std::fs::write(run_folder.join(path), bytes)?;
    }

    std::os::unix::fs::symlink(run_folder.join("secret.png"), folder.join("link.png"))?;
    let admin = new_key("all", &[Read, Write, Admin], &["*".to_owned()], None)?;
    let writer = new_key("writer", &[Write], &["photos".to_owned()], None)?;
    let outsider = new_key("stranger", &[Read], &["other".to_owned()], None)?;
    std::fs::write(
        run_folder.join("keys"),
        [&*admin.line, &writer.line, &outsider.line].join("\n"),
    )?;

    let arguments = vec![
        "serve".to_owned(),
        format!("--data={}", run_folder.join("data").display()),
        format!("--listen={grpc}"),
        format!("--http={http}"),
        format!("--onnxruntime={}", onnxruntime().await?.display()),
        format!("--api-keys={}", run_folder.join("keys").display()),
        format!("--originals=photos={}", folder.display()),
    ];
    let server = Process::new(
        "serve".to_owned(),
        binary("omma")?,
        arguments,
        run_folder.join("serve.log"),
        &run_folder,
    );
    server.start()?;
    wait_for_log(&server, "Omma is listening at").await?;

    let omma = Omma::builder(format!("http://{grpc}"))
        .api_key(&admin.key)
        .connect()
        .await?;
    let path_traversals = [
        "../secret.png",
        "link.png",
        &run_folder.join("secret.png").display().to_string(),
    ]
    .map(|id| image_from_content(id, secret.clone()));
    let regular_images = ["2024/a.png", "not-indexed.png"].map(|id| image_from_content(id, public.clone()));
    let forged_digest = [(
        "file_digest".to_owned(),
        string(blake3::hash(&secret).to_hex().as_str()),
    )]
    .into();
    let forged = NewImage {
        file_attributes: forged_digest,
        ..image_from_content("any/not-indexed.png", public.clone())
    };
    let images = [&path_traversals[..], &regular_images, &[forged]].concat();
    for name in ["photos", "other"] {
        omma.create_collection(name, None).await?;
        omma.upsert_images(name, images.clone()).await?;
    }
    omma.set_alias("live", "photos").await?;

    let get = async |path: &str| get_original(&http, &admin.key, path).await;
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
        (&outsider.key, "live", 403),
        (&outsider.key, "other", 404),
    ] {
        let response = get_original(&http, key, &format!("{collection}/images/2024/a.png/original")).await?;
        ensure!(response == (status, None), "{collection}: {response:?}");
    }

    let (head, body) = fetch(&http, &admin.key, "live/images/2024/a.png/download").await?;
    ensure!(body == public, "the download differs from the file");
    for expected in ["attachment; filename=\"a.png\"", "application/octet-stream", "nosniff"] {
        ensure!(head.contains(expected), "{head}");
    }
    crate::web_ui::viewer::check(&http, &admin.key, public.len()).await?;

    std::fs::write(folder.join("2024/a.png"), secret)?;
    ensure!(
        get("photos/images/2024/a.png/original").await? == (404, None),
        "a file that has changed"
    );
    Ok(())
}

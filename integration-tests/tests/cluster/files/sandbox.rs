//! Tests the decoder sandbox of a real node, with a malicious replacement for libheif.

use std::net::TcpListener;
use std::process::Command;

use anyhow::{Result, ensure};
use omma_client::image_from_content;
use omma_common::error::Reason;
use omma_integration_tests::folders::{repository, target_folder};

use super::sample_jpeg;
use crate::home::Home;

#[tokio::test(flavor = "multi_thread")]
async fn compromised_decoder_fails_only_its_own_image() -> Result<()> {
    let libraries = target_folder()?.join("rogue-libheif");
    std::fs::create_dir_all(&libraries)?;
    let source = repository().join("integration-tests/tests/cluster/files/rogue_libheif.c");
    ensure!(
        Command::new("cc")
            .args(["-shared", "-fPIC", "-o"])
            .args([libraries.join("libheif.so.1"), source])
            .status()?
            .success()
    );

    let environment = [("LD_LIBRARY_PATH".to_owned(), libraries.display().to_string())];
    // On a busy machine, the default of 10 s of CPU time can outlast the request's deadline.
    let flags = ["--shard-flag=max-decode-seconds=2"];
    let home = Home::start_with("sandbox", &flags, &environment).await?;
    home.expect_success("collection create -c photos", "photos")?;

    let listener = TcpListener::bind("127.0.0.1:0")?;
    let port = listener.local_addr()?.port().to_be_bytes();
    let exploits = [
        (b'c', Reason::UnsupportedImage, "has crashed"),
        (b'l', Reason::ImageTooLarge, "longer than 2 s"),
        (b'a', Reason::UnsupportedImage, "exceeded its memory"),
        (b'o', Reason::UnsupportedImage, "access denied"),
        (b's', Reason::UnsupportedImage, "access denied"),
    ];

    let mut images = Vec::new();
    for (n, (action, ..)) in (0..).zip(exploits) {
        images.push(image_from_content(
            format!("rogue{n}"),
            [&b"\0\0\0\x10ftypheic\0\0\0\0"[..], &[action, 0], &port].concat(),
        ));
        images.push(image_from_content(format!("neighbor{n}"), sample_jpeg(n)?));
    }

    let outcomes = home.client().await?.upsert_images("photos", images).await?;
    for ([rogue, neighbor], (_, reason, message)) in outcomes.as_chunks().0.iter().zip(exploits) {
        let is_expected_error = rogue
            .result
            .as_ref()
            .is_err_and(|error| error.reason() == Some(reason) && error.message().contains(message));
        ensure!(is_expected_error && neighbor.result.is_ok(), "{rogue:?} {neighbor:?}");
    }

    listener.set_nonblocking(true)?;
    ensure!(listener.accept().is_err() && home.server.exit_status().is_none());
    home.expect_success("index pictures", "6 new")?;
    ensure!(home.ids("").await?.len() == 11);
    Ok(())
}

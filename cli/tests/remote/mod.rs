//! Tests that one bad object or web server does not affect other images.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_key_fails_only_its_object() {
    let fixture = Fixture::new().await;
    let web = WebServer::start().await;
    for name in ["a/b.jpg", "gone.jpg", "moved.jpg"] {
        web.put(&format!("photos/2024/{name}"), name);
    }
    index_bucket(&fixture, &web).await;

    web.delete("photos/2024/gone.jpg");
    web.delete("photos/2024/moved.jpg");
    web.put("photos/2024/new//moved.jpg", "moved.jpg");
    for name in [
        "a//b.jpg",
        "/c.jpg",
        "./d.jpg",
        "a/../e.jpg",
        "f&#9;.jpg",
        "a//notes.txt",
        "z.jpg",
    ] {
        web.put(&format!("photos/2024/{name}"), "other");
    }

    let output = run_to_completion(bucket_command(&fixture, &web, &["--prune=most"])).await;
    let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    assert_eq!(
        select_fields(&report, &["created", "unchanged"]),
        json!([1, 1]),
        "{report}"
    );
    assert_eq!(report["failed"].as_array().unwrap().len(), 6, "{report}");
    assert!(
        output.status.code() == Some(1) && report.to_string().contains("\"a//b.jpg\""),
        "{report}"
    );
    assert_eq!(fixture.ids(), ["a/b.jpg", "z.jpg"].map(str::to_owned).into());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn images_do_not_wait_for_a_slow_server() {
    let fixture = Fixture::new().await;
    let web = WebServer::start().await;
    let slow = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    // URLs are read in the order of their IDs, and this one comes first.
    let mut urls = vec![format!("http://{}/a.gif", slow.local_addr().unwrap())];
    for n in 0..10 {
        web.put(&format!("{n}.gif"), format!("GIF89a1234567{n}"));
        urls.push(web.url(&format!("{n}.gif")).replace("127.0.0.1", "localhost"));
    }

    let mut command = fixture.omma(&["index"]);
    command.args(&urls);
    let running = tokio::spawn(run_to_completion(command));
    let (mut stream, _) = slow.accept().await.unwrap();
    assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
    stream
        .write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 14\r\n\r\nGIF89a")
        .await
        .unwrap();
    wait_until("the other images are stored", || fixture.ids().len() == 10).await;
    stream.write_all(b"abcdefgh").await.unwrap();
    let output = running.await.unwrap();
    assert!(output.status.success() && fixture.ids().len() == 11, "{output:?}");
}

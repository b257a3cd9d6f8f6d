//! One bad object of a bucket, or one bad web server, costs no other picture anything.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_odd_key_is_one_failure() {
    let place = Place::new().await;
    let web = Web::start().await;
    for name in ["a/b.jpg", "gone.jpg", "moved.jpg"] {
        web.put(&format!("photos/2024/{name}"), name);
    }
    index_bucket(&place, &web).await;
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
    let output = finished(bucket_command(&place, &web, &["--prune=most"])).await;
    let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    assert_eq!(some(&report, &["created", "unchanged"]), json!([1, 1]), "{report}");
    assert_eq!(report["failed"].as_array().unwrap().len(), 6, "{report}");
    assert!(
        output.status.code() == Some(1) && report.to_string().contains("\"a//b.jpg\""),
        "{report}"
    );
    assert_eq!(place.ids(), ["a/b.jpg", "moved.jpg", "z.jpg"].map(str::to_owned).into());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pictures_do_not_wait_for_a_slow_server() {
    let place = Place::new().await;
    let web = Web::start().await;
    let slow = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    // URLs are read in the order of their ids, and this one comes first.
    let mut urls = vec![format!("http://{}/a.gif", slow.local_addr().unwrap())];
    for n in 0..10 {
        web.put(&format!("{n}.gif"), format!("GIF89a1234567{n}"));
        urls.push(web.url(&format!("{n}.gif")).replace("127.0.0.1", "localhost"));
    }
    let mut command = place.omma(&["index"]);
    command.args(&urls);
    let running = tokio::spawn(finished(command));
    let (mut stream, _) = slow.accept().await.unwrap();
    assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
    stream
        .write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 14\r\n\r\nGIF89a")
        .await
        .unwrap();
    until("the other pictures are stored", || place.ids().len() == 10).await;
    stream.write_all(b"abcdefgh").await.unwrap();
    let output = running.await.unwrap();
    assert!(output.status.success() && place.ids().len() == 11, "{output:?}");
}

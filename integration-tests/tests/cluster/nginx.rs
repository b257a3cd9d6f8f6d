//! Tests the REST API and the page behind nginx, with the configuration of the documents, and without each of its parts.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http::{Method, Request};
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use omma_integration_tests::images::{draw, jpeg};
use omma_integration_tests::ports::free_port;
use omma_integration_tests::process::Process;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

use crate::browser::Browser;

const PATIENCE: Duration = Duration::from_secs(60);
const DOCUMENT: &str = include_str!("../../../docs/guides/rest-api.md");
/// Ids as they are sent and as they are stored, with numbers that JavaScript would round to the same.
const IMAGES: [(&str, &str, i64); 2] = [
    ("2024%2Fcup.jpg", "2024/cup.jpg", 1_234_567_890_123_456_789),
    (
        "https:%2F%2Fa%2F..%2Fb%20%231%25%3F",
        "https://a/../b #1%?",
        1_234_567_890_123_456_790,
    ),
];

/// Drops a file of 2 MB on the page.
const DROP: &str = "const dataTransfer = new DataTransfer();
    dataTransfer.items.add(new File([new Uint8Array(2e6)], 'large.jpg', { type: 'image/jpeg' }));
    document.body.dispatchEvent(new DragEvent('drop', { dataTransfer, bubbles: true, cancelable: true }))";

/// `omma`: the HTTP port of a server. `run`: the test's folder.
pub(crate) async fn check(omma: u16, run: &Path) -> Result<()> {
    // The second is not in the path of ordinary users.
    let is_there = |program: &&str| std::process::Command::new(program).arg("-v").output().is_ok();
    let Some(program) = ["nginx", "/usr/sbin/nginx"].into_iter().find(is_there) else {
        omma_test_support::skip("nginx");
        return Ok(());
    };
    let port = free_port()?;
    let file = run.join("nginx.conf");
    std::fs::write(&file, configuration(port, omma)?)?;
    let arguments = vec![
        "-p".into(),
        run.display().to_string(),
        "-c".into(),
        file.display().to_string(),
    ];
    let nginx = Process::new(
        "nginx".to_owned(),
        program.into(),
        arguments,
        run.join("nginx.log"),
        run,
    );
    nginx.start()?;
    let begin = Instant::now();
    while TcpStream::connect(("127.0.0.1", port)).await.is_err() {
        ensure!(
            nginx.ended().is_none() && begin.elapsed() < PATIENCE,
            "{}",
            nginx.log_tail(2_000)
        );
        sleep(Duration::from_millis(20)).await;
    }
    let site = format!("http://127.0.0.1:{port}");
    api(&site).await.with_context(|| nginx.log_tail(2_000))?;
    if let Some(mut browser) = Browser::start(1280, 900).await? {
        page(&mut browser, &site).await?;
        missing_settings(&mut browser, &site).await?;
    }
    nginx.terminate(PATIENCE)
}

/// The documented location, the same for the root, and some with a mistake, each below a path of its own.
fn configuration(port: u16, omma: u16) -> Result<String> {
    let documented = DOCUMENT
        .split("```")
        .find_map(|block| block.strip_prefix("nginx\n"))
        .context("no block")?;
    let at = |path: &str| documented.replace("/omma", path);
    let locations = [
        at("/omma"),
        at(""),
        at("/without-port").replace("$http_host", "$host"),
        at("/small").replace("client_max_body_size", "#"),
        "location /shortest/ { proxy_pass http://127.0.0.1:8080/; }".to_owned(),
        "location = /alone/ { proxy_pass http://127.0.0.1:8080/; }".to_owned(),
    ];
    let locations = locations.join("\n").replace(":8080", &format!(":{omma}"));
    let folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|name| format!("{name}_temp_path {name};"));
    Ok(format!(
        "daemon off; master_process off; pid nginx.own-pid; error_log stderr; events {{}}
         http {{ access_log off; {} server {{ listen 127.0.0.1:{port}; {locations} }} }}",
        folders.concat()
    ))
}

async fn ask(method: Method, url: String, body: impl Into<Bytes>) -> Result<Bytes> {
    let request = Request::builder()
        .method(method)
        .uri(&url)
        .body(Full::new(body.into()))?;
    let (head, body) = Client::builder(TokioExecutor::new())
        .build_http()
        .request(request)
        .await?
        .into_parts();
    let body = body.collect().await?.to_bytes();
    ensure!(head.status.is_success(), "{url}: {} {body:?}", head.status);
    Ok(body)
}

async fn api(site: &str) -> Result<()> {
    ask(Method::PUT, format!("{site}/omma/v1/collections/posts"), "").await?;
    for (seed, (sent, id, post)) in (1..).zip(IMAGES) {
        // Decoders ignore what follows the picture.
        let large = [&jpeg(&draw(seed, 300, 200), 90)?[..], &vec![0; 2 << 20]].concat();
        ask(
            Method::PUT,
            format!("{site}/omma/v1/collections/posts/images/{sent}?post={post}"),
            large,
        )
        .await?;
        // The shortest configuration changes the second id.
        for prefix in ["/omma", "", "/shortest"]
            .into_iter()
            .filter(|prefix| seed == 1 || *prefix != "/shortest")
        {
            let url = format!("{site}{prefix}/v1/collections/posts/images/{sent}");
            let image: Value = serde_json::from_slice(&ask(Method::GET, url.clone(), "").await?)?;
            ensure!(
                image["id"] == id && image["attributes"] == json!({ "post": post }),
                "{url}: {image}"
            );
            ensure!(
                ask(Method::GET, format!("{url}/thumbnail"), "")
                    .await?
                    .starts_with(b"\xff\xd8"),
                "{url}"
            );
        }
    }
    let stream = ask(Method::POST, format!("{site}/omma/v1/collections/posts/ingest"), "").await;
    ensure!(
        stream.as_ref().is_err_and(|error| error.to_string().contains("501")),
        "{stream:?}"
    );
    Ok(())
}

/// The page shows pictures, and large integers are exact in captions, in the viewer, in suggestions and in filters.
async fn page(browser: &mut Browser, site: &str) -> Result<()> {
    // Without the slash, nginx redirects.
    browser
        .open(&format!("{site}/omma?collection=posts&under=post"))
        .await?;
    browser
        .wait("[...document.querySelectorAll('.hit img')].filter((image) => image.naturalWidth).length === 2")
        .await?;
    let captions = "[...document.querySelectorAll('.under')].map((caption) => caption.textContent).join()";
    browser
        .wait(&format!("{captions} === '{},{}'", IMAGES[0].2, IMAGES[1].2))
        .await?;
    let (_, id, post) = IMAGES[1];
    browser.evaluate("document.querySelector('#filter').focus()").await?;
    let suggestion =
        format!("[...document.querySelectorAll('#facets button')].find((b) => b.textContent === '{post}')");
    browser.wait(&format!("Boolean({suggestion})")).await?;
    browser.evaluate(&format!("{suggestion}.click()")).await?;
    browser
        .wait(&format!(
            "[...document.querySelectorAll('.hit')].map(({{ hit }}) => hit.id).join() === '{id}'"
        ))
        .await?;
    browser.evaluate("document.querySelector('.show').click()").await?;
    browser
        .wait(&format!(
            "document.querySelector('#viewer[open] dd').textContent === '{post}'"
        ))
        .await?;
    ensure!(browser.problems.is_empty(), "{:?}", browser.problems);
    Ok(())
}

async fn missing_settings(browser: &mut Browser, site: &str) -> Result<()> {
    // Browsers resolve such names themselves.
    let named = site.replace("127.0.0.1", "pictures.localhost");
    for (site, path, said) in [
        (site, "shortest", "proxy_set_header Host $http_host;"),
        (&named, "omma", "--http-host pictures.localhost"),
        (site, "without-port", "proxy_set_header Host $http_host;"),
        (site, "alone", "all paths below it must lead to Omma"),
    ] {
        browser.open(&format!("{site}/{path}/?collection=posts")).await?;
        browser
            .wait(&format!(
                "location.pathname === '/{path}/' && document.body.innerText.includes('{said}')"
            ))
            .await?;
    }
    browser.open(&format!("{site}/small/?collection=posts")).await?;
    browser.wait("document.querySelectorAll('.hit').length === 2").await?;
    browser.evaluate(DROP).await?;
    browser
        .wait("document.body.innerText.includes('client_max_body_size')")
        .await?;
    Ok(())
}

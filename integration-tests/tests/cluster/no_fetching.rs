//! Servers never connect to a URL that a request names.

use std::io::ErrorKind;
use std::net::TcpListener;

use anyhow::{Result, ensure};
use omma_integration_tests::client::{REQUEST_TIMEOUT, image_with_content};
use omma_integration_tests::cluster::Cluster;
use omma_integration_tests::images::{draw, png};
use omma_proto::attributes::string;
use omma_proto::v1::query::Target;
use omma_proto::v1::{LoadModelRequest, UpdateCollectionRequest};

const COLLECTION: &str = "no_fetching";

#[tokio::test(flavor = "multi_thread")]
async fn no_server_connects_to_a_url_in_a_request() -> Result<()> {
    let cluster = Cluster::shared().await?;
    let client = cluster.client()?;
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let url = format!("http://{}/image.png", listener.local_addr()?);

    // A collection's URL template, an ID and an attribute are only stored.
    client.create(COLLECTION, None).await?;
    let update = UpdateCollectionRequest {
        collection: COLLECTION.to_owned(),
        image_url: Some(format!("{url}?id={{id}}")),
        ..UpdateCollectionRequest::default()
    };
    client.collections().update_collection(update).await?;

    let mut image = image_with_content(&url, png(&draw(1, 64, 64))?);
    image.attributes.insert("url".to_owned(), string(&url));
    client.store(COLLECTION, vec![image], REQUEST_TIMEOUT).await?;
    ensure!(client.get(COLLECTION, &url).await?.is_some());

    // A URL is rejected in an SVG, and in place of an image file or a model.
    let svg = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 64 64'><image href='{url}' width='64' height='64'/></svg>"
    );

    for content in [svg, url.clone()] {
        let image = image_with_content("rejected", content.clone().into());
        let result = client.store(COLLECTION, vec![image], REQUEST_TIMEOUT).await;
        ensure!(result.is_err(), "{content} was stored");
    }

    let as_query = client.search(COLLECTION, Target::Image(url.clone().into()), 1);
    ensure!(as_query.await.is_err(), "a URL was accepted as a query image");

    let as_model = LoadModelRequest {
        model: url,
        ..LoadModelRequest::default()
    };
    ensure!(
        client.models().load_model(as_model).await.is_err(),
        "a URL was loaded as a model"
    );

    // The kernel queues a connection until it is accepted, even if its client has given up.
    listener.set_nonblocking(true)?;
    let connection = listener.accept();
    ensure!(
        connection
            .as_ref()
            .is_err_and(|error| error.kind() == ErrorKind::WouldBlock),
        "a server connected: {connection:?}"
    );
    Ok(())
}

//! Responses fit gRPC's default limit of 4 MiB and report truncation. Omma's client fetches the remainder.

use omma_client::ListOptions;
use omma_client::attributes::string;
use omma_proto::v1::image_service_client::ImageServiceClient;
use omma_proto::v1::search_service_client::SearchServiceClient;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn large_responses_are_split() -> Result<()> {
    const COLLECTION: &str = "in-parts";
    let large = |n| {
        let mut image = image(n);
        image
            .attributes
            .extend((0..6).map(|part| (part.to_string(), string(format!("{n:10000}")))));
        image
    };

    let omma = create_collection(COLLECTION, (0..IMAGE_COUNT).map(large)).await?;
    let channel = Cluster::shared().await?.client()?.channel();
    let mut images = ImageServiceClient::new(channel.clone());
    let mut searches = SearchServiceClient::new(channel);
    let collection = || COLLECTION.to_owned();
    let options = SearchOptions {
        include_attributes: true,
        ..Default::default()
    };

    let ranked = read_pages(&omma, COLLECTION, &query::image_id("0", 0), 1000, "").await?;

    let search = SearchRequest {
        collection: collection(),
        query: Some(query::image_id("0", 100)),
        include_attributes: true,
        ..Default::default()
    };
    ensure!(searches.search(search.clone()).await?.get_ref().truncated);

    let selective_response = searches
        .search(SearchRequest {
            attribute_names: vec!["product".into()],
            ..search
        })
        .await?
        .into_inner();
    ensure!(
        selective_response.hits.len() == 100
            && selective_response
                .hits
                .iter()
                .all(|hit| hit.attributes.keys().eq(["product"]))
    );
    assert_eq!(
        hit_ids(omma.search(COLLECTION, query::image_id("0", 100), &options).await?.hits),
        ranked[..100]
    );

    let queries = vec![query::image_id("0", 40); 2];
    let batch = BatchSearchRequest {
        collection: collection(),
        queries: queries.clone(),
        include_attributes: true,
        ..Default::default()
    };
    ensure!(
        searches
            .batch_search(batch)
            .await?
            .get_ref()
            .results
            .iter()
            .map(|entry| entry.error.is_some())
            .eq([false, true])
    );

    for result in omma.batch_search(COLLECTION, queries, &options).await? {
        assert_eq!(hit_ids(result?.hits), ranked[..40]);
    }

    let recommend_request = RecommendRequest {
        collection: collection(),
        likes: vec!["0".into()],
        k: 80,
        include_attributes: true,
        ..Default::default()
    };
    ensure!(searches.recommend(recommend_request.clone()).await?.get_ref().truncated);
    assert_eq!(counts(&hit_ids(omma.recommend(recommend_request).await?.hits)), [80; 2]);

    let ids: Vec<_> = ranked.iter().flat_map(|id| [id.clone(), "none".to_owned()]).collect();
    let get = BatchGetImagesRequest {
        collection: collection(),
        ids: ids.clone(),
        include_embeddings: true,
        ..Default::default()
    };

    let part = images.batch_get_images(get).await?.into_inner();
    assert_eq!(part.remaining_ids, ids[2 * part.images.len()..]);
    ensure!(
        omma.batch_get_images(COLLECTION, ids, &ReadOptions::default())
            .await?
            .iter()
            .map(|image| &image.id)
            .eq(&ranked)
    );

    let list = ListImagesRequest {
        collection: collection(),
        page_size: 1000,
        ..Default::default()
    };
    ensure!(!images.list_images(list).await?.get_ref().next_page_token.is_empty());

    let mut listed = BTreeSet::new();
    omma.for_each_image(COLLECTION, &ListOptions::default(), |image| listed.insert(image.id))
        .await?;
    assert_eq!(listed.len(), IMAGE_COUNT);

    let attributes = (0..6).map(|part| part.to_string()).collect();
    let count = CountImagesRequest {
        collection: collection(),
        attributes,
        max_values: 1000,
        ..Default::default()
    };
    ensure!(
        images
            .count_images(count)
            .await?
            .get_ref()
            .attributes
            .iter()
            .all(|entry| entry.truncated && entry.values.len() > 50)
    );
    Ok(omma.delete_collection_permanently(COLLECTION).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn embeddings_count_toward_the_limit_with_their_encoded_size() -> Result<()> {
    let client = Cluster::shared().await?.client()?;
    let collection = "long-embeddings".to_owned();
    client.create(&collection, Some(8192)).await?;
    let images = (0..140).map(|n| image_from_embedding(n.to_string(), unit_vector(&mut generator(0, n), 8192)));
    client.store(&collection, images.collect(), TIMEOUT).await?;
    let list = ListImagesRequest {
        collection: collection.clone(),
        page_size: 1000,
        include_embeddings: true,
        ..Default::default()
    };
    ensure!(
        ImageServiceClient::new(client.channel())
            .list_images(list)
            .await?
            .get_ref()
            .images
            .len()
            > 100
    );
    client
        .collections()
        .delete_collection(DeleteCollectionRequest {
            collection,
            purge: true,
            ..Default::default()
        })
        .await?;
    Ok(())
}

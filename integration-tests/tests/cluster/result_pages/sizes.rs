//! Answers fit into the 4 MiB that a client takes by default, say what they lack, and Omma's client fetches that.

use omma_client::ListOptions;
use omma_client::attributes::string;
use omma_proto::v1::image_service_client::ImageServiceClient;
use omma_proto::v1::search_service_client::SearchServiceClient;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn large_answers_come_in_parts() -> Result<()> {
    const NAME: &str = "in-parts";
    let large = |n| {
        let mut image = image(n);
        image
            .attributes
            .extend((0..6).map(|part| (part.to_string(), string(format!("{n:10000}")))));
        image
    };
    let omma = filled(NAME, (0..IMAGES).map(large)).await?;
    let channel = Cluster::shared().await?.client()?.channel();
    let mut images = ImageServiceClient::new(channel.clone());
    let mut searches = SearchServiceClient::new(channel);
    let collection = || NAME.to_owned();
    let options = SearchOptions {
        include_attributes: true,
        ..Default::default()
    };
    let ranked = read_on(&omma, NAME, &query::stored("0", 0), 1000, "").await?;

    let search = SearchRequest {
        collection: collection(),
        query: Some(query::stored("0", 100)),
        include_attributes: true,
        ..Default::default()
    };
    ensure!(searches.search(search.clone()).await?.get_ref().truncated);
    let chosen = searches
        .search(SearchRequest {
            attribute_names: vec!["product".into()],
            ..search
        })
        .await?
        .into_inner();
    ensure!(chosen.hits.len() == 100 && chosen.hits.iter().all(|hit| hit.attributes.keys().eq(["product"])));
    assert_eq!(
        ids_of(omma.search(NAME, query::stored("0", 100), &options).await?.hits),
        ranked[..100]
    );

    let queries = vec![query::stored("0", 40); 2];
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
            .map(|one| one.error.is_some())
            .eq([false, true])
    );
    for found in omma.batch_search(NAME, queries, &options).await? {
        assert_eq!(ids_of(found?.hits), ranked[..40]);
    }

    let liked = RecommendRequest {
        collection: collection(),
        likes: vec!["0".into()],
        k: 80,
        include_attributes: true,
        ..Default::default()
    };
    ensure!(searches.recommend(liked.clone()).await?.get_ref().truncated);
    assert_eq!(counts(&ids_of(omma.recommend(liked).await?.hits)), [80; 2]);

    let ids = Vec::from_iter(ranked.iter().flat_map(|id| [id.clone(), "none".to_owned()]));
    let get = BatchGetImagesRequest {
        collection: collection(),
        ids: ids.clone(),
        include_embeddings: true,
        ..Default::default()
    };
    let part = images.batch_get_images(get).await?.into_inner();
    assert_eq!(part.remaining_ids, ids[2 * part.images.len()..]);
    ensure!(
        omma.batch_get_images(NAME, ids, &ReadOptions::default())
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
    omma.each_image(NAME, &ListOptions::default(), |image| listed.insert(image.id))
        .await?;
    assert_eq!(listed.len(), IMAGES);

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
            .all(|one| one.truncated && one.values.len() > 50)
    );
    Ok(omma.delete_collection(NAME).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn embeddings_count_with_the_size_in_which_they_are_sent() -> Result<()> {
    let client = Cluster::shared().await?.client()?;
    let collection = "long-embeddings".to_owned();
    client.create(&collection, Some(8192)).await?;
    let images = (0..140).map(|n| image_from_embedding(n.to_string(), unit_vector(&mut generator(0, n), 8192)));
    client.store(&collection, images.collect(), PATIENCE).await?;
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
            ..Default::default()
        })
        .await?;
    Ok(())
}

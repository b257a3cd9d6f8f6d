//! Tests object detection through the CLI. The tiny detector has random weights, so it finds boxes in any image.

use anyhow::{Context, Result, ensure};
use omma_client::{ReadOptions, SearchOptions, filter, image_from_content, query};
use omma_proto::v1::weighted_target::Target;
use omma_proto::v1::{DetectedObject, Query};

use crate::home::{Home, SAMPLE_IMAGE_COUNT};

const ADD_DETECTOR: &str = "collection add-model tiny/owlvit --labels dog --min-score 0";

async fn objects(home: &Home, collection: &str, id: &str) -> Result<Vec<DetectedObject>> {
    let omma = home.client().await?;
    Ok(omma.get_image(collection, id, &ReadOptions::default()).await?.objects)
}

#[tokio::test(flavor = "multi_thread")]
async fn labels_are_filtered_counted_subscribed_to_and_restored() -> Result<()> {
    let home = Home::start("objects").await?;
    home.expect_success("index pictures", "")?;
    home.expect_failure("collection add-field objects", "add-model")?;
    home.expect_failure("collection add-model tiny/owlvit", "must list the objects")?;
    home.expect_success(ADD_DETECTOR, "You can now filter by objects")?;
    // No score reaches 1, so this field has a value for each image, but no objects.
    home.expect_success(
        "collection add-model tiny/owlvit --as sure --labels dog --min-score 1 --background",
        "",
    )?;

    let backfilled = objects(&home, "photos", "0.jpg").await?;
    home.expect_success(&format!("list --where objects.dog={}", backfilled.len()), "0.jpg")?;
    home.expect_success("get 0.jpg", "Objects:\n    dog (")?;
    home.expect_success("count --by objects", "dog")?;
    assert_eq!(
        home.json("count --where objects='dog'")?["image_count"],
        SAMPLE_IMAGE_COUNT
    );
    assert_eq!(home.json("count --where sure='dog'")?["image_count"], 0);

    home.expect_success("subscription create dogs --where objects='dog'", "")?;
    home.write_image(77)?;
    home.expect_success("index pictures", "")?;
    home.expect_success("subscription follow dogs --no-wait", "77.jpg")?;
    home.expect_failure("collection drop-model -c photos objects", "subscription")?;
    home.expect_success("subscription delete -c photos dogs", "")?;

    home.expect_success("backup -c photos --to saved", "")?;
    home.expect_success("restore --from saved --as copy", "")?;
    assert_eq!(objects(&home, "copy", "0.jpg").await?, backfilled);

    // Dropping the last field of a model deletes the model.
    for field in ["photos objects", "photos sure", "copy objects", "copy sure"] {
        home.expect_success(&format!("collection drop-model -c {field}"), "")?;
    }
    assert_eq!(objects(&home, "photos", "0.jpg").await?, []);
    home.expect_failure("restore --from saved --as bare", "a detector")?;
    home.expect_success(
        "restore --from saved --as bare --without-models",
        "detection will not run",
    )?;
    home.write_image(78)?;
    home.expect_success("index pictures -c bare", "")?;
    assert_eq!(objects(&home, "bare", "0.jpg").await?, backfilled);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_object_of_a_query_has_the_hits_of_its_box() -> Result<()> {
    let home = Home::start("object-queries").await?;
    home.expect_success("index pictures", "")?;
    home.expect_failure("search pictures/0.jpg --objects", "needs labels")?;
    home.expect_failure("search pictures/0.jpg --objects=dog", "omma model add")?;
    home.expect_success("model add tiny/owlvit", "")?;
    home.expect_success("search --id 0.jpg --objects=dog --max-objects 1", "Object 1: dog")?;
    home.expect_success(
        "search --id 0.jpg --objects=dog --min-object-score 1",
        "no objects were detected",
    )?;
    home.expect_success(ADD_DETECTOR, "")?;

    let omma = home.client().await?;
    let options = SearchOptions {
        include_attributes: true,
        ..SearchOptions::default()
    };
    let search = async |query: Query| omma.search_page("photos", query, &options, "").await;
    let content = std::fs::read(home.folder.join("pictures/0.jpg"))?;
    let whole_image = query::with_filter(query::image(content, 2), filter::ids(["1.jpg", "2.jpg", "3.jpg"]));
    let with_objects = query::with_objects(whole_image.clone(), &[]);

    let response = search(with_objects.clone()).await?;
    assert_eq!(response.hits, search(whole_image.clone()).await?.hits);
    assert_eq!(
        response.hits[0].objects,
        objects(&home, "photos", &response.hits[0].id).await?
    );
    assert_eq!(response.objects.len(), 8);
    for object in response.objects {
        let cropped = query::with_box(whole_image.clone(), object.r#box.context("no box")?);
        assert_eq!(object.hits, search(cropped).await?.hits);
    }

    let second_page = omma
        .search_page("photos", with_objects, &options, &response.next_page_token)
        .await?;
    assert_eq!((second_page.hits.len(), second_page.objects.len()), (1, 0));

    // `max_total` also limits the frames that form the moments of an object.
    let frame = std::fs::read(home.folder.join("pictures/1.jpg"))?;
    let frame_ids = ["clip#t=0.0", "clip#t=1.0", "clip#t=2.0"];
    let frames = frame_ids.map(|id| image_from_content(id, frame.clone()));
    omma.upsert_images("photos", frames.to_vec()).await?;
    let capped = Query {
        moments: true,
        max_total: 2,
        filter: Some(filter::ids(frame_ids)),
        ..query::with_objects(whole_image, &[])
    };
    let response = search(capped).await?;
    let moment = response.objects[0].hits[0].moment.as_ref().context("no moment")?;
    assert_eq!(moment.frame_count, 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn detected_boxes_become_regions_in_backfills_and_writes() -> Result<()> {
    let home = Home::start("object-regions").await?;
    let add_regions = "collection update --regions on --regions-from objects";
    home.expect_success("index pictures", "")?;
    home.expect_failure(add_regions, "must be a field of detected objects")?;
    home.expect_success(ADD_DETECTOR, "")?;
    home.expect_success(add_regions, "")?;
    home.expect_failure("collection drop-model -c photos objects", "needs this one")?;
    home.write_image(77)?;
    home.expect_success("index pictures", "")?;

    let omma = home.client().await?;
    for id in ["0.jpg", "77.jpg"] {
        let content = std::fs::read(home.folder.join("pictures").join(id))?;
        let mut region_boxes = Vec::new();
        let detected = objects(&home, "photos", id).await?;
        for object in &detected {
            // A query with two targets is not verified geometrically, so the box of its hit is that of a region.
            let target = (Target::Image(content.clone().into()), 1.0);
            let mut crop = query::with_filter(query::targets([target.clone(), target], 1), filter::ids([id]));
            for target in &mut crop.targets {
                target.r#box = object.r#box;
            }
            let response = omma.search_page("photos", crop, &SearchOptions::default(), "").await?;
            region_boxes.extend(response.hits[0].r#box);
        }

        let is_detected = |region| detected.iter().any(|object| object.r#box == Some(region));
        ensure!(
            !region_boxes.is_empty() && region_boxes.iter().copied().all(is_detected),
            "{id} has the regions {region_boxes:?}, and the objects {detected:?}"
        );
    }
    Ok(())
}

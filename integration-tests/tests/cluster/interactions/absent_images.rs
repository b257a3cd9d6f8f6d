//! Images whose files are missing, and images that have expired, are remembered through resharding and backups, and
//! follow deletes and updates by filter.

use std::time::SystemTime;

use anyhow::{Result, ensure};
use omma_client::attributes::{string, strings, timestamp};
use omma_client::{ReadOptions, attribute_update, filter, image_from_content};
use omma_proto::v1::{BoundingBox, NewImage, UpdateMatchingImagesRequest};
use tokio::time::{Duration, sleep, timeout};

use super::{TIMEOUT, store};
use crate::home::Home;
use crate::jobs::gate::hold_jobs;

#[tokio::test(flavor = "multi_thread")]
async fn absent_images_survive_resharding_and_a_restore_unless_they_are_deleted() -> Result<()> {
    let home = Home::start("absent_images").await?;
    let pictures = home.folder.join("pictures");
    let omma = home.client().await?;
    home.expect_success("collection create -c photos --expiry-attribute until --regions on", "")?;
    home.expect_success("index pictures", "6 new")?;

    let with_box = NewImage {
        boxes: vec![BoundingBox {
            left: 0.25,
            top: 0.25,
            width: 0.5,
            height: 0.5,
        }],
        ..image_from_content("0.jpg", std::fs::read(pictures.join("0.jpg"))?)
    };
    store(&omma, "photos", vec![with_box]).await?;
    for n in 0..4 {
        home.expect_success(&format!("update -c photos {n}.jpg --set owner=o{n}"), "")?;
        std::fs::rename(pictures.join(format!("{n}.jpg")), home.folder.join(format!("{n}.jpg")))?;
    }
    home.expect_success("update -c photos 4.jpg --set until=2001-01-01T00:00:00Z", "")?;
    home.expect_success("index pictures --prune=most", "1 expired")?;
    let sweep = async {
        while omma.get_collection("photos").await?.image_count() > 1 {
            sleep(Duration::from_millis(100)).await;
        }
        anyhow::Ok(())
    };
    timeout(TIMEOUT, sweep).await??;

    home.expect_success("cluster groups 3", "")?;
    home.expect_success("delete -c photos 1.jpg", "")?;
    home.expect_success("delete -c photos --where owner='o2'", "")?;
    home.expect_success("update -c photos --where owner='o3' --set owner=new", "")?;
    home.expect_success("backup -c photos --to backup", "")?;
    home.expect_success("restore --from backup --as restored", "")?;

    for n in 0..4 {
        std::fs::rename(home.folder.join(format!("{n}.jpg")), pictures.join(format!("{n}.jpg")))?;
    }
    // This machine has no sync state for the restored collection.
    for collection in ["photos", "restored"] {
        home.expect_success(
            &format!("index pictures -c {collection}"),
            "4 new, 1 unchanged, 1 expired",
        )?;
        let ids = (0..5).map(|n| format!("{n}.jpg")).collect();
        let images = omma.batch_get_images(collection, ids, &ReadOptions::default()).await?;
        let owners: Vec<_> = images
            .iter()
            .map(|image| image.attributes.get("owner").cloned())
            .collect();
        assert_eq!(
            owners,
            [Some(string("o0")), None, None, Some(string("new"))],
            "{collection}"
        );
        ensure!(images[0].file_attributes.get("boxes") == Some(&strings(["0.25,0.25,0.5,0.5"])));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn files_that_move_while_jobs_are_unfinished_are_ordered_after_the_jobs() -> Result<()> {
    let home = Home::start("absent_images_and_jobs").await?;
    let omma = home.client().await?;
    let rename = |from: &str, to: &str| std::fs::rename(home.folder.join(from), home.folder.join(to));
    home.expect_success("index pictures", "6 new")?;
    home.expect_success("update -c photos --all --set owner=old", "")?;
    home.expect_success("update -c photos 1.jpg --set owner=ada", "")?;
    rename("pictures/0.jpg", "0.jpg")?;
    rename("pictures/1.jpg", "1.jpg")?;
    home.expect_success("index pictures --prune=most", "")?;

    let gate = hold_jobs(&omma, "photos").await?;
    omma.start_deletion("photos", filter::parse("owner = 'ada'")?).await?;
    let update = UpdateMatchingImagesRequest {
        collection: "photos".into(),
        all_images: true,
        set: [("owner".into(), string("new"))].into(),
        ..Default::default()
    };
    let last_job = omma.start_update(update).await?.job_id;

    // Two files return, one is renamed, and one goes missing after a later write.
    home.expect_success("update -c photos 3.jpg --set owner=later", "")?;
    rename("0.jpg", "pictures/0.jpg")?;
    rename("1.jpg", "pictures/1.jpg")?;
    rename("pictures/2.jpg", "pictures/renamed.jpg")?;
    rename("pictures/3.jpg", "3.jpg")?;
    home.expect_success("index pictures --prune=most", "")?;
    omma.cancel_job(gate).await?;
    omma.wait_for_job(last_job, |_| {}).await?;
    rename("3.jpg", "pictures/3.jpg")?;
    home.expect_success("index pictures --prune=most", "")?;

    let ids = ["0.jpg", "1.jpg", "2.jpg", "renamed.jpg", "3.jpg"].map(String::from);
    let images = omma
        .batch_get_images("photos", ids.into(), &ReadOptions::default())
        .await?;
    let owners: Vec<_> = images
        .iter()
        .map(|image| (image.id.as_str(), image.attributes.get("owner").cloned()))
        .collect();
    let expected = [
        ("0.jpg", Some(string("new"))),
        ("1.jpg", None),
        ("renamed.jpg", Some(string("new"))),
        ("3.jpg", Some(string("later"))),
    ];
    assert_eq!(owners, expected);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_image_does_not_expire_if_a_job_that_keeps_it_was_accepted_in_time() -> Result<()> {
    let home = Home::start("expiry_and_jobs").await?;
    let omma = home.client().await?;
    for collection in ["kept", "control"] {
        home.expect_success(
            &format!("collection create -c {collection} --expiry-attribute until"),
            "",
        )?;
        home.expect_success(&format!("index pictures -c {collection}"), "6 new")?;
    }
    let gate = hold_jobs(&omma, "kept").await?;

    let until = timestamp((SystemTime::now() + Duration::from_secs(10)).into());
    let expire = || vec![attribute_update("0.jpg", [("until", until.clone())])];
    omma.update_attributes("kept", expire()).await?.remove(0).result?;
    let keep = UpdateMatchingImagesRequest {
        collection: "kept".into(),
        all_images: true,
        remove: vec!["until".into()],
        ..Default::default()
    };
    let job_id = omma.start_update(keep).await?.job_id;
    omma.update_attributes("control", expire()).await?.remove(0).result?;

    let sweep = async {
        while omma.get_collection("control").await?.image_count() == 6 {
            sleep(Duration::from_millis(100)).await;
        }
        anyhow::Ok(())
    };
    timeout(TIMEOUT, sweep).await??;
    omma.cancel_job(gate).await?;
    omma.wait_for_job(job_id, |_| {}).await?;

    let image = omma.get_image("kept", "0.jpg", &ReadOptions::default()).await?;
    ensure!(image.attributes.is_empty(), "{image:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unfinished_update_delays_the_expiry_of_only_the_images_that_it_selects() -> Result<()> {
    let home = Home::start("expiry_and_selection").await?;
    let omma = home.client().await?;
    home.expect_success("collection create -c photos --expiry-attribute until", "")?;
    home.expect_success("index pictures", "6 new")?;
    let gate = hold_jobs(&omma, "photos").await?;

    let until = timestamp((SystemTime::now() + Duration::from_secs(10)).into());
    let expire = |id, owner| attribute_update(id, [("until", until.clone()), ("owner", string(owner))]);
    let updates = vec![expire("0.jpg", "ann"), expire("1.jpg", "bob")];
    for update in omma.update_attributes("photos", updates).await? {
        update.result?;
    }
    let keep = UpdateMatchingImagesRequest {
        collection: "photos".into(),
        filter: Some(filter::equals("owner", string("ann"))),
        remove: vec!["until".into()],
        ..Default::default()
    };
    let job_id = omma.start_update(keep).await?.job_id;
    // The job's filter matches this image too, but the write comes after the job.
    let later_write = vec![expire("2.jpg", "ann")];
    omma.update_attributes("photos", later_write).await?.remove(0).result?;

    let sweep = async {
        while omma.get_collection("photos").await?.image_count() > 4 {
            sleep(Duration::from_millis(100)).await;
        }
        anyhow::Ok(())
    };
    timeout(TIMEOUT, sweep).await??;
    omma.cancel_job(gate).await?;
    omma.wait_for_job(job_id, |_| {}).await?;

    let image = omma.get_image("photos", "0.jpg", &ReadOptions::default()).await?;
    assert_eq!(image.attributes, [("owner".to_owned(), string("ann"))].into());
    assert_eq!(omma.get_collection("photos").await?.image_count(), 4);
    Ok(())
}

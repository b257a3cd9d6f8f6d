//! Images whose files are missing, and images that have expired, are remembered through resharding and backups, and
//! follow deletes and updates by filter.

use anyhow::{Result, ensure};
use omma_client::attributes::{string, strings};
use omma_client::{ReadOptions, image_from_content};
use omma_proto::v1::{BoundingBox, NewImage};
use tokio::time::{Duration, sleep, timeout};

use super::{TIMEOUT, store};
use crate::home::Home;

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

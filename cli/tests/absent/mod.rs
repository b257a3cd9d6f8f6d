//! Tests files that disappear and return, files whose images have expired, and writes of other clients during a rename.

use omma_client::attributes::integer;
use omma_client::image_from_content;
use omma_client::proto::{Absence, NewImage};

use super::folders::{create_video, id_set};
use super::*;

impl Fixture {
    /// Indexes three files, and `usb/a.jpg` with the attributes in `table`.
    async fn with_disk(table: &str) -> Self {
        let fixture = Self::new().await;
        fixture.folder("album/usb");
        for name in ["1.jpg", "2.jpg", "3.jpg", "usb/a.jpg"] {
            fixture.write(name, name);
        }
        std::fs::write(fixture.disk.path().join("table.csv"), table).unwrap();
        fixture.run(&["index", "album", "--attributes", "table.csv"]).await;
        fixture
    }

    async fn prune(&self) -> Value {
        let (report, code) = self.run(&["index", "album", "--prune"]).await;
        assert_eq!(code, Some(0), "{report}");
        report
    }

    fn forget_earlier_runs(&self) {
        std::fs::remove_dir_all(self.disk.path().join("cache")).unwrap();
    }

    fn absence(&self, id: &str) -> Option<Absence> {
        let image = self.server.state.lock().store.stored_or_absent_image("photos", id);
        image.map(|image| image.absence())
    }
}

const PRICE: &str = "id,price\nusb/a.jpg,7\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_that_returns_gets_its_attributes_back() {
    for scenario in [
        "same name",
        "mount point",
        "other machine",
        "other name",
        "copied meanwhile",
        "after a twin",
    ] {
        let fixture = Fixture::with_disk(PRICE).await;
        fixture.rename("album/usb", "away");
        if scenario == "mount point" {
            fixture.folder("album/usb");
        }
        fixture.prune().await;
        assert_eq!(fixture.ids(), id_set(&["1.jpg", "2.jpg", "3.jpg"]), "{scenario}");

        match scenario {
            "other machine" => fixture.forget_earlier_runs(),
            "copied meanwhile" | "after a twin" => {
                fixture.write("twin.jpg", "usb/a.jpg");
                fixture.prune().await;
                if scenario == "after a twin" {
                    fixture.remove("twin.jpg");
                    fixture.prune().await;
                }
            }
            _ => {}
        }
        let folder = if scenario == "other name" { "disk" } else { "usb" };
        fixture.rename("away", &format!("album/{folder}"));
        fixture.prune().await;
        assert_eq!(
            fixture.attribute(&format!("{folder}/a.jpg"), "price").await,
            7,
            "{scenario}"
        );
        assert_ne!(fixture.absence("usb/a.jpg"), Some(Absence::Missing), "{scenario}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_same_file_gets_attributes_that_were_not_deleted() {
    for (content, is_deleted) in [("usb/a.jpg", true), ("usb/a.jpg, or not", false)] {
        let fixture = Fixture::with_disk(PRICE).await;
        fixture.remove("usb/a.jpg");
        fixture.prune().await;
        if is_deleted {
            fixture.run(&["delete", "-c", "photos", "usb/a.jpg"]).await;
        }
        fixture.write("usb/a.jpg", content);
        assert_eq!(fixture.prune().await["created"], 1);
        assert_eq!(fixture.attribute("usb/a.jpg", "price").await, Value::Null);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_that_takes_the_id_of_a_missing_image_ends_its_attributes() {
    for (is_back_in_time, price) in [(true, json!(7)), (false, Value::Null)] {
        let fixture = Fixture::with_disk(PRICE).await;
        fixture.rename("album/usb/a.jpg", "away.jpg");
        fixture.prune().await;
        fixture.write("usb/a.jpg", "another picture");
        if !is_back_in_time {
            fixture.prune().await;
        }

        fixture.rename("away.jpg", "album/back.jpg");
        fixture.prune().await;
        assert_eq!(fixture.attribute("back.jpg", "price").await, price);
        assert_eq!(fixture.attribute("usb/a.jpg", "price").await, Value::Null);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_video_that_returns_under_another_name_gets_its_attributes_back() {
    let fixture = Fixture::with_disk("id,price\nusb/clip.mp4,7\n").await;
    let scenes = "color=red:s=64x64:r=5:d=2[a];color=blue:s=64x64:r=5:d=2[b];[a][b]concat";
    if !create_video(
        &fixture.disk.path().join("album/usb/clip.mp4"),
        &[scenes, "-c:v", "mpeg4"],
    ) {
        return omma_test_support::skip("ffmpeg");
    }
    fixture.run(&["index", "album", "--attributes", "table.csv"]).await;

    for (from, to) in [("usb", "usb"), ("usb", "disk")] {
        fixture.rename(&format!("album/{from}"), "away");
        assert_eq!(fixture.prune().await["deleted"], 3);
        fixture.rename("away", &format!("album/{to}"));
        fixture.prune().await;
        assert_eq!(fixture.attribute(&format!("{to}/clip.mp4#t=2.0"), "price").await, 7);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pass_keeps_what_other_clients_write_meanwhile() {
    let fixture = Fixture::with_disk(PRICE).await;
    fixture.rename("album/usb/a.jpg", "album/b.jpg");
    let repriced = NewImage {
        attributes: [("sale".to_owned(), integer(5))].into(),
        ..image_from_content("usb/a.jpg", &b"usb/a.jpg"[..])
    };
    fixture.server.state.lock().faults.concurrent_writes = vec![repriced, image_from_content("theirs", &b"theirs"[..])];
    fixture.run(&["index", "album", "--prune=all"]).await;

    assert_eq!(fixture.ids(), id_set(&["1.jpg", "2.jpg", "3.jpg", "b.jpg", "theirs"]));
    assert_eq!(
        fixture.run(&["get", "b.jpg"]).await.0["images"][0]["attributes"],
        json!({ "sale": 5 })
    );
    assert_eq!(fixture.absence("usb/a.jpg"), None, "a rename leaves nothing behind");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_image_is_stored_again_only_on_request() {
    for scenario in ["--include-expired", "later time", "edited"] {
        let fixture = Fixture::with_disk("id,until\nusb/a.jpg,2001-01-01\n").await;
        fixture.server.state.lock().store.set_expiry("photos", "until");
        // The fake server does not read the clock.
        let expire = |id| {
            fixture
                .server
                .state
                .lock()
                .store
                .make_absent("photos", id, Absence::Expired)
        };
        let counts = async || select_fields(&fixture.prune().await, &["created", "expired"]);
        expire("usb/a.jpg");
        assert_eq!(counts().await, json!([0, 1]));
        fixture.forget_earlier_runs();
        assert_eq!(counts().await, json!([0, 1]));

        // A file that returns or is renamed is sent with its old expiry time.
        fixture.rename("album/usb", "away");
        fixture.prune().await;
        assert_eq!(fixture.absence("usb/a.jpg"), Some(Absence::Missing));
        for (from, to, id) in [
            ("away", "album/usb", "usb/a.jpg"),
            ("album/usb", "album/disk", "disk/a.jpg"),
        ] {
            fixture.rename(from, to);
            assert_eq!(counts().await, json!([0, 1]), "{to}");
            assert_eq!(expire(id), 1);
        }

        std::fs::write(
            fixture.disk.path().join("table.csv"),
            "id,until\ndisk/a.jpg,2100-01-01\n",
        )
        .unwrap();
        let flags = match scenario {
            "later time" => &["--attributes", "table.csv"][..],
            "edited" => {
                fixture.write("disk/a.jpg", "edited");
                &[]
            }
            flag => &[flag],
        };
        let (report, _) = fixture.run(&[&["index", "album"], flags].concat()).await;
        assert_eq!(
            select_fields(&report, &["created", "expired"]),
            json!([1, 0]),
            "{scenario}"
        );
    }
}

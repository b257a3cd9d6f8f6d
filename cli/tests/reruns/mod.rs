//! Tests repeated runs of `omma index`: corrected attribute files, an omitted `--prefix`, renames and re-encoding.

use super::*;

impl Fixture {
    fn write_table(&self, text: &str) {
        std::fs::write(self.disk.path().join("table.csv"), text).unwrap();
    }

    /// Indexes the album with table.csv, and returns stderr.
    async fn index_with_table(&self, extra_args: &[&str]) -> String {
        let output =
            run_to_completion(self.omma(&[&["index", "album", "--attributes", "table.csv"], extra_args].concat()))
                .await;
        assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
        text(&output.stderr)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrected_table_has_the_types_of_its_cells() {
    let fixture = Fixture::new().await;
    for name in ["a.jpg", "b.jpg", "c.jpg"] {
        fixture.write(name, name);
    }
    for replace in [&[][..], &["--replace-attributes"]] {
        fixture.write_table("id,taken,price,sold\na.jpg,01/02/2024,5,ja\nb.jpg,03/04/2024,cheap,nein\n");
        fixture.index_with_table(&[]).await;
        assert_eq!(fixture.attribute("a.jpg", "price").await, "5");
        fixture.write_table("id,taken,price,sold\na.jpg,2024-02-01,5,true\nb.jpg,2024-04-03,6,false\n");
        let stderr = fixture.index_with_table(replace).await;
        assert!(
            stderr.contains("taken is timestamp; price is integer; sold is bool"),
            "{stderr}"
        );
        assert!(!stderr.contains("matches only one of the types"), "{stderr}");
        assert_eq!(fixture.attribute("a.jpg", "price").await, 5);
        fixture.write_table("id,taken:string,price:string,sold:string\na.jpg,x,x,x\nb.jpg,x,x,x\n");
        fixture.index_with_table(&[]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_table_has_the_types_of_the_first() {
    let fixture = Fixture::new().await;
    for name in ["a.jpg", "b.jpg", "c.jpg"] {
        fixture.write(name, name);
    }
    fixture.write_table("id,sku\na.jpg,00417\nb.jpg,00418\n");
    fixture.index_with_table(&[]).await;

    // One of the old values stays.
    fixture.write_table("id,sku\na.jpg,417\nc.jpg,419\n");
    let stderr = fixture.index_with_table(&[]).await;
    assert!(
        stderr.contains("sku is string (its type for b.jpg in photos; name the column sku:integer to change that)"),
        "{stderr}"
    );
    assert_eq!(fixture.attribute("c.jpg", "sku").await, "419");
    for (header, replace) in [("sku:integer", &[][..]), ("sku", &["--replace-attributes"])] {
        fixture.write_table(&format!("id,{header}\na.jpg,417\nc.jpg,419\n"));
        let stderr = fixture.index_with_table(replace).await;
        assert!(
            stderr.contains("sku is a number in table.csv, but a string in photos, such as \"00418\""),
            "{stderr}"
        );
        assert_eq!(fixture.attribute("c.jpg", "sku").await, 419);
        fixture.write_table("id,sku:string\na.jpg,417\nc.jpg,419\n");
        fixture.index_with_table(&[]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn omitted_prefix_is_reused() {
    let fixture = Fixture::new().await;
    std::fs::create_dir(fixture.disk.path().join("album/2024")).unwrap();
    for name in ["a.jpg", "2024/b.jpg"] {
        fixture.write(name, name);
    }
    fixture.run(&["index", "album", "--prefix", "p/"]).await;
    let expected_ids = ["p/a.jpg", "p/2024/b.jpg"].map(str::to_owned).into();
    for part in ["album", "album/2024", "album/a.jpg", "album/2024/b.jpg"] {
        let output = run_to_completion(fixture.omma(&["index", part])).await;
        let stderr = text(&output.stderr);
        assert!(
            stderr.contains("IDs begin with p/, as in earlier runs"),
            "{part}: {stderr}"
        );
        assert_eq!(fixture.ids(), expected_ids, "{part}: {stderr}");
    }

    std::fs::rename(fixture.disk.path().join("album"), fixture.disk.path().join("renamed")).unwrap();
    fixture.run(&["index", "renamed"]).await;
    assert_eq!(fixture.ids(), expected_ids, "the folder was renamed");

    // An explicit different prefix is used, with a warning.
    for (prefix, count) in [("q/", 4), ("", 6)] {
        let output = run_to_completion(fixture.omma(&["index", "renamed", "--prefix", prefix])).await;
        let stderr = text(&output.stderr);
        assert!(
            stderr.contains("photos may now contain each image twice"),
            "{prefix}: {stderr}"
        );
        assert_eq!(fixture.ids().len(), count, "{prefix}: {stderr}");
    }
    let output = run_to_completion(fixture.omma(&["index", "renamed"])).await;
    assert_eq!((text(&output.stderr).as_str(), fixture.ids().len()), ("", 6));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_images_are_encoded_again_on_request() {
    let fixture = Fixture::new().await;
    for name in ["a.jpg", "b.jpg"] {
        fixture.write(name, name);
    }
    fixture.write_table("id,price\na.jpg,5\n");
    fixture.index_with_table(&[]).await;
    for (flags, expected) in [
        (&["index", "album"][..], json!([2, 0])),
        (&["index", "album", "--reencode"], json!([0, 2])),
    ] {
        let (report, code) = fixture.run(flags).await;
        assert_eq!(
            (select_fields(&report, &["unchanged", "reencoded"]), code),
            (expected, Some(0)),
            "{report}"
        );
    }
    assert_eq!(fixture.attribute("a.jpg", "price").await, 5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renamed_copies_of_an_image_keep_their_own_attributes() {
    let fixture = Fixture::new().await;
    let set_time = |name: &str, seconds| {
        let file = std::fs::File::options()
            .append(true)
            .open(fixture.disk.path().join("album").join(name))
            .unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds))
            .unwrap();
    };
    let rename = |from: [&str; 2], to: [&str; 2]| {
        for n in 0..2 {
            fixture.rename(&format!("album/{}", from[n]), &format!("album/{}", to[n]));
        }
    };
    let prices = async |[one, other]: [&str; 2]| {
        let (response, _) = fixture.run(&["get", one, other]).await;
        [0, 1].map(|n| response["images"][n]["attributes"]["price"].clone())
    };

    let first = ["a.jpg", "b.jpg"];
    let second = ["d.jpg", "c.jpg"];
    let third = ["e.jpg", "f.jpg"];
    for (name, seconds) in first.into_iter().zip(1..) {
        fixture.write(name, "one picture");
        set_time(name, seconds);
    }
    fixture.write_table("id,price\na.jpg,10\nb.jpg,99\n");
    fixture.index_with_table(&[]).await;
    rename(first, second);
    assert_eq!(fixture.run(&["index", "album", "--prune"]).await.0["deleted"], 2);
    assert_eq!(prices(second).await, [10, 99]);

    // With the same modification time, the copies are indistinguishable.
    for name in second {
        set_time(name, 3);
    }
    fixture.run(&["index", "album"]).await;
    rename(second, third);
    let (report, code) = fixture.run(&["index", "album", "--prune"]).await;
    assert_eq!(
        (select_fields(&report, &["created", "deleted"]), code),
        (json!([0, 0]), Some(1)),
        "{report}"
    );
    assert!(
        report["failed"][0]["reason"]
            .as_str()
            .unwrap()
            .contains("matches both c.jpg and d.jpg"),
        "{report}"
    );
    fixture.write_table("id,price\ne.jpg,10\nf.jpg,99\n");
    fixture.index_with_table(&["--prune"]).await;
    assert_eq!((prices(third).await, fixture.ids().len()), ([json!(10), json!(99)], 2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_attributes_of_a_video_follow_it_when_it_is_edited_or_renamed() {
    let fixture = Fixture::new().await;
    let write = |colors: &[&str]| {
        let scenes: String = colors
            .iter()
            .map(|color| format!("color={color}:s=64x64:r=5:d=2[{color}];"))
            .collect();
        let source = format!("{scenes}[{}]concat=n={}", colors.join("]["), colors.len());
        folders::create_video(&fixture.disk.path().join("album/a.mp4"), &[&source, "-c:v", "mpeg4"])
    };
    let owned_by_ada = async || {
        let mut ids = Vec::new();
        for id in fixture.ids() {
            if fixture.attribute(&id, "owner").await == "Ada" {
                ids.push(id);
            }
        }
        ids
    };

    if !write(&["red", "blue"]) {
        return omma_test_support::skip("ffmpeg");
    }
    fixture.write_table("id,owner\na.mp4,Ada\n");
    fixture.index_with_table(&[]).await;
    assert!(write(&["red", "blue", "white"]));
    fixture.run(&["index", "album"]).await;
    assert_eq!(owned_by_ada().await, ["a.mp4#t=0.0", "a.mp4#t=2.0", "a.mp4#t=4.0"]);
    fixture.rename("album/a.mp4", "album/b.mp4");
    assert!(write(&["black", "yellow"]));
    fixture.run(&["index", "album"]).await;
    assert_eq!(owned_by_ada().await, ["b.mp4#t=0.0", "b.mp4#t=2.0", "b.mp4#t=4.0"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_attributes_of_an_unpruned_old_name_are_not_inherited() {
    let fixture = Fixture::new().await;
    fixture.folder("album/sub");
    for name in ["a.jpg", "other.jpg", "sub/other.jpg"] {
        fixture.write(name, name);
    }
    let set_price = async |id: &str, price: i64| {
        fixture.write_table(&format!("id,price\n{id},{price}\n"));
        fixture.index_with_table(&[]).await;
    };
    set_price("a.jpg", 0).await;

    let moves = [
        ("a.jpg", "b.jpg", ""),
        ("b.jpg", "c.jpg", ""),
        ("c.jpg", "a.jpg", ""),
        ("a.jpg", "sub/d.jpg", "sub"),
    ];
    for (price, (from, to, indexed)) in (0..).zip(moves) {
        fixture.rename(&format!("album/{from}"), &format!("album/{to}"));
        fixture.run(&["index", &format!("album/{indexed}")]).await;
        assert_eq!(fixture.attribute(to, "price").await, price, "{from} to {to}");
        set_price(to, price + 1).await;
    }
    fixture.write("a.jpg", "a new picture");
    assert_eq!(fixture.run(&["index", "album", "--prune"]).await.0["replaced"], 1);
    assert_eq!(fixture.attribute("a.jpg", "price").await, Value::Null);
}

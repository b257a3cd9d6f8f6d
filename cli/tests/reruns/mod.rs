//! `omma index` after earlier runs: a corrected table, a forgotten `--prefix`, renamed copies and videos, and pictures
//! that are encoded again.

use super::*;

impl Place {
    fn table(&self, text: &str) {
        std::fs::write(self.disk.path().join("table.csv"), text).unwrap();
    }

    /// Indexes with the table and returns what is said of it.
    async fn index_with_table(&self, more: &[&str]) -> String {
        let output = finished(self.omma(&[&["index", "album", "--attributes", "table.csv"], more].concat())).await;
        assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
        text(&output.stderr)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrected_table_has_the_types_of_its_cells() {
    let place = Place::new().await;
    for name in ["a.jpg", "b.jpg", "c.jpg"] {
        place.write(name, name);
    }
    for replace in [&[][..], &["--replace-attributes"]] {
        place.table("id,taken,price,sold\na.jpg,01/02/2024,5,ja\nb.jpg,03/04/2024,cheap,nein\n");
        place.index_with_table(&[]).await;
        assert_eq!(place.attribute("a.jpg", "price").await, "5");
        place.table("id,taken,price,sold\na.jpg,2024-02-01,5,true\nb.jpg,2024-04-03,6,false\n");
        let said = place.index_with_table(replace).await;
        assert!(
            said.contains("taken is timestamp; price is integer; sold is bool"),
            "{said}"
        );
        assert!(!said.contains("finds only one of them"), "{said}");
        assert_eq!(place.attribute("a.jpg", "price").await, 5);
        place.table("id,taken:string,price:string,sold:string\na.jpg,x,x,x\nb.jpg,x,x,x\n");
        place.index_with_table(&[]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_table_has_the_types_of_the_first() {
    let place = Place::new().await;
    for name in ["a.jpg", "b.jpg", "c.jpg"] {
        place.write(name, name);
    }
    place.table("id,sku\na.jpg,00417\nb.jpg,00418\n");
    place.index_with_table(&[]).await;
    // One of the old values stays.
    place.table("id,sku\na.jpg,417\nc.jpg,419\n");
    let said = place.index_with_table(&[]).await;
    assert!(
        said.contains("sku is string (as for b.jpg in photos; call it sku:integer to change that)"),
        "{said}"
    );
    assert_eq!(place.attribute("c.jpg", "sku").await, "419");
    for (header, replace) in [("sku:integer", &[][..]), ("sku", &["--replace-attributes"])] {
        place.table(&format!("id,{header}\na.jpg,417\nc.jpg,419\n"));
        let said = place.index_with_table(replace).await;
        assert!(
            said.contains("sku is a number in table.csv, but a text in photos, such as \"00418\""),
            "{said}"
        );
        assert_eq!(place.attribute("c.jpg", "sku").await, 419);
        place.table("id,sku:string\na.jpg,417\nc.jpg,419\n");
        place.index_with_table(&[]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forgotten_prefix_holds() {
    let place = Place::new().await;
    std::fs::create_dir(place.disk.path().join("album/2024")).unwrap();
    for name in ["a.jpg", "2024/b.jpg"] {
        place.write(name, name);
    }
    place.run(&["index", "album", "--prefix", "p/"]).await;
    let both = ["p/a.jpg", "p/2024/b.jpg"].map(str::to_owned).into();
    for part in ["album", "album/2024", "album/a.jpg", "album/2024/b.jpg"] {
        let output = finished(place.omma(&["index", part])).await;
        let said = text(&output.stderr);
        assert!(said.contains("ids begin with p/, as in earlier runs"), "{part}: {said}");
        assert_eq!(place.ids(), both, "{part}: {said}");
    }
    std::fs::rename(place.disk.path().join("album"), place.disk.path().join("pictures")).unwrap();
    place.run(&["index", "pictures"]).await;
    assert_eq!(place.ids(), both, "the folder was renamed");
    // Who says another one gets it, and is told.
    for (prefix, count) in [("q/", 4), ("", 6)] {
        let output = finished(place.omma(&["index", "pictures", "--prefix", prefix])).await;
        let said = text(&output.stderr);
        assert!(
            said.contains("photos may have its pictures twice now"),
            "{prefix}: {said}"
        );
        assert_eq!(place.ids().len(), count, "{prefix}: {said}");
    }
    let output = finished(place.omma(&["index", "pictures"])).await;
    assert_eq!((text(&output.stderr).as_str(), place.ids().len()), ("", 6));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_pictures_are_encoded_again_on_request() {
    let place = Place::new().await;
    for name in ["a.jpg", "b.jpg"] {
        place.write(name, name);
    }
    place.table("id,price\na.jpg,5\n");
    place.index_with_table(&[]).await;
    for (flags, expected) in [
        (&["index", "album"][..], json!([2, 0])),
        (&["index", "album", "--reencode"], json!([0, 2])),
    ] {
        let (report, code) = place.run(flags).await;
        assert_eq!(
            (some(&report, &["unchanged", "reencoded"]), code),
            (expected, Some(0)),
            "{report}"
        );
    }
    assert_eq!(place.attribute("a.jpg", "price").await, 5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renamed_copies_of_a_picture_keep_their_own_attributes() {
    let place = Place::new().await;
    let set_time = |name: &str, seconds| {
        let file = std::fs::File::options()
            .append(true)
            .open(place.disk.path().join("album").join(name))
            .unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds))
            .unwrap();
    };
    let rename = |from: [&str; 2], to: [&str; 2]| {
        (0..2).for_each(|n| place.rename(&format!("album/{}", from[n]), &format!("album/{}", to[n])));
    };
    let prices = async |[one, other]: [&str; 2]| {
        let (got, _) = place.run(&["get", one, other]).await;
        [0, 1].map(|n| got["images"][n]["attributes"]["price"].clone())
    };
    let [first, second, third] = [["a.jpg", "b.jpg"], ["d.jpg", "c.jpg"], ["e.jpg", "f.jpg"]];
    for (name, seconds) in first.into_iter().zip(1..) {
        place.write(name, "one picture");
        set_time(name, seconds);
    }
    place.table("id,price\na.jpg,10\nb.jpg,99\n");
    place.index_with_table(&[]).await;
    rename(first, second);
    assert_eq!(place.run(&["index", "album", "--prune"]).await.0["deleted"], 2);
    assert_eq!(prices(second).await, [10, 99]);

    // With one time, nothing tells them apart.
    second.iter().for_each(|name| set_time(name, 3));
    place.run(&["index", "album"]).await;
    rename(second, third);
    let (report, code) = place.run(&["index", "album", "--prune"]).await;
    assert_eq!(
        (some(&report, &["created", "deleted", "kept"]), code),
        (json!([0, 0, 2]), Some(1)),
        "{report}"
    );
    assert!(
        report["failed"][0]["reason"]
            .as_str()
            .unwrap()
            .contains("c.jpg or d.jpg"),
        "{report}"
    );
    place.table("id,price\ne.jpg,10\nf.jpg,99\n");
    place.index_with_table(&["--prune"]).await;
    assert_eq!((prices(third).await, place.ids().len()), ([json!(10), json!(99)], 2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_attributes_of_a_video_follow_it_when_it_is_edited_or_renamed() {
    let place = Place::new().await;
    let write = |colors: &[&str]| {
        let scenes: String = colors
            .iter()
            .map(|color| format!("color={color}:s=64x64:r=5:d=2[{color}];"))
            .collect();
        let source = format!("{scenes}[{}]concat=n={}", colors.join("]["), colors.len());
        folders::video(&place.disk.path().join("album/a.mp4"), &[&source, "-c:v", "mpeg4"])
    };
    let owned_by_ada = async || {
        let mut ids = Vec::new();
        for id in place.ids() {
            ids.extend((place.attribute(&id, "owner").await == "Ada").then_some(id));
        }
        ids
    };
    if !write(&["red", "blue"]) {
        return omma_test_support::skip("ffmpeg");
    }
    place.table("id,owner\na.mp4,Ada\n");
    place.index_with_table(&[]).await;
    assert!(write(&["red", "blue", "white"]));
    place.run(&["index", "album"]).await;
    assert_eq!(owned_by_ada().await, ["a.mp4#t=0.0", "a.mp4#t=2.0", "a.mp4#t=4.0"]);
    place.rename("album/a.mp4", "album/b.mp4");
    assert!(write(&["black", "yellow"]));
    place.run(&["index", "album"]).await;
    assert_eq!(owned_by_ada().await, ["b.mp4#t=0.0", "b.mp4#t=2.0", "b.mp4#t=4.0"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_name_that_was_not_pruned_keeps_nothing_of_its_picture() {
    let place = Place::new().await;
    place.folder("album/sub");
    for name in ["a.jpg", "other.jpg", "sub/other.jpg"] {
        place.write(name, name);
    }
    let set_price = async |id: &str, price: i64| {
        place.table(&format!("id,price\n{id},{price}\n"));
        place.index_with_table(&[]).await;
    };
    set_price("a.jpg", 0).await;
    let moves = [
        ("a.jpg", "b.jpg", ""),
        ("b.jpg", "c.jpg", ""),
        ("c.jpg", "a.jpg", ""),
        ("a.jpg", "sub/d.jpg", "sub"),
    ];
    for (price, (from, to, indexed)) in (0..).zip(moves) {
        place.rename(&format!("album/{from}"), &format!("album/{to}"));
        place.run(&["index", &format!("album/{indexed}")]).await;
        assert_eq!(place.attribute(to, "price").await, price, "{from} to {to}");
        set_price(to, price + 1).await;
    }
    place.write("a.jpg", "a new picture");
    assert_eq!(place.run(&["index", "album", "--prune"]).await.0["replaced"], 1);
    assert_eq!(place.attribute("a.jpg", "price").await, Value::Null);
}

//! Tests `--paths` with file names that an ID or a line of text cannot hold.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_path_is_printed_or_reported() {
    let fixture = Fixture::new().await;
    let long_name = format!("{}/{}.jpg", "d".repeat(200), "f".repeat(200));
    fixture.folder(&format!("album/{}", "d".repeat(200)));
    let printable = ["plain.jpg", &long_name];
    let unprintable = ["a\nb.jpg", "a\rb.jpg", "a\tb.jpg", "a\u{1b}[2J.jpg", "a\u{9b}.jpg"];
    for name in printable.iter().chain(&unprintable) {
        fixture.write(name, name);
    }
    fixture.run(&["index", "album"]).await;

    let album = fixture.disk.path().canonicalize().unwrap().join("album");
    for (flags, separator, names, code) in [
        (&["list", "--paths"][..], '\n', printable.to_vec(), 1),
        (
            &["list", "--paths", "--null"],
            '\0',
            [&printable[..], &unprintable].concat(),
            0,
        ),
    ] {
        let output = run_to_completion(fixture.omma(flags)).await;
        let stderr = text(&output.stderr);
        let paths: BTreeSet<_> = text(&output.stdout)
            .split_terminator(separator)
            .map(PathBuf::from)
            .collect();
        assert_eq!(paths, names.iter().map(|name| album.join(name)).collect(), "{stderr}");
        assert_eq!(output.status.code(), Some(code));
        assert_eq!(
            stderr.contains("5 paths with control characters"),
            code == 1,
            "{stderr}"
        );
        assert!(!stderr.trim_end().contains(char::is_control), "{stderr:?}");
    }
}

//! The built program.

use std::process::Command;

#[test]
fn generated_vectors_are_the_same_again_and_can_be_read_back() {
    let folder = tempfile::tempdir().unwrap();
    let write = |from: &[&str], name: &str| {
        let files = ["a", "b"].map(|end| folder.path().join(format!("{name}-{end}.fvecs")).display().to_string());
        let ended = Command::new(env!("CARGO_BIN_EXE_omma-bench"))
            .arg("write")
            .args(from)
            .args(&files)
            .status()
            .unwrap();
        assert!(ended.success());
        files
    };
    let generated = ["--count", "30", "--dimension", "8", "--queries", "5"];
    let [stored, queries] = write(&generated, "one");
    let read = |file: &str| std::fs::read(file).unwrap();
    assert_eq!((read(&stored).len(), read(&queries).len()), (30 * 9 * 4, 5 * 9 * 4));
    let again = write(&generated, "two");
    assert!(read(&again[0]) == read(&stored) && read(&again[1]) == read(&queries));
    let few = write(
        &["--vectors", &stored, "--query-vectors", &queries, "--count", "20"],
        "three",
    );
    assert_eq!(read(&few[0]).len(), 20 * 9 * 4);
}

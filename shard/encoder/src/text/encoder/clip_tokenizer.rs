//! Reads CLIP's tokenizer from its original files, for checkpoints that have no `tokenizer.json`.

use std::path::Path;

use serde_json::{Value, json};

use crate::error::{BoxError, read_error};

/// Maps each token to its ID.
pub(super) const VOCABULARY_FILE: &str = "vocab.json";
/// Lists the merges of the byte-pair encoding, one on each line.
const MERGES_FILE: &str = "merges.txt";
const START_TOKEN: &str = "<|startoftext|>";
const END_TOKEN: &str = "<|endoftext|>";
/// Matches an English contraction, a word, a single digit, or a run of punctuation.
const WORD_PATTERN: &str = r"'s|'t|'re|'ve|'m|'ll|'d|\p{L}+|\p{N}|[^\s\p{L}\p{N}]+";

/// Converts the tokenizer in `folder` to the format of `tokenizer.json`.
pub(super) fn convert(folder: &Path) -> Result<Vec<u8>, BoxError> {
    let read = |name| {
        let path = folder.join(name);
        std::fs::read_to_string(&path).map_err(read_error(&path))
    };
    let vocabulary: Value = serde_json::from_str(&read(VOCABULARY_FILE)?)
        .map_err(|error| format!("its {VOCABULARY_FILE} is not valid JSON: {error}"))?;
    let merges = read(MERGES_FILE)?;
    let merges: Vec<&str> = merges.lines().filter(|line| !line.starts_with("#version")).collect();

    let split_words =
        json!({"type": "Split", "pattern": {"Regex": WORD_PATTERN}, "behavior": "Removed", "invert": true});
    let split_bytes = json!({"type": "ByteLevel", "add_prefix_space": false, "trim_offsets": false});
    let tokenizer = json!({
        "normalizer": {"type": "Sequence", "normalizers": [{"type": "NFC"}, {"type": "Lowercase"}]},
        "pre_tokenizer": {"type": "Sequence", "pretokenizers": [split_words, split_bytes]},
        "model": {"type": "BPE", "vocab": vocabulary, "merges": merges, "end_of_word_suffix": "</w>"},
        "post_processor": {
            "type": "BertProcessing",
            "cls": [START_TOKEN, vocabulary[START_TOKEN]],
            "sep": [END_TOKEN, vocabulary[END_TOKEN]],
        },
    });
    Ok(tokenizer.to_string().into_bytes())
}

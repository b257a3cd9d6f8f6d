//! Reads a text encoder's length limit, padding and normalization from the model's configuration files.
//!
//! These differ between models, and wrong settings silently give worse embeddings. It is therefore an error if a
//! required setting is missing.

use std::path::PathBuf;

use serde_json::Value;

use crate::error::{BoxError, read_error};

/// The default length limit in tokens, which most transformers use.
const DEFAULT_MAX_TOKENS: usize = 512;
const SIGLIP_DEFAULT_MAX_TOKENS: usize = 64;
const OPEN_CLIP_DEFAULT_MAX_TOKENS: usize = 77;
/// Valid length limits in tokens. Some files declare a huge limit to mean "unlimited", and such a limit is ignored.
const VALID_LENGTHS: std::ops::RangeInclusive<usize> = 4..=65_536;

/// Text normalization that is applied before the normalizer in `tokenizer.json`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Normalization {
    None,
    /// Curly quotes become straight, as in CLIP's training data.
    StraightQuotes,
    /// Converts the text to lower case.
    Lower,
    /// open_clip's `canonicalize`: converts to lower case, replaces `_` with a space, and removes other punctuation.
    Canonical,
}

/// The token that pads short texts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Padding {
    Id(u32),
    Token(String),
}

/// How an output with one vector per token becomes one vector.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TokenPooling {
    /// The vector of the first token.
    First,
    /// The mean over all tokens but padding.
    Mean,
}

/// The input format and pooling of a text encoder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TextSettings {
    /// The maximum number of tokens, including the start and end tokens.
    pub max_tokens: usize,
    /// Whether all texts are padded to `max_tokens`.
    pub is_fixed_length: bool,
    /// The padding token.
    pub padding: Option<Padding>,
    /// The normalization that is applied before tokenizing.
    pub normalization: Normalization,
    /// A prompt that is prepended to each text, such as `search_query: `.
    pub prefix: String,
    /// Pooling for outputs with one vector per token.
    pub pooling: TokenPooling,
}

/// The configuration files; [`Value::Null`] for missing ones.
#[derive(Debug, Default)]
struct ConfigFiles {
    config: Value,
    tokenizer: Value,
    preprocessor: Value,
    /// The pooling configuration of a Sentence Transformers model.
    pooling: Value,
    /// The main configuration of a Sentence Transformers model, which contains its prompts.
    prompts: Value,
}

impl TextSettings {
    /// Reads the configuration files. Each file is taken from the first of `folders` that has it.
    ///
    /// # Errors
    /// Fails if a file cannot be read or is invalid JSON.
    pub(super) fn read(folders: &[PathBuf]) -> Result<Self, BoxError> {
        let read = |name: &str| -> Result<Value, BoxError> {
            let path = folders
                .iter()
                .map(|folder| folder.join(name))
                .find(|path| path.is_file());
            let Some(path) = path else { return Ok(Value::Null) };
            let text = std::fs::read_to_string(&path).map_err(read_error(&path))?;
            serde_json::from_str(&text).map_err(|error| format!("{} is not valid JSON: {error}", path.display()).into())
        };
        Ok(Self::from(&ConfigFiles {
            config: read("config.json")?,
            tokenizer: read("tokenizer_config.json")?,
            preprocessor: read("preprocessor_config.json")?,
            pooling: read("1_Pooling/config.json")?,
            prompts: read("config_sentence_transformers.json")?,
        }))
    }

    /// Returns a canonical description, which is part of the encoder's ID. `length` is the number of tokens that the
    /// graph requires, if it is fixed.
    pub(super) fn canonical_string(&self, length: Option<usize>) -> String {
        let Self {
            max_tokens,
            is_fixed_length,
            padding,
            normalization,
            prefix,
            pooling,
        } = self;
        format!("v1;{max_tokens};{is_fixed_length};{padding:?};{normalization:?};{prefix:?};{pooling:?};{length:?}")
    }
}

impl From<&ConfigFiles> for TextSettings {
    fn from(files: &ConfigFiles) -> Self {
        let ConfigFiles { config, tokenizer, .. } = files;
        let siglip = is_siglip(files);
        let open_clip = config.get("text_cfg").is_some();

        let read_length = |value: &Value, pointer: &str| {
            value
                .pointer(pointer)
                .and_then(Value::as_u64)
                .and_then(|n| usize::try_from(n).ok())
                .filter(|n| VALID_LENGTHS.contains(n))
        };
        let max_tokens = read_length(config, "/text_config/max_position_embeddings")
            .or_else(|| read_length(config, "/text_encoder/max_position_embeddings"))
            .or_else(|| read_length(config, "/text_cfg/context_length"))
            // SigLIP and open_clip omit the length from their files if it has the default value.
            .or(siglip.then_some(SIGLIP_DEFAULT_MAX_TOKENS))
            .or(open_clip.then_some(OPEN_CLIP_DEFAULT_MAX_TOKENS))
            .or_else(|| read_length(tokenizer, "/model_max_length"))
            .or_else(|| read_length(config, "/max_position_embeddings"));

        let text = |value: &Value, pointer: &str| value.pointer(pointer).and_then(Value::as_str).map(str::to_owned);
        // UForm models declare the ID of their padding token here, and need texts of a fixed length.
        let padding_id = config.pointer("/text_encoder/padding_idx").and_then(Value::as_u64);
        let padding_token = text(tokenizer, "/pad_token").or_else(|| text(tokenizer, "/pad_token/content"));
        let uses_mean_pooling = files.pooling.get("pooling_mode_mean_tokens").and_then(Value::as_bool) == Some(true);
        Self {
            max_tokens: max_tokens.unwrap_or(DEFAULT_MAX_TOKENS),
            is_fixed_length: siglip || open_clip || padding_id.is_some(),
            padding: padding_id
                .and_then(|id| u32::try_from(id).ok())
                .map(Padding::Id)
                .or_else(|| padding_token.map(Padding::Token)),
            normalization: normalization(files, siglip),
            prefix: text(&files.prompts, "/prompts/query").unwrap_or_default(),
            pooling: if uses_mean_pooling {
                TokenPooling::Mean
            } else {
                TokenPooling::First
            },
        }
    }
}

/// Whether the model belongs to the SigLIP family. These models need lowercase texts of exactly 64 tokens, but neither
/// their graph nor their tokenizer says so.
fn is_siglip(files: &ConfigFiles) -> bool {
    let starts_with_siglip = |value: &Value, pointer: &str| {
        let type_name = value.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
        type_name
            .get(..6)
            .is_some_and(|type_name| type_name.eq_ignore_ascii_case("siglip"))
    };
    ["/model_type", "/text_config/model_type"]
        .iter()
        .any(|pointer| starts_with_siglip(&files.config, pointer))
        || ["/tokenizer_class", "/processor_class"]
            .iter()
            .any(|pointer| starts_with_siglip(&files.tokenizer, pointer))
        || ["/image_processor_type", "/processor_class"]
            .iter()
            .any(|pointer| starts_with_siglip(&files.preprocessor, pointer))
}

fn normalization(files: &ConfigFiles, siglip: bool) -> Normalization {
    let open_clip_cleaning_mode = files
        .config
        .pointer("/text_cfg/tokenizer_kwargs/clean")
        .and_then(Value::as_str);
    let type_name = files
        .config
        .get("model_type")
        .and_then(Value::as_str)
        .unwrap_or_default();
    match open_clip_cleaning_mode {
        Some("canonicalize") => Normalization::Canonical,
        Some("lower") => Normalization::Lower,
        _ if type_name == "clip" || files.config.get("text_cfg").is_some() => Normalization::StraightQuotes,
        _ if siglip => Normalization::Lower,
        // Otherwise, leave normalization to `tokenizer.json`. The setting `do_lower_case` in `tokenizer_config.json` is
        // deliberately ignored, because it may be left over from another tokenizer.
        _ => Normalization::None,
    }
}

impl Normalization {
    /// Normalizes `text` for the tokenizer.
    pub(super) fn apply(self, text: &str) -> String {
        let straighten_quotes = |text: &str| text.replace(['’', '‘'], "'").replace(['“', '”'], "\"");
        let text = match self {
            Self::None => text.to_owned(),
            Self::StraightQuotes => straighten_quotes(text),
            Self::Lower => text.to_lowercase(),
            Self::Canonical => {
                let text = straighten_quotes(text).replace('_', " ").to_lowercase();
                text.replace(|c: char| c.is_ascii_punctuation(), "")
            }
        };
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn settings(config: Value, tokenizer: Value) -> TextSettings {
        TextSettings::from(&ConfigFiles {
            config,
            tokenizer,
            ..ConfigFiles::default()
        })
    }

    #[test]
    fn each_kind_of_model_has_its_settings() {
        let clip = settings(
            json!({"model_type": "clip", "text_config": {"max_position_embeddings": 77}}),
            json!({"pad_token": "<|endoftext|>", "model_max_length": 77}),
        );
        assert_eq!(
            (clip.max_tokens, clip.is_fixed_length, clip.normalization),
            (77, false, Normalization::StraightQuotes)
        );
        // SigLIP's files omit its defaults, and this tokenizer declares no length limit.
        let siglip = settings(
            json!({"model_type": "siglip", "text_config": {"model_type": "siglip_text_model"}}),
            json!({"pad_token": {"content": "</s>"}, "model_max_length": 1e30}),
        );
        assert_eq!(
            (siglip.max_tokens, siglip.is_fixed_length, siglip.normalization),
            (64, true, Normalization::Lower)
        );
        assert_eq!(siglip.padding, Some(Padding::Token("</s>".into())));
        let preprocessor = json!({"image_processor_type": "SiglipImageProcessor"});
        assert!(
            TextSettings::from(&ConfigFiles {
                preprocessor,
                ..ConfigFiles::default()
            })
            .is_fixed_length
        );
        let uform = settings(
            json!({"text_encoder": {"max_position_embeddings": 64, "padding_idx": 0}}),
            Value::Null,
        );
        assert_eq!(
            (uform.max_tokens, uform.is_fixed_length, uform.padding),
            (64, true, Some(Padding::Id(0)))
        );
        let open_clip = settings(
            json!({"text_cfg": {"tokenizer_kwargs": {"clean": "canonicalize"}}}),
            Value::Null,
        );
        assert_eq!(
            (open_clip.max_tokens, open_clip.is_fixed_length, open_clip.normalization),
            (77, true, Normalization::Canonical)
        );
        let bert = settings(Value::Null, json!({"model_max_length": 8192, "do_lower_case": true}));
        assert_eq!(
            (bert.max_tokens, bert.is_fixed_length, bert.normalization),
            (8192, false, Normalization::None)
        );
        assert_eq!(settings(Value::Null, Value::Null).max_tokens, DEFAULT_MAX_TOKENS);
    }

    #[test]
    fn reads_sentence_transformers_settings() {
        let settings = TextSettings::from(&ConfigFiles {
            pooling: json!({"pooling_mode_mean_tokens": true}),
            prompts: json!({"prompts": {"query": "search_query: "}}),
            ..ConfigFiles::default()
        });
        assert_eq!(
            (settings.pooling, settings.prefix.as_str()),
            (TokenPooling::Mean, "search_query: ")
        );
    }

    #[test]
    fn texts_are_normalized() {
        let text = " A man’s\thot-air_balloon,  “BIG”! ";
        for (normalization, expected) in [
            (Normalization::None, "A man’s hot-air_balloon, “BIG”!"),
            (Normalization::StraightQuotes, "A man's hot-air_balloon, \"BIG\"!"),
            (Normalization::Lower, "a man’s hot-air_balloon, “big”!"),
            (Normalization::Canonical, "a mans hotair balloon big"),
        ] {
            assert_eq!(normalization.apply(text), expected);
        }
    }
}

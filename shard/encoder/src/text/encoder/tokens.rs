//! Converts text to token IDs with the model's `tokenizer.json`.

use tokenizers::models::bpe::BPE;
use tokenizers::utils::padding::{PaddingParams, PaddingStrategy};
use tokenizers::{
    DecoderWrapper, NormalizerWrapper, PostProcessor, PostProcessorWrapper, PreTokenizerWrapper, Tokenizer,
    TokenizerImpl, TruncationParams,
};

use super::settings::{Padding, TextSettings};
use crate::error::BoxError;

/// A tokenizer that pads and truncates texts as the encoder needs it.
pub(super) struct TextTokenizer {
    tokenizer: Tokenizer,
    pub(super) settings: TextSettings,
}

/// The input of the encoder for one text.
pub(super) struct Tokens {
    /// Token IDs in the vocabulary.
    pub ids: Vec<i64>,
    /// 1 for tokens of the text, 0 for padding.
    pub mask: Vec<i64>,
}

/// Adds context to a tokenizer error.
pub(super) fn invalid_tokenizer_error(error: BoxError) -> BoxError {
    format!("its tokenizer.json cannot be used: {error}").into()
}

/// Parses a `tokenizer.json`. Tries byte-pair encoding (BPE) first, because the library's automatic detection of the
/// tokenizer type copies the vocabulary several times, which takes seconds for SigLIP 2.
pub(super) fn parse(json: &[u8]) -> Result<Tokenizer, BoxError> {
    type BpeTokenizer =
        TokenizerImpl<BPE, NormalizerWrapper, PreTokenizerWrapper, PostProcessorWrapper, DecoderWrapper>;
    // For other tokenizer types, fall back to `str::parse`. `Tokenizer::from_bytes` would work too, but it is generic,
    // so calling it would compile all of the library's deserializers again in this crate.
    BpeTokenizer::from_bytes(json)
        .map(Tokenizer::from)
        .or_else(|_| str::from_utf8(json)?.parse())
}

impl TextTokenizer {
    /// Configures a parsed `tokenizer.json`. `fixed_length` is the number of tokens that the ONNX model requires,
    /// if its input has a fixed size.
    ///
    /// # Errors
    /// Fails if the tokenizer adds no end token, the length limit is too low, or a required padding token is unknown.
    pub(super) fn new(
        mut tokenizer: Tokenizer,
        mut settings: TextSettings,
        fixed_length: Option<usize>,
    ) -> Result<Self, BoxError> {
        // Treat special tokens in a query as plain text. Otherwise, a query could inject the end token.
        tokenizer.set_encode_special_tokens(true);

        let declared_padding = tokenizer.get_padding().cloned();
        if let Some(PaddingParams {
            strategy: PaddingStrategy::Fixed(fixed_length),
            ..
        }) = &declared_padding
        {
            settings.max_tokens = *fixed_length;
            settings.is_fixed_length = true;
        }
        if let Some(fixed_length) = fixed_length {
            settings.max_tokens = fixed_length;
            settings.is_fixed_length = true;
        }
        let max_tokens = settings.max_tokens;
        let is_pair = false;
        let special_token_count = tokenizer
            .get_post_processor()
            .map_or(0, |processor| processor.added_tokens(is_pair));
        if special_token_count == 0 {
            return Err(invalid_tokenizer_error(
                "it does not mark the end of a text with a special token".into(),
            ));
        }
        if max_tokens <= special_token_count {
            return Err(format!("its limit of {max_tokens} tokens leaves none for the text").into());
        }

        let padding = match &settings.padding {
            Some(Padding::Id(id)) => Some((*id, String::new())),
            Some(Padding::Token(token)) => tokenizer.token_to_id(token).map(|id| (id, token.clone())),
            None => declared_padding.map(|padding| (padding.pad_id, padding.pad_token)),
        };
        if padding.is_none() && settings.is_fixed_length {
            return Err(format!(
                "it takes texts of exactly {max_tokens} tokens, and no file names the padding: tokenizer_config.json is \
                 missing, or names a pad_token that the tokenizer does not know"
            )
            .into());
        }
        let (pad_id, pad_token) = padding.unwrap_or_default();
        let strategy = if settings.is_fixed_length {
            PaddingStrategy::Fixed(max_tokens)
        } else {
            PaddingStrategy::BatchLongest
        };
        tokenizer.with_padding(Some(PaddingParams {
            strategy,
            pad_id,
            pad_token,
            ..PaddingParams::default()
        }));

        // Truncation shortens the text, but keeps the end token.
        let truncation = TruncationParams {
            max_length: max_tokens,
            ..TruncationParams::default()
        };
        tokenizer
            .with_truncation(Some(truncation))
            .map_err(invalid_tokenizer_error)?;
        Ok(Self { tokenizer, settings })
    }

    /// Tokenizes a text that has already been normalized.
    pub(super) fn tokenize(&self, text: &str) -> Result<Tokens, BoxError> {
        let prefixed = format!("{}{text}", self.settings.prefix);
        let add_special_tokens = true;
        let encoding = self
            .tokenizer
            .encode_fast(prefixed, add_special_tokens)
            .map_err(|error| format!("the text has no tokens: {error}"))?;
        let to_i64 = |values: &[u32]| values.iter().map(|&value| i64::from(value)).collect();
        Ok(Tokens {
            ids: to_i64(encoding.get_ids()),
            mask: to_i64(encoding.get_attention_mask()),
        })
    }

    /// Pads `tokens` to the maximum length.
    pub(super) fn pad(&self, tokens: &mut Tokens) {
        let padding = self
            .tokenizer
            .get_padding()
            .map_or(0, |padding| i64::from(padding.pad_id));
        tokens.ids.resize(self.settings.max_tokens, padding);
        tokens.mask.resize(self.settings.max_tokens, 0);
    }
}

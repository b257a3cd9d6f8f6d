//! Converts texts to token ids by the model's `tokenizer.json`.

use tokenizers::models::bpe::BPE;
use tokenizers::utils::padding::{PaddingParams, PaddingStrategy};
use tokenizers::{
    DecoderWrapper, NormalizerWrapper, PostProcessor, PostProcessorWrapper, PreTokenizerWrapper, Tokenizer,
    TokenizerImpl, TruncationParams,
};

use super::settings::{Padding, TextSettings};
use crate::error::Problem;

/// A tokenizer that pads and truncates texts as the tower needs it.
pub(super) struct TextTokenizer {
    tokenizer: Tokenizer,
    pub(super) settings: TextSettings,
}

/// The input of the tower for one text.
pub(super) struct Tokens {
    /// Token ids in the vocabulary.
    pub ids: Vec<i64>,
    /// 1 for tokens of the text, 0 for padding.
    pub mask: Vec<i64>,
}

/// The error for a problem with the tokenizer.
pub(super) fn unusable(problem: Problem) -> Problem {
    format!("its tokenizer.json cannot be used: {problem}").into()
}

/// Parses a `tokenizer.json`. Byte-pair encoding is tried first: to detect the kind by itself, the library copies the
/// vocabulary several times, which takes seconds for SigLIP 2.
pub(super) fn parse(json: &[u8]) -> Result<Tokenizer, Problem> {
    type BytePairs = TokenizerImpl<BPE, NormalizerWrapper, PreTokenizerWrapper, PostProcessorWrapper, DecoderWrapper>;
    // Unlike `from_bytes`, `parse` is not generic, so this crate does not compile the readers of all other kinds.
    BytePairs::from_bytes(json)
        .map(Tokenizer::from)
        .or_else(|_| str::from_utf8(json)?.parse())
}

impl TextTokenizer {
    /// Configures a parsed `tokenizer.json`. `length` is the number of tokens that the graph needs, if it is fixed.
    ///
    /// # Errors
    /// What is wrong, as a sentence without its final period.
    pub(super) fn new(
        mut tokenizer: Tokenizer,
        mut settings: TextSettings,
        length: Option<usize>,
    ) -> Result<Self, Problem> {
        // Otherwise a query could contain the end token.
        tokenizer.set_encode_special_tokens(true);
        let declared = tokenizer.get_padding().cloned();
        if let Some(PaddingParams {
            strategy: PaddingStrategy::Fixed(length),
            ..
        }) = &declared
        {
            (settings.longest, settings.fixed) = (*length, true);
        }
        if let Some(length) = length {
            (settings.longest, settings.fixed) = (length, true);
        }
        let longest = settings.longest;
        let marks = tokenizer
            .get_post_processor()
            .map_or(0, |processor| processor.added_tokens(false));
        if marks == 0 {
            return Err(unusable(
                "it does not mark the end of a text, as text towers need".into(),
            ));
        }
        if longest <= marks {
            return Err(format!("its limit of {longest} tokens leaves none for the text").into());
        }
        let padding = match &settings.padding {
            Some(Padding::Id(id)) => Some((*id, String::new())),
            Some(Padding::Token(token)) => tokenizer.token_to_id(token).map(|id| (id, token.clone())),
            None => declared.map(|padding| (padding.pad_id, padding.pad_token)),
        };
        if padding.is_none() && settings.fixed {
            return Err(format!(
                "it takes texts of exactly {longest} tokens, and no file names the padding: tokenizer_config.json is \
                 missing, or names a pad_token that the tokenizer does not know"
            )
            .into());
        }
        let (pad_id, pad_token) = padding.unwrap_or_default();
        let strategy = if settings.fixed {
            PaddingStrategy::Fixed(longest)
        } else {
            PaddingStrategy::BatchLongest
        };
        tokenizer.with_padding(Some(PaddingParams {
            strategy,
            pad_id,
            pad_token,
            ..PaddingParams::default()
        }));
        // The tokenizer cuts the text, not its end token.
        let truncation = TruncationParams {
            max_length: longest,
            ..TruncationParams::default()
        };
        tokenizer.with_truncation(Some(truncation)).map_err(unusable)?;
        Ok(Self { tokenizer, settings })
    }

    /// The tokens of a text that was cleaned by the settings.
    pub(super) fn tokens(&self, text: &str) -> Result<Tokens, Problem> {
        let whole = format!("{}{text}", self.settings.prefix);
        let encoding = self
            .tokenizer
            .encode_fast(whole, true)
            .map_err(|e| format!("the text has no tokens: {e}"))?;
        let numbers = |numbers: &[u32]| numbers.iter().map(|&n| i64::from(n)).collect();
        Ok(Tokens {
            ids: numbers(encoding.get_ids()),
            mask: numbers(encoding.get_attention_mask()),
        })
    }

    /// Adds padding up to the longest text.
    pub(super) fn pad(&self, tokens: &mut Tokens) {
        let padding = self
            .tokenizer
            .get_padding()
            .map_or(0, |padding| i64::from(padding.pad_id));
        tokens.ids.resize(self.settings.longest, padding);
        tokens.mask.resize(self.settings.longest, 0);
    }
}

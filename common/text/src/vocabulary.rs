//! The view of a term dictionary that query expansion needs.

/// One key of a [`Vocabulary`], or several tokens that must be adjacent and in order.
pub type Phrase = Vec<String>;

/// The sorted [keys](crate::Document::keys) of one document, or of an attribute in a whole index.
pub trait Vocabulary {
    /// Iterates in ascending order over the distinct keys that are greater than or equal to `first`.
    fn keys_from(&self, first: &str) -> impl Iterator<Item = &str>;

    /// Iterates over the keys that begin with `prefix`.
    fn keys_with_prefix(&self, prefix: &str) -> impl Iterator<Item = &str> {
        self.keys_from(prefix).take_while(move |key| key.starts_with(prefix))
    }

    /// Whether the vocabulary has this key.
    fn contains(&self, key: &str) -> bool {
        self.keys_from(key).next() == Some(key)
    }
}

/// Returns a word reversed, behind a marker. Such keys turn a search for a suffix into a search for a prefix.
pub(crate) fn reversed_key(word: &str) -> String {
    std::iter::once('\u{1}').chain(word.chars().rev()).collect()
}

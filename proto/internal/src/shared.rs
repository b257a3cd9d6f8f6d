//! Copy-on-write containers for the lists of the cluster metadata. A version of the metadata shares all unchanged
//! entries with its predecessor, so copying and comparing versions costs little, however large the entries are.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, OnceLock};

use prost::bytes::{Buf, BufMut};
use prost::encoding::{DecodeContext, WireType};
use prost::{DecodeError, Message};

/// A message that its clones share until one of them is borrowed mutably. It is encoded like the message itself.
#[derive(Clone, Default)]
pub struct Shared<T>(Arc<Measured<T>>);

#[derive(Clone, Default)]
struct Measured<T> {
    message: T,
    encoded_len: OnceLock<usize>,
}

impl<T: Clone> Shared<T> {
    /// Returns the message, which is copied if it is shared.
    pub fn into_inner(self) -> T {
        Arc::unwrap_or_clone(self.0).message
    }
}

impl<T> From<T> for Shared<T> {
    fn from(message: T) -> Self {
        Self(Arc::new(Measured {
            message,
            encoded_len: OnceLock::new(),
        }))
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.message
    }
}

impl<T: Clone> DerefMut for Shared<T> {
    fn deref_mut(&mut self) -> &mut T {
        let measured = Arc::make_mut(&mut self.0);
        measured.encoded_len.take();
        &mut measured.message
    }
}

/// Clones are equal without a comparison of their messages, even if those contain NaN.
impl<T: PartialEq> PartialEq for Shared<T> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0.message == other.0.message
    }
}

impl<T: fmt::Debug> fmt::Debug for Shared<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0.message, formatter)
    }
}

impl<T: Message + Clone> Message for Shared<T> {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        self.0.message.encode_raw(buf);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        T::merge_field(&mut **self, tag, wire_type, buf, context)
    }

    fn encoded_len(&self) -> usize {
        *self.0.encoded_len.get_or_init(|| self.0.message.encoded_len())
    }

    fn clear(&mut self) {
        T::clear(&mut **self);
    }
}

/// A repeated field of [`Shared`] messages. A clone takes constant time. The first change of a clone copies one pointer
/// for each entry, and only those entries that are borrowed mutably.
#[derive(Clone, Default, PartialEq)]
pub struct SharedList<T>(Arc<Vec<Shared<T>>>);

impl<T> SharedList<T> {
    /// Iterates over the messages.
    pub fn iter(&self) -> Messages<'_, T> {
        Messages(self.0.iter())
    }
}

impl<T: Clone> SharedList<T> {
    /// Appends an entry.
    pub fn push(&mut self, entry: impl Into<Shared<T>>) {
        Arc::make_mut(&mut self.0).push(entry.into());
    }

    /// Inserts an entry, like [`Vec::insert`].
    pub fn insert(&mut self, position: usize, entry: impl Into<Shared<T>>) {
        Arc::make_mut(&mut self.0).insert(position, entry.into());
    }

    /// Removes and returns an entry, like [`Vec::remove`].
    pub fn remove(&mut self, position: usize) -> T {
        Arc::make_mut(&mut self.0).remove(position).into_inner()
    }

    /// Returns the first message that satisfies `is_match`. No other message is copied.
    pub fn find_mut(&mut self, is_match: impl FnMut(&T) -> bool) -> Option<&mut T> {
        let position = self.iter().position(is_match)?;
        Some(&mut *Arc::make_mut(&mut self.0)[position])
    }
}

impl<T> Deref for SharedList<T> {
    type Target = Vec<Shared<T>>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<T: Clone> DerefMut for SharedList<T> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        Arc::make_mut(&mut self.0)
    }
}

impl<T: fmt::Debug> fmt::Debug for SharedList<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, formatter)
    }
}

impl<T> FromIterator<T> for SharedList<T> {
    fn from_iter<I: IntoIterator<Item = T>>(messages: I) -> Self {
        Self(Arc::new(messages.into_iter().map(Shared::<T>::from).collect()))
    }
}

impl<T> From<Vec<T>> for SharedList<T> {
    fn from(messages: Vec<T>) -> Self {
        messages.into_iter().collect()
    }
}

impl<'a, T> IntoIterator for &'a SharedList<T> {
    type Item = &'a T;
    type IntoIter = Messages<'a, T>;

    fn into_iter(self) -> Messages<'a, T> {
        self.iter()
    }
}

impl<'a, T: Clone> IntoIterator for &'a mut SharedList<T> {
    type Item = &'a mut Shared<T>;
    type IntoIter = std::slice::IterMut<'a, Shared<T>>;

    fn into_iter(self) -> Self::IntoIter {
        Arc::make_mut(&mut self.0).iter_mut()
    }
}

/// An iterator over the messages of a [`SharedList`].
#[derive(Clone)]
pub struct Messages<'a, T>(std::slice::Iter<'a, Shared<T>>);

impl<'a, T> Iterator for Messages<'a, T> {
    type Item = &'a T;

    fn next(&mut self) -> Option<&'a T> {
        self.0.next().map(|entry| &entry.0.message)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.0.size_hint()
    }
}

impl<'a, T> DoubleEndedIterator for Messages<'a, T> {
    fn next_back(&mut self) -> Option<&'a T> {
        self.0.next_back().map(|entry| &entry.0.message)
    }
}

impl<T> ExactSizeIterator for Messages<'_, T> {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_copies_only_its_entry_and_updates_its_length() {
        let old: SharedList<String> = vec!["a".to_owned(), "b".to_owned()].into();
        let old_len = old[1].encoded_len();
        let mut new = old.clone();
        new.find_mut(|text| text == "b").unwrap().push('c');

        assert!(std::ptr::eq::<String>(&*old[0], &*new[0]));
        assert_eq!((old[1].as_str(), new[1].as_str()), ("b", "bc"));
        assert_eq!((old[1].encoded_len(), new[1].encoded_len()), (old_len, old_len + 1));
        assert_eq!(new[1].encode_to_vec(), "bc".to_owned().encode_to_vec());
    }
}

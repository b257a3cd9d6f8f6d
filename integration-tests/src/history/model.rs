//! Model of one image, as clients see it: it does not exist, or it has the value that was stored last.

/// State of an image; `None` if it does not exist. A value is a number that stands for an embedding and attributes. Its two highest
/// bytes are marks: attributes that only updates set.
pub type State = Option<u64>;

/// A value as it was put.
pub fn unmarked(value: u64) -> u64 {
    value & (u64::MAX >> 16)
}

/// A value whose first or second mark is `mark`.
pub fn marked(value: u64, is_second: bool, mark: u8) -> u64 {
    let mut bytes = value.to_be_bytes();
    bytes[usize::from(is_second)] = mark;
    u64::from_be_bytes(bytes)
}

/// A request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Call {
    /// Store this value.
    Put(u64),
    /// Change one mark, and keep the other.
    Update {
        /// Which of the two.
        is_second: bool,
        /// 0 removes it.
        mark: u8,
        /// Only if the image was put with this value.
        condition: Option<u64>,
    },
    /// Delete the image.
    Delete,
    /// Read the image by its id.
    Get,
    /// Search for the image by the embedding of this value.
    Find(u64),
}

/// Effect of a write, according to its answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// The image did not exist.
    Created,
    /// The image had another value.
    Replaced,
    /// The image already had this value.
    Unchanged,
}

/// An answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    /// Answer to a write.
    Put(Effect),
    /// Answer to an update: there is no image, or it does not satisfy the condition.
    NotUpdated,
    /// Answer to a deletion: whether the image existed.
    Deleted(bool),
    /// Answer to a read.
    Got(State),
    /// Answer to a search: whether the image was found with that embedding.
    Found(bool),
}

/// The state after `call`, and the only valid answer in `state`.
pub fn step(state: State, call: Call) -> (State, Answer) {
    match call {
        Call::Put(value) => {
            let effect = match state {
                None => Effect::Created,
                Some(old) if old == value => Effect::Unchanged,
                Some(_) => Effect::Replaced,
            };
            (Some(value), Answer::Put(effect))
        }
        Call::Update {
            is_second,
            mark,
            condition,
        } => match state {
            Some(old) if condition.is_none_or(|value| value == unmarked(old)) => {
                step(state, Call::Put(marked(old, is_second, mark)))
            }
            _ => (state, Answer::NotUpdated),
        },
        Call::Delete => (None, Answer::Deleted(state.is_some())),
        Call::Get => (state, Answer::Got(state)),
        Call::Find(value) => (state, Answer::Found(state.map(unmarked) == Some(value))),
    }
}

impl Call {
    /// Whether the request never changes the state.
    pub fn is_read(self) -> bool {
        matches!(self, Self::Get | Self::Find(_))
    }
}

//! The sequential specification of one image: a register that is empty or holds the last value written.

/// State of an image; `None` if it does not exist. A value is a number that stands for an embedding and attributes. Its
/// two highest bytes are marks: attributes that only updates set.
pub type State = Option<u64>;

/// Returns `value` without its marks, as it was upserted.
pub fn unmarked(value: u64) -> u64 {
    value & (u64::MAX >> 16)
}

/// Returns `value` with its first or second mark set to `mark`.
pub fn marked(value: u64, is_second: bool, mark: u8) -> u64 {
    let mut bytes = value.to_be_bytes();
    bytes[usize::from(is_second)] = mark;
    u64::from_be_bytes(bytes)
}

/// A request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Input {
    /// Store this value.
    Upsert(u64),
    /// Change one mark, and keep the other.
    Update {
        /// Whether to change the second mark instead of the first.
        is_second: bool,
        /// The new mark, or 0 to remove it.
        mark: u8,
        /// If set, the update applies only if the image was upserted with this value.
        condition: Option<u64>,
    },
    /// Delete the image.
    Delete,
    /// Read the image by its ID.
    Get,
    /// Search for the image by the embedding of this value.
    Find(u64),
}

/// Effect of a write, according to its response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// The image did not exist.
    Created,
    /// The image had another value.
    Updated,
    /// The image already had this value.
    Unchanged,
}

/// A response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Output {
    /// Response to a write.
    Upsert(Effect),
    /// Response to an update: there is no image, or it does not satisfy the condition.
    NotUpdated,
    /// Response to a deletion: whether the image existed.
    Deleted(bool),
    /// Response to a read.
    Read(State),
    /// Response to a search: whether the image was found with that embedding.
    Found(bool),
}

/// Applies `input` to `state`. Returns the new state and the expected output.
pub fn step(state: State, input: Input) -> (State, Output) {
    match input {
        Input::Upsert(value) => {
            let effect = match state {
                None => Effect::Created,
                Some(old) if old == value => Effect::Unchanged,
                Some(_) => Effect::Updated,
            };
            (Some(value), Output::Upsert(effect))
        }
        Input::Update {
            is_second,
            mark,
            condition,
        } => match state {
            Some(old) if condition.is_none_or(|value| value == unmarked(old)) => {
                step(state, Input::Upsert(marked(old, is_second, mark)))
            }
            _ => (state, Output::NotUpdated),
        },
        Input::Delete => (None, Output::Deleted(state.is_some())),
        Input::Get => (state, Output::Read(state)),
        Input::Find(value) => (state, Output::Found(state.map(unmarked) == Some(value))),
    }
}

impl Input {
    /// Whether the request never changes the state.
    pub fn is_read(self) -> bool {
        matches!(self, Self::Get | Self::Find(_))
    }
}

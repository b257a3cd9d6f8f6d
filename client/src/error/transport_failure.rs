//! Finds out why a connection failed, from the causes of a status.

use std::error::Error;
use std::io::{self, ErrorKind};

use omma_common::tls::DialError;
use tonic::TimeoutExpired;

/// How a connection failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TransportFailure {
    /// The server's name cannot be resolved.
    Name,
    /// The connection was refused: no server listens at the address.
    Refused,
    /// Nothing answered at the address.
    Unreachable,
    /// The TLS handshake failed.
    Tls,
    /// The connection broke.
    Broken,
    /// The server stopped answering on an open connection.
    NoAnswer,
}

impl TransportFailure {
    /// Whether the connection was never established.
    pub(super) fn before_connecting(self) -> bool {
        !matches!(self, Self::Broken | Self::NoAnswer)
    }

    /// The kind of failure behind `error`.
    pub(crate) fn of(error: &(dyn Error + 'static)) -> Self {
        causes(error)
            .find_map(|cause| of_io(cause.downcast_ref()?))
            .unwrap_or(Self::Broken)
    }
}

/// Whether tonic cancelled the call at its deadline.
pub(super) fn is_timeout(error: &(dyn Error + 'static)) -> bool {
    causes(error).any(|cause| cause.is::<TimeoutExpired>())
}

fn of_io(error: &io::Error) -> Option<TransportFailure> {
    let dial_error = error.get_ref().and_then(|inner| inner.downcast_ref::<DialError>());
    match (dial_error, error.kind()) {
        (Some(DialError::Name { .. }), _) => Some(TransportFailure::Name),
        (Some(DialError::Tls { .. }), _) => Some(TransportFailure::Tls),
        (None, ErrorKind::ConnectionRefused) => Some(TransportFailure::Refused),
        (None, ErrorKind::TimedOut | ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable) => {
            Some(TransportFailure::Unreachable)
        }
        (None, _) => None,
    }
}

fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

/// An error with its causes, without repetitions: "transport error: tcp connect error: Connection refused".
pub(crate) fn chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text = format!("{text}: {cause_text}");
        }
        next = cause.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("wrapped")]
    struct Wrapped(#[source] io::Error);

    #[test]
    fn failures_are_read_from_whatever_is_below() {
        let of = |kind: ErrorKind| TransportFailure::of(&Wrapped(kind.into()));
        assert_eq!(of(ErrorKind::ConnectionRefused), TransportFailure::Refused);
        assert_eq!(of(ErrorKind::TimedOut), TransportFailure::Unreachable);
        assert_eq!(of(ErrorKind::NetworkUnreachable), TransportFailure::Unreachable);
        assert_eq!(of(ErrorKind::ConnectionReset), TransportFailure::Broken);
        let eof = || io::Error::from(ErrorKind::UnexpectedEof);
        let refused = || io::Error::from(ErrorKind::ConnectionRefused);
        assert_eq!(
            TransportFailure::of(&Wrapped(DialError::Tls { source: eof() }.into())),
            TransportFailure::Tls
        );
        let name = DialError::Name {
            host: "x".into(),
            source: refused(),
        };
        assert_eq!(TransportFailure::of(&Wrapped(name.into())), TransportFailure::Name);
        assert!(is_timeout(&TimeoutExpired(())) && !is_timeout(&Wrapped(eof())));
    }
}

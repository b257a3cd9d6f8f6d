//! Classifies connection failures by inspecting an error's chain of sources.

use std::error::Error;
use std::io::{self, ErrorKind};

use omma_common::tls::DialError;
use tonic::TimeoutExpired;

/// How a connection failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TransportFailure {
    /// The server's name cannot be resolved.
    Dns,
    /// The connection was refused: no server listens at the address.
    Refused,
    /// The connection attempt timed out, or there is no route to the host.
    Unreachable,
    /// The TLS handshake failed.
    Tls,
    /// The connection broke.
    Broken,
    /// The server stopped responding on an open connection.
    Unresponsive,
}

impl TransportFailure {
    /// Whether the connection was never established.
    pub(super) fn is_connect_failure(self) -> bool {
        !matches!(self, Self::Broken | Self::Unresponsive)
    }

    pub(crate) fn from_error(error: &(dyn Error + 'static)) -> Self {
        causes(error)
            .find_map(|cause| classify_io_error(cause.downcast_ref()?))
            .unwrap_or(Self::Broken)
    }
}

/// Returns whether tonic cancelled the request at its deadline.
pub(super) fn is_timeout(error: &(dyn Error + 'static)) -> bool {
    causes(error).any(|cause| cause.is::<TimeoutExpired>())
}

fn classify_io_error(error: &io::Error) -> Option<TransportFailure> {
    let dial_error = error.get_ref().and_then(|inner| inner.downcast_ref::<DialError>());
    match (dial_error, error.kind()) {
        (Some(DialError::Name { .. }), _) => Some(TransportFailure::Dns),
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

/// Formats an error and its sources without repetition, as in "transport error: tcp connect error: Connection refused".
pub(crate) fn format_error_chain(error: &dyn Error) -> String {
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
    fn failures_are_classified_by_their_source() {
        let classify = |kind: ErrorKind| TransportFailure::from_error(&Wrapped(kind.into()));
        assert_eq!(classify(ErrorKind::ConnectionRefused), TransportFailure::Refused);
        assert_eq!(classify(ErrorKind::TimedOut), TransportFailure::Unreachable);
        assert_eq!(classify(ErrorKind::NetworkUnreachable), TransportFailure::Unreachable);
        assert_eq!(classify(ErrorKind::ConnectionReset), TransportFailure::Broken);

        let eof = || io::Error::from(ErrorKind::UnexpectedEof);
        let refused = || io::Error::from(ErrorKind::ConnectionRefused);
        assert_eq!(
            TransportFailure::from_error(&Wrapped(DialError::Tls { source: eof() }.into())),
            TransportFailure::Tls
        );

        let name = DialError::Name {
            host: "x".into(),
            source: refused(),
        };
        assert_eq!(
            TransportFailure::from_error(&Wrapped(name.into())),
            TransportFailure::Dns
        );
        assert!(is_timeout(&TimeoutExpired(())) && !is_timeout(&Wrapped(eof())));
    }
}

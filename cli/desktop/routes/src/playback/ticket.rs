//! Playback tickets, which authorize a `<video>` element. It cannot send headers, and an API key must not be in a URL.
//!
//! A ticket holds the caller's `Authorization` header and an expiry time, encrypted with a key that only this process
//! knows. It is bound to a *scope*, which identifies one frame. The header is checked again whenever the ticket is
//! used, so revoking an API key also revokes its tickets.

use std::sync::LazyLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::http::HeaderValue;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use omma_common::error::{ApiError, Reason};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

const LIFETIME: Duration = Duration::from_secs(3600);

static SECRET: LazyLock<[u8; 32]> = LazyLock::new(rand::random);

/// Creates a ticket for `scope`. `authorization` is `None` for an anonymous caller.
pub(super) fn issue(scope: &str, authorization: Option<&HeaderValue>, now: SystemTime) -> Result<String, ApiError> {
    let expiry = unix_seconds(now + LIFETIME).to_be_bytes();
    let payload = [&expiry[..], authorization.map_or(&[][..], HeaderValue::as_bytes)].concat();
    encrypt(payload, scope).ok_or_else(|| ApiError::new(Reason::Internal, "a playback ticket could not be encrypted"))
}

/// Returns the `Authorization` header with which a ticket was issued.
///
/// # Errors
/// Fails if the ticket has expired, or was not issued by this process for `scope`.
pub(super) fn redeem(ticket: &str, scope: &str, now: SystemTime) -> Result<Option<HeaderValue>, ApiError> {
    let payload = decrypt(ticket, scope).unwrap_or_default();
    match payload.split_first_chunk() {
        Some((expiry, authorization)) if unix_seconds(now) < u64::from_be_bytes(*expiry) => {
            Ok(HeaderValue::from_bytes(authorization)
                .ok()
                .filter(|value| !value.is_empty()))
        }
        _ => Err(ApiError::new(
            Reason::Unauthenticated,
            "the playback ticket is invalid or has expired: request a new one",
        )),
    }
}

fn encrypt(mut payload: Vec<u8>, scope: &str) -> Option<String> {
    let nonce: [u8; NONCE_LEN] = rand::random();
    key()?
        .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(scope), &mut payload)
        .ok()?;
    Some(URL_SAFE_NO_PAD.encode([&nonce[..], &payload].concat()))
}

fn decrypt(ticket: &str, scope: &str) -> Option<Vec<u8>> {
    let mut bytes = URL_SAFE_NO_PAD.decode(ticket).ok()?;
    let (nonce, ciphertext) = bytes.split_first_chunk_mut()?;
    let payload = key()?.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(scope), ciphertext);
    Some(payload.ok()?.to_vec())
}

fn key() -> Option<LessSafeKey> {
    UnboundKey::new(&CHACHA20_POLY1305, &*SECRET).ok().map(LessSafeKey::new)
}

fn unix_seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ticket_is_valid_for_one_scope_until_it_expires() {
        let now = SystemTime::now();
        for authorization in [None, Some(HeaderValue::from_static("Bearer secret"))] {
            let ticket = issue("a", authorization.as_ref(), now).unwrap();
            assert_eq!(redeem(&ticket, "a", now + LIFETIME / 2).unwrap(), authorization);
            assert!(redeem(&ticket, "a", now + LIFETIME).is_err());
            assert!(redeem(&ticket, "b", now).is_err());
            for len in 0..ticket.len() {
                assert!(redeem(&ticket[..len], "a", now).is_err());
            }
        }
    }
}

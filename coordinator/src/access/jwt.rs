//! Validates JSON Web Tokens (RFC 7519). A token must be signed with a key from the key set, have the configured issuer
//! and audience, and be within its validity period. Only public-key algorithms are accepted, never `none` or HMAC.

use std::collections::BTreeSet;

use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, KeyAlgorithm, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey, Validation, decode, decode_header, get_current_timestamp};
use omma_common::tls::{Reloadable, ReloadedFiles};
use quick_cache::sync::Cache;
use serde::Deserialize;

use super::AccessError;
use super::caller::{AllowedCollections, Caller, parse_tenant};
use crate::config::JwtConfig;

mod signatures;

/// The tolerated clock skew.
const LEEWAY_SECONDS: u64 = 30;
/// The maximum length of the `sub` claim, which is written to logs.
const MAX_SUBJECT_BYTES: usize = 256;
/// The maximum number of validated tokens in the cache.
const MAX_CACHED_TOKENS: usize = 4096;

/// A JSON Web Key Set. The keys stay raw JSON, so that one unsupported key does not make the whole set unreadable.
#[derive(Deserialize)]
struct KeySet {
    keys: Vec<serde_json::Value>,
}

/// A public key, with the signature algorithms that it may verify.
struct TokenKey {
    id: Option<String>,
    algorithms: Vec<Algorithm>,
    key: DecodingKey,
}

/// Validates tokens against one version of the key set.
pub(crate) struct TokenValidator {
    config: JwtConfig,
    keys: Vec<TokenKey>,
    /// The tokens that have already been validated, by their digest. Clients send the same token with every request,
    /// and verifying a signature costs about as much as the rest of a small search.
    cache: Cache<blake3::Hash, ValidatedToken>,
}

#[derive(Clone)]
struct ValidatedToken {
    caller: Caller,
    /// In seconds since 1970, including [`LEEWAY_SECONDS`].
    expires_at: u64,
}

#[derive(Debug, Deserialize)]
struct Claims {
    sub: String,
    exp: f64,
    /// The "not before" time, which `jsonwebtoken` checks. The library ignores this claim if it is not a number
    /// (CVE-2026-25537). Declaring the field makes deserialization reject such tokens.
    #[serde(default, rename = "nbf")]
    _nbf: Option<f64>,
    #[serde(default)]
    omma_roles: Vec<String>,
    #[serde(default)]
    omma_collections: Vec<String>,
    omma_tenant: Option<String>,
}

impl JwtConfig {
    /// Loads the key set, and reloads it whenever its file changes.
    pub(super) fn watch(&self) -> Result<Reloadable<TokenValidator>, AccessError> {
        let config = self.clone();
        Reloadable::watch_files(ReloadedFiles::JwtKeySet, vec![self.jwks.clone()], move || config.load())
    }

    fn load(&self) -> Result<TokenValidator, AccessError> {
        signatures::install();
        let file_error = |problem: String| AccessError {
            path: self.jwks.clone(),
            problem,
        };
        let text = std::fs::read(&self.jwks).map_err(|error| file_error(error.to_string()))?;
        let set: KeySet = serde_json::from_slice(&text).map_err(|error| file_error(error.to_string()))?;

        let key_count = set.keys.len();
        let mut keys = Vec::new();
        let mut first_problem = None;
        for key in set.keys {
            match parse_key(key) {
                Ok(key) => keys.push(key),
                // RFC 7517, section 5: keys that are unknown or for another use are ignored.
                Err(error) => {
                    first_problem.get_or_insert(error);
                }
            }
        }

        if keys.is_empty() {
            let detail = first_problem
                .map(|problem| format!("; the first {problem}"))
                .unwrap_or_default();
            return Err(file_error(format!("none of its {key_count} keys is usable{detail}")));
        }
        if let Some(problem) = first_problem {
            let file = self.jwks.display();
            let ignored = key_count - keys.len();
            tracing::warn!(%file, ignored, total = key_count, "ignored some keys of the key set; the first {problem}");
        }
        Ok(TokenValidator {
            config: self.clone(),
            keys,
            cache: Cache::new(MAX_CACHED_TOKENS),
        })
    }
}

/// Parses a JSON Web Key. The error message completes the sentence "the key …".
fn parse_key(key: serde_json::Value) -> Result<TokenKey, String> {
    let jwk: Jwk = serde_json::from_value(key).map_err(|_| "is of an unknown type".to_owned())?;
    if jwk
        .common
        .public_key_use
        .as_ref()
        .is_some_and(|usage| *usage != PublicKeyUse::Signature)
    {
        return Err("is not for signatures".to_owned());
    }

    let supported_algorithms = match &jwk.algorithm {
        AlgorithmParameters::RSA(_) => {
            use Algorithm::{PS256, PS384, PS512, RS256, RS384, RS512};
            vec![RS256, RS384, RS512, PS256, PS384, PS512]
        }
        AlgorithmParameters::EllipticCurve(params) if params.curve == EllipticCurve::P256 => vec![Algorithm::ES256],
        AlgorithmParameters::EllipticCurve(params) if params.curve == EllipticCurve::P384 => vec![Algorithm::ES384],
        AlgorithmParameters::OctetKeyPair(params) if params.curve == EllipticCurve::Ed25519 => vec![Algorithm::EdDSA],
        AlgorithmParameters::OctetKey(_) => {
            return Err("is a shared secret; only public keys are accepted".to_owned());
        }
        _ => return Err("is of an unsupported type".to_owned()),
    };
    let declared_algorithm = jwk.common.key_algorithm.as_ref().map(KeyAlgorithm::to_string);
    let algorithms: Vec<_> = supported_algorithms
        .into_iter()
        .filter(|algorithm| {
            declared_algorithm
                .as_ref()
                .is_none_or(|name| *name == format!("{algorithm:?}"))
        })
        .collect();
    if algorithms.is_empty() {
        return Err(format!(
            "is for the algorithm {}, which its type does not support",
            declared_algorithm.unwrap_or_default()
        ));
    }

    let key = DecodingKey::from_jwk(&jwk).map_err(|error| format!("cannot be read: {error}"))?;
    Ok(TokenKey {
        id: jwk.common.key_id.clone(),
        algorithms,
        key,
    })
}

impl TokenValidator {
    /// Validates a token, and returns its caller. The error is meant for the log, and must not be sent to the client.
    pub(super) fn authenticate(&self, token: &str) -> Result<Caller, String> {
        let digest = blake3::hash(token.as_bytes());
        if let Some(cached_token) = self.cache.get(&digest)
            && get_current_timestamp() < cached_token.expires_at
        {
            return Ok(cached_token.caller);
        }

        let header = decode_header(token).map_err(|error| error.to_string())?;
        let key = self
            .find_key(header.kid.as_deref())
            .ok_or("the key set has no key with its kid")?;
        // An attacker controls the token's header, so only accept an algorithm that the key is meant for.
        if !key.algorithms.contains(&header.alg) {
            return Err(format!("its key is not for {:?}", header.alg));
        }

        let mut validation = Validation::new(header.alg);
        validation.leeway = LEEWAY_SECONDS;
        validation.validate_nbf = true;
        validation.set_issuer(&[&self.config.issuer]);
        validation.set_audience(&[&self.config.audience]);
        validation.set_required_spec_claims(&["exp", "iss", "aud", "sub"]);
        let claims = decode::<Claims>(token, &key.key, &validation)
            .map_err(|error| error.to_string())?
            .claims;
        if claims.sub.is_empty() || claims.sub.len() > MAX_SUBJECT_BYTES || claims.sub.chars().any(char::is_control) {
            return Err("its sub is not a valid name".to_owned());
        }

        // Unknown roles are ignored, because they may belong to other services.
        let roles: BTreeSet<_> = claims.omma_roles.iter().filter_map(|role| role.parse().ok()).collect();
        let collections = AllowedCollections::parse(claims.omma_collections.iter().map(String::as_str))?;
        let tenant = claims.omma_tenant.as_deref().map(parse_tenant).transpose()?;
        let caller = Caller {
            name: Some(format!("jwt:{}", claims.sub)),
            roles,
            collections,
            tenant,
        };
        let validated_token = ValidatedToken {
            caller: caller.clone(),
            expires_at: (claims.exp as u64).saturating_add(LEEWAY_SECONDS),
        };
        self.cache.insert(digest, validated_token);
        Ok(caller)
    }

    fn find_key(&self, id: Option<&str>) -> Option<&TokenKey> {
        match (id, self.keys.as_slice()) {
            (Some(id), keys) => keys.iter().find(|key| key.id.as_deref() == Some(id)),
            // A token without a key ID is only unambiguous if there is a single key.
            (None, [key]) => Some(key),
            (None, _) => None,
        }
    }
}

#[cfg(test)]
mod tests;

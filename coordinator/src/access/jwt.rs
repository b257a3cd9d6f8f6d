//! Tokens of an identity provider (JWT, RFC 7519). A token needs a signature by a key of the key set, our audience, the
//! configured issuer, and valid times. Only public-key signatures are accepted: never `none`, never a shared secret.

use std::collections::BTreeSet;
use std::path::PathBuf;

use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, KeyAlgorithm, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey, Validation, decode, decode_header, get_current_timestamp};
use omma_common::tls::{Reloadable, ReloadedFiles};
use quick_cache::sync::Cache;
use serde::Deserialize;

use super::AccessError;
use super::caller::{Caller, Collections, parse_tenant};

mod signatures;

/// Tolerated clock difference, in seconds.
const LEEWAY: u64 = 30;
/// Longest subject, in bytes: it is written to logs.
const MAX_SUBJECT: usize = 256;
/// Most tokens whose owners are remembered.
const MAX_CACHED: usize = 4096;

/// Which tokens are accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwtConfig {
    /// `iss` must be this.
    pub issuer: String,
    /// `aud` must contain this.
    pub audience: String,
    /// File with the issuer's public keys, a JSON Web Key Set (RFC 7517).
    pub jwks: PathBuf,
}

/// A JSON Web Key Set with keys of any kind.
#[derive(Deserialize)]
struct KeySet {
    keys: Vec<serde_json::Value>,
}

struct TokenKey {
    id: Option<String>,
    algorithms: Vec<Algorithm>,
    key: DecodingKey,
}

/// Checks tokens.
pub(crate) struct Tokens {
    config: JwtConfig,
    keys: Vec<TokenKey>,
    /// The owners of checked tokens, and when these expire, by the tokens' digests. Clients send the same token with
    /// each call, and checking a signature costs about as much as all other work for a small search.
    checked: Cache<blake3::Hash, (Caller, u64)>,
}

#[derive(Debug, Deserialize)]
struct Claims {
    sub: String,
    exp: f64,
    /// Declared so that it must be a number: the library ignores a value of another type (CVE-2026-25537). The library
    /// then checks the time.
    #[serde(default, rename = "nbf")]
    _nbf: Option<f64>,
    #[serde(default)]
    omma_roles: Vec<String>,
    #[serde(default)]
    omma_collections: Vec<String>,
    omma_tenant: Option<String>,
}

impl JwtConfig {
    pub(super) fn watch(&self) -> Result<Reloadable<Tokens>, AccessError> {
        let config = self.clone();
        Reloadable::watch_files(ReloadedFiles::KeySet, vec![self.jwks.clone()], move || config.load())
    }

    fn load(&self) -> Result<Tokens, AccessError> {
        signatures::install();
        let unusable = |problem: String| AccessError {
            path: self.jwks.clone(),
            problem,
        };
        let text = std::fs::read(&self.jwks).map_err(|e| unusable(e.to_string()))?;
        let set: KeySet = serde_json::from_slice(&text).map_err(|e| unusable(e.to_string()))?;
        let count = set.keys.len();
        let mut keys = Vec::new();
        let mut problem = None;
        for key in set.keys {
            match token_key(key) {
                Ok(key) => keys.push(key),
                // RFC 7517, section 5: keys that are unknown or for another use are ignored.
                Err(why) => drop(problem.get_or_insert(why)),
            }
        }
        if keys.is_empty() {
            let first = problem
                .map(|problem| format!("; the first {problem}"))
                .unwrap_or_default();
            return Err(unusable(format!("none of its {count} keys is usable{first}")));
        }
        if let Some(first) = problem {
            let file = self.jwks.display();
            let ignored = count - keys.len();
            tracing::warn!(%file, ignored, of = count, "keys of the key set are ignored; the first of them {first}");
        }
        Ok(Tokens {
            config: self.clone(),
            keys,
            checked: Cache::new(MAX_CACHED),
        })
    }
}

/// Converts a key, or says why it is not usable; the text continues the sentence "the key …".
fn token_key(key: serde_json::Value) -> Result<TokenKey, String> {
    let jwk: Jwk = serde_json::from_value(key).map_err(|_| "is of an unknown type".to_owned())?;
    if jwk
        .common
        .public_key_use
        .as_ref()
        .is_some_and(|usage| *usage != PublicKeyUse::Signature)
    {
        return Err("is not for signatures".to_owned());
    }
    let possible = match &jwk.algorithm {
        AlgorithmParameters::RSA(_) => {
            use Algorithm::{PS256, PS384, PS512, RS256, RS384, RS512};
            vec![RS256, RS384, RS512, PS256, PS384, PS512]
        }
        AlgorithmParameters::EllipticCurve(p) if p.curve == EllipticCurve::P256 => vec![Algorithm::ES256],
        AlgorithmParameters::EllipticCurve(p) if p.curve == EllipticCurve::P384 => vec![Algorithm::ES384],
        AlgorithmParameters::OctetKeyPair(p) if p.curve == EllipticCurve::Ed25519 => vec![Algorithm::EdDSA],
        AlgorithmParameters::OctetKey(_) => {
            return Err("is a shared secret; only public keys are accepted".to_owned());
        }
        _ => return Err("is of an unsupported type".to_owned()),
    };
    let named = jwk.common.key_algorithm.as_ref().map(KeyAlgorithm::to_string);
    let algorithms: Vec<_> = possible
        .into_iter()
        .filter(|a| named.as_ref().is_none_or(|name| *name == format!("{a:?}")))
        .collect();
    if algorithms.is_empty() {
        return Err(format!(
            "is for the algorithm {}, which its type does not support",
            named.unwrap_or_default()
        ));
    }
    let key = DecodingKey::from_jwk(&jwk).map_err(|e| format!("cannot be read: {e}"))?;
    Ok(TokenKey {
        id: jwk.common.key_id.clone(),
        algorithms,
        key,
    })
}

impl Tokens {
    /// The owner of a token, or why it is invalid. The reason is only for the log.
    pub(super) fn holder(&self, token: &str) -> Result<Caller, String> {
        let digest = blake3::hash(token.as_bytes());
        if let Some((holder, _)) = self
            .checked
            .get(&digest)
            .filter(|(_, until)| get_current_timestamp() < *until)
        {
            return Ok(holder);
        }
        let header = decode_header(token).map_err(|e| e.to_string())?;
        let key = self
            .key(header.kid.as_deref())
            .ok_or("the key set has no key with its kid")?;
        // The key determines the allowed algorithms, not the token.
        if !key.algorithms.contains(&header.alg) {
            return Err(format!("its key is not for {:?}", header.alg));
        }
        let mut rules = Validation::new(header.alg);
        rules.leeway = LEEWAY;
        rules.validate_nbf = true;
        rules.set_issuer(&[&self.config.issuer]);
        rules.set_audience(&[&self.config.audience]);
        rules.set_required_spec_claims(&["exp", "iss", "aud", "sub"]);
        let claims = decode::<Claims>(token, &key.key, &rules)
            .map_err(|e| e.to_string())?
            .claims;
        if claims.sub.is_empty() || claims.sub.len() > MAX_SUBJECT || claims.sub.chars().any(char::is_control) {
            return Err("its sub is not a valid name".to_owned());
        }
        // The list may also have roles of other services.
        let roles: BTreeSet<_> = claims.omma_roles.iter().filter_map(|role| role.parse().ok()).collect();
        let collections = Collections::parse(claims.omma_collections.iter().map(String::as_str))?;
        let tenant = claims.omma_tenant.as_deref().map(parse_tenant).transpose()?;
        let caller = Caller {
            name: Some(format!("jwt:{}", claims.sub)),
            roles,
            collections,
            tenant,
        };
        self.checked
            .insert(digest, (caller.clone(), (claims.exp as u64).saturating_add(LEEWAY)));
        Ok(caller)
    }

    fn key(&self, id: Option<&str>) -> Option<&TokenKey> {
        match (id, self.keys.as_slice()) {
            (Some(id), keys) => keys.iter().find(|key| key.id.as_deref() == Some(id)),
            // Without an id, the key is clear only if there is just one.
            (None, [only]) => Some(only),
            (None, _) => None,
        }
    }
}

#[cfg(test)]
mod tests;

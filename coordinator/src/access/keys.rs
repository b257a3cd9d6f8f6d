//! API keys: a file with one hashed key per line.
//!
//! A key is `omma.ID.SECRET` with a secret of 256 random bits. The file has the SHA-256 of the whole key. Slow, salted
//! hashes protect passwords, which can be guessed. 256 random bits cannot be guessed, and a fast hash costs nothing per
//! call.
//!
//! ```text
//! # id   hash           roles       collections  expires               tenant, if any
//! alice  sha256:4f0c…   read,write  photos,shop  2027-06-30T00:00:00Z  acme
//! ops    sha256:99a1…   admin       *            never
//! ```
//!
//! Several lines may have the same id: to replace a key, add the new one and remove the old one later.

use std::path::Path;
use std::time::SystemTime;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use omma_common::ids::check_collection_name;
use omma_common::tls::{Reloadable, ReloadedFiles};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use super::AccessError;
use super::caller::{Caller, Collections, Role, parse_tenant};

const PREFIX: &str = "omma.";
const HASH_PREFIX: &str = "sha256:";

/// Why a key cannot be made.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot create a key: {0}")]
pub struct InvalidKey(String);

/// A new key: the secret for its owner, and the line for the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewKey {
    /// The secret key. It cannot be recovered from the line.
    pub key: String,
    /// The line for the file of keys.
    pub line: String,
}

impl NewKey {
    /// Lets a key that has no tenant yet belong to this one.
    ///
    /// # Errors
    /// If the name is invalid.
    pub fn of_tenant(self, tenant: &str) -> Result<Self, InvalidKey> {
        Ok(Self {
            line: format!("{} {}", self.line, parse_tenant(tenant).map_err(InvalidKey)?),
            ..self
        })
    }
}

/// Makes a key for `id`, with an optional expiry. `collections` are names, or `*` alone.
///
/// # Errors
/// If the id or a collection name is invalid, or there is no role.
pub fn new_key(
    id: &str,
    roles: &[Role],
    collections: &[String],
    expires: Option<SystemTime>,
) -> Result<NewKey, InvalidKey> {
    let secret: [u8; 32] = rand::random();
    let key = format!("{PREFIX}{id}.{}", URL_SAFE_NO_PAD.encode(secret));
    let roles: Vec<&str> = roles.iter().map(|role| role.name()).collect();
    let expires = expires.map_or_else(
        || "never".to_owned(),
        |time| humantime::format_rfc3339_seconds(time).to_string(),
    );
    let columns: [&str; 5] = [id, &hash(&key), &roles.join(","), &collections.join(","), &expires];
    entry(&columns).map_err(InvalidKey)?;
    Ok(NewKey {
        key,
        line: columns.join(" "),
    })
}

/// The hash of a key as in the file.
fn hash(key: &str) -> String {
    Sha256::digest(key)
        .iter()
        .fold(HASH_PREFIX.to_owned(), |text, byte| format!("{text}{byte:02x}"))
}

/// Whether a credential is a key and not a token.
pub(super) fn is_key(credential: &str) -> bool {
    credential.starts_with(PREFIX)
}

#[derive(Debug)]
struct Entry {
    id: String,
    hash: String,
    expires: Option<SystemTime>,
    caller: Caller,
}

/// The keys of a file.
#[derive(Debug, Default)]
pub(crate) struct Keys(Vec<Entry>);

impl Keys {
    pub(super) fn watch(path: &Path) -> Result<Reloadable<Self>, AccessError> {
        let file = path.to_owned();
        Reloadable::watch_files(ReloadedFiles::ApiKeys, vec![path.to_owned()], move || Self::load(&file))
    }

    fn load(path: &Path) -> Result<Self, AccessError> {
        let text = std::fs::read_to_string(path).map_err(|e| e.to_string());
        text.and_then(|text| Self::parse(&text)).map_err(|problem| AccessError {
            path: path.to_owned(),
            problem,
        })
    }

    fn parse(text: &str) -> Result<Self, String> {
        let mut entries = Vec::new();
        for (i, line) in text.lines().enumerate() {
            let columns: Vec<&str> = line.split('#').next().unwrap_or_default().split_whitespace().collect();
            if !columns.is_empty() {
                entries.push(entry(&columns).map_err(|problem| {
                    format!(
                        "line {}: {problem}; a line is ID sha256:HASH ROLES COLLECTIONS EXPIRES [TENANT]",
                        i + 1
                    )
                })?);
            }
        }
        Ok(Self(entries))
    }

    /// The owner of a key; `None` if it is unknown or has expired.
    pub(super) fn holder(&self, key: &str) -> Option<Caller> {
        let (id, _) = key.strip_prefix(PREFIX)?.split_once('.')?;
        let given = hash(key);
        let now = SystemTime::now();
        // Ids are not secret. Hashes are compared in constant time.
        let same = |entry: &&Entry| entry.id == id && bool::from(entry.hash.as_bytes().ct_eq(given.as_bytes()));
        // The last line counts, so that a line that is appended can prolong or restrict a key.
        let entry = self.0.iter().rfind(same)?;
        entry
            .expires
            .is_none_or(|expires| now < expires)
            .then(|| entry.caller.clone())
    }
}

fn entry(columns: &[&str]) -> Result<Entry, String> {
    let Some((&[id, hash, roles, collections, expires], tenant @ ([] | [_]))) = columns.split_first_chunk() else {
        return Err("it does not have five or six columns".to_owned());
    };
    let tenant = tenant.first().copied().map(parse_tenant).transpose()?;
    check_collection_name(id).map_err(|problem| format!("the id {id:?} {problem}"))?;
    let hash = hash.to_lowercase();
    let is_hex = |hex: &str| hex.len() == 64 && hex.bytes().all(|digit| digit.is_ascii_hexdigit());
    if !hash.strip_prefix(HASH_PREFIX).is_some_and(is_hex) {
        return Err("the hash is not sha256: and 64 hex digits".to_owned());
    }
    let roles = roles.split(',').map(str::parse).collect::<Result<_, _>>()?;
    let collections = Collections::parse(collections.split(','))?;
    let expires = match expires {
        "never" => None,
        time => Some(humantime::parse_rfc3339(time).map_err(|e| format!("{time:?} is not a valid time: {e}"))?),
    };
    let caller = Caller {
        name: Some(format!("key:{id}")),
        roles,
        collections,
        tenant,
    };
    Ok(Entry {
        id: id.to_owned(),
        hash,
        expires,
        caller,
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn key(id: &str, expires: Option<SystemTime>) -> NewKey {
        new_key(id, &[Role::Read, Role::Write], &["photos".into()], expires).unwrap()
    }

    #[test]
    fn a_key_is_known_by_its_line_alone() {
        let one = key("a", None);
        let two = key("b", None);
        let again = key("a", None);
        let keys = Keys::parse(&format!("# keys\n\n{}\n{}  # the second\n", one.line, two.line)).unwrap();
        let caller = keys.holder(&one.key).unwrap();
        assert_eq!(caller.name.as_deref(), Some("key:a"));
        assert!(caller.check_role(Role::Write).is_ok() && caller.check_role(Role::Admin).is_err());
        assert!(caller.may_see("photos") && !caller.may_see("shop"));
        assert_eq!(keys.holder(&two.key).unwrap().name.as_deref(), Some("key:b"));
        assert_eq!(keys.holder(&again.key), None, "same id, other secret");
        for bad in [
            "",
            "omma.",
            "omma.a",
            "omma.a.",
            "omma.a.x",
            &one.key[..one.key.len() - 1],
            &one.line,
        ] {
            assert_eq!(keys.holder(bad), None, "{bad}");
        }
        assert!(
            !one.line.contains(one.key.rsplit('.').next().unwrap()),
            "the line must not hold the secret"
        );
    }

    #[test]
    fn an_old_and_a_new_key_of_one_id_are_both_good() {
        let old = key("a", None);
        let new = key("a", None);
        let keys = Keys::parse(&format!("{}\n{}", old.line, new.line)).unwrap();
        assert!(keys.holder(&old.key).is_some() && keys.holder(&new.key).is_some());
    }

    #[test]
    fn the_last_line_of_a_key_counts() {
        let ended = key("a", Some(SystemTime::now() - Duration::from_secs(60)));
        let (line, _) = ended.line.rsplit_once(' ').unwrap();
        let endless = format!("{line} never");
        for (first, last, is_good) in [(&ended.line, &endless, true), (&endless, &ended.line, false)] {
            let keys = Keys::parse(&format!("{first}\n{last}")).unwrap();
            assert_eq!(keys.holder(&ended.key).is_some(), is_good, "{last}");
        }
    }

    #[test]
    fn expired_keys_are_refused() {
        let now = SystemTime::now();
        let gone = key("a", Some(now - Duration::from_secs(60)));
        let good = key("b", Some(now + Duration::from_secs(60)));
        let keys = Keys::parse(&format!("{}\n{}", gone.line, good.line)).unwrap();
        assert!(keys.holder(&gone.key).is_none() && keys.holder(&good.key).is_some());
    }

    #[test]
    fn a_bad_line_is_named() {
        let good = key("a", None).line;
        let mut columns: Vec<&str> = good.split(' ').collect();
        for (column, bad) in [
            (0, "A"),
            (1, "sha256:00"),
            (1, "00"),
            (2, "root"),
            (3, "*,x"),
            (3, "A"),
            (4, "soon"),
        ] {
            let kept = std::mem::replace(&mut columns[column], bad);
            let problem = Keys::parse(&format!("{good}\n{}", columns.join(" "))).unwrap_err();
            assert!(problem.starts_with("line 2: "), "{problem}");
            columns[column] = kept;
        }
        for short in [1, 2, 3, 4] {
            assert!(Keys::parse(&columns[..short].join(" ")).is_err());
        }
        assert!(
            ["A", "acme more"]
                .iter()
                .all(|rest| Keys::parse(&format!("{good} {rest}")).is_err())
        );
    }

    #[test]
    fn keys_without_roles_or_with_invalid_names_are_not_created() {
        let all = ["*".to_owned()];
        let read = [Role::Read];
        for (id, roles, collections) in [
            ("A b", &read[..], &all),
            ("a", &[], &all),
            ("a", &read, &["A".to_owned()]),
        ] {
            assert!(
                new_key(id, roles, collections, None).is_err(),
                "{id} {roles:?} {collections:?}"
            );
        }
    }
}

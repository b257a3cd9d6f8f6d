//! API keys: a file with one hashed key per line.
//!
//! A key has the form `omma.ID.SECRET`, where the secret is 256 random bits. The file stores the SHA-256 of the whole
//! key. Unlike a password, such a secret cannot be guessed, so it needs no slow, salted hash.
//!
//! ```text
//! # id   hash           roles       collections  expires               tenant and namespace, if any
//! alice  sha256:4f0c…   read,write  photos,shop  2027-06-30T00:00:00Z  acme
//! ops    sha256:99a1…   admin       *            never
//! bob    sha256:7be2…   read        shop         never                 namespace=seller1
//! ```
//!
//! Several lines may have the same ID. To rotate a key, add the new one first and remove the old one later.

use std::collections::HashMap;
use std::path::Path;
use std::time::SystemTime;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use omma_common::ids::check_collection_name;
use omma_common::tls::Reloadable;
use omma_server::tls::ReloadedFiles;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use super::AccessError;
use super::caller::{AllowedCollections, Caller, Role, parse_tenant};
use super::namespace::Namespace;

const KEY_PREFIX: &str = "omma.";
const HASH_PREFIX: &str = "sha256:";
const NAMESPACE_LABEL: &str = "namespace=";

/// The error for invalid arguments to [`new_key`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot create a key: {0}")]
pub struct InvalidKey(String);

/// A new key: the secret for its owner, and the line for the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewKey {
    /// The secret key. It cannot be recovered from the line.
    pub key: String,
    /// The line to add to the API key file.
    pub line: String,
}

impl NewKey {
    /// Assigns the key to a tenant. Must be called at most once.
    ///
    /// # Errors
    /// Fails if the tenant name is invalid.
    pub fn with_tenant(self, tenant: &str) -> Result<Self, InvalidKey> {
        Ok(Self {
            line: format!("{} {}", self.line, parse_tenant(tenant).map_err(InvalidKey)?),
            ..self
        })
    }

    /// Confines the key to the images whose IDs begin with `name` and a slash. Must be called at most once.
    ///
    /// # Errors
    /// Fails if the name is invalid.
    pub fn with_namespace(self, name: &str) -> Result<Self, InvalidKey> {
        Namespace::parse(name).map_err(InvalidKey)?;
        Ok(Self {
            line: format!("{} {NAMESPACE_LABEL}{name}", self.line),
            ..self
        })
    }
}

/// Generates an API key. `collections` is a list of names, or a single `*` for all collections.
///
/// # Errors
/// Fails if the ID or a collection name is invalid, or if `roles` is empty.
pub fn new_key(
    id: &str,
    roles: &[Role],
    collections: &[String],
    expires: Option<SystemTime>,
) -> Result<NewKey, InvalidKey> {
    let secret: [u8; 32] = rand::random();
    let key = format!("{KEY_PREFIX}{id}.{}", URL_SAFE_NO_PAD.encode(secret));
    let roles: Vec<&str> = roles.iter().map(|role| role.name()).collect();
    let expires = expires.map_or_else(
        || "never".to_owned(),
        |time| humantime::format_rfc3339_seconds(time).to_string(),
    );
    let columns: [&str; 5] = [id, &hash(&key), &roles.join(","), &collections.join(","), &expires];
    // Validate the arguments by parsing the new line as if it had been read from the key file.
    parse_entry(&columns).map_err(InvalidKey)?;
    Ok(NewKey {
        key,
        line: columns.join(" "),
    })
}

/// Returns the hash of a key in the format of the key file.
fn hash(key: &str) -> String {
    Sha256::digest(key)
        .iter()
        .fold(HASH_PREFIX.to_owned(), |text, byte| format!("{text}{byte:02x}"))
}

/// Returns whether a credential is an API key rather than a JSON Web Token.
pub(super) fn is_api_key(credential: &str) -> bool {
    credential.starts_with(KEY_PREFIX)
}

#[derive(Debug)]
struct Entry {
    hash: String,
    expires: Option<SystemTime>,
    caller: Caller,
}

/// The entries of an API key file, by key ID.
#[derive(Debug, Default)]
pub(crate) struct Keys(HashMap<String, Vec<Entry>>);

impl Keys {
    pub(super) fn watch(path: &Path) -> Result<Reloadable<Self>, AccessError> {
        let file = path.to_owned();
        let invalid_file = path.to_owned();
        // A mistake in the file must not keep a revoked key valid.
        let fallback = move || {
            let bytes = std::fs::read(&invalid_file).unwrap_or_default();
            Some(Self::from_valid_lines(&String::from_utf8_lossy(&bytes)))
        };
        let load = move || Self::load(&file);
        Reloadable::watch_files_with_fallback(ReloadedFiles::ApiKeys, vec![path.to_owned()], load, fallback)
    }

    /// Whether a key that names `collection` may write to a namespace. A key for all collections says nothing about any
    /// one of them.
    pub(super) fn has_namespaced_writer(&self, collection: &str) -> bool {
        self.0.values().flatten().any(|Entry { caller, .. }| {
            caller.namespace.is_some()
                && caller.roles.contains(&Role::Write)
                && matches!(&caller.collections, AllowedCollections::Named(names) if names.contains(collection))
        })
    }

    fn load(path: &Path) -> Result<Self, AccessError> {
        let text = std::fs::read_to_string(path).map_err(|error| error.to_string());
        text.and_then(|text| Self::parse(&text)).map_err(|problem| AccessError {
            path: path.to_owned(),
            problem,
        })
    }

    fn parse(text: &str) -> Result<Self, String> {
        const LINE_FORMAT: &str = "ID sha256:HASH ROLES COLLECTIONS EXPIRES [TENANT] [namespace=NAME]";

        let mut entries: HashMap<String, Vec<Entry>> = HashMap::new();
        for (line_number, line) in (1..).zip(text.lines()) {
            // A `#` inside a word starts no comment. Otherwise, `namespace=a#b` would grant the namespace `a`.
            let columns: Vec<&str> = line
                .split_whitespace()
                .take_while(|word| !word.starts_with('#'))
                .collect();
            let Some(&id) = columns.first() else { continue };
            let entry = parse_entry(&columns)
                .map_err(|problem| format!("line {line_number}: {problem}; a line is {LINE_FORMAT}"))?;
            entries
                .entry(id.to_owned())
                .or_insert_with(|| Vec::with_capacity(1))
                .push(entry);
        }
        Ok(Self(entries))
    }

    /// Parses the valid lines of a file. A key whose hash is on an invalid line is left out, because that line may have
    /// been meant to restrict it.
    fn from_valid_lines(text: &str) -> Self {
        let (valid_lines, invalid_lines): (Vec<_>, Vec<_>) = text.lines().partition(|line| Self::parse(line).is_ok());
        let invalid_text = invalid_lines.join("\n").to_lowercase();

        let mut keys = Self::parse(&valid_lines.join("\n")).unwrap_or_default();
        for entries in keys.0.values_mut() {
            entries.retain(|entry| !invalid_text.contains(entry.hash.trim_start_matches(HASH_PREFIX)));
        }
        keys
    }

    /// Returns the caller that a key belongs to, or `None` if the key is unknown or has expired.
    pub(super) fn authenticate(&self, key: &str) -> Option<Caller> {
        let (id, _) = key.strip_prefix(KEY_PREFIX)?.split_once('.')?;
        let key_hash = hash(key);
        let now = SystemTime::now();
        // IDs are not secret, but hashes must be compared in constant time.
        let is_match = |entry: &&Entry| bool::from(entry.hash.as_bytes().ct_eq(key_hash.as_bytes()));
        // The last matching line wins, so that appending a line can change a key's expiry time or permissions.
        let entry = self.0.get(id)?.iter().rfind(is_match)?;
        entry
            .expires
            .is_none_or(|expires| now < expires)
            .then(|| entry.caller.clone())
    }
}

fn parse_entry(columns: &[&str]) -> Result<Entry, String> {
    let Some((&[id, hash, roles, collections, expires], optional_columns)) = columns.split_first_chunk() else {
        return Err("it has fewer than five columns".to_owned());
    };
    let (tenant, namespace) = parse_tenant_and_namespace(optional_columns)?;
    // Key IDs follow the same rules as collection names.
    check_collection_name(id).map_err(|problem| format!("the ID {id:?} {problem}"))?;

    let hash = hash.to_lowercase();
    let is_hex = |hex: &str| hex.len() == 64 && hex.bytes().all(|digit| digit.is_ascii_hexdigit());
    if !hash.strip_prefix(HASH_PREFIX).is_some_and(is_hex) {
        return Err("the hash must be sha256: followed by 64 hex digits".to_owned());
    }

    let roles = roles.split(',').map(str::parse).collect::<Result<_, _>>()?;
    let collections = AllowedCollections::parse(collections.split(','))?;
    let expires = match expires {
        "never" => None,
        time => Some(humantime::parse_rfc3339(time).map_err(|error| format!("{time:?} is not a valid time: {error}"))?),
    };
    let caller = Caller {
        name: Some(format!("key:{id}")),
        roles,
        collections,
        tenant,
        namespace,
    };
    Ok(Entry { hash, expires, caller })
}

/// Parses the optional columns of a line, which may come in any order.
fn parse_tenant_and_namespace(columns: &[&str]) -> Result<(Option<String>, Option<Namespace>), String> {
    let mut tenant = None;
    let mut namespace = None;
    for column in columns {
        match column.strip_prefix(NAMESPACE_LABEL) {
            Some(name) if namespace.is_none() => namespace = Some(Namespace::parse(name)?),
            None if tenant.is_none() => tenant = Some(parse_tenant(column)?),
            _ => return Err("it has more than one tenant or namespace".to_owned()),
        }
    }
    Ok((tenant, namespace))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn key(id: &str, expires: Option<SystemTime>) -> NewKey {
        new_key(id, &[Role::Read, Role::Write], &["photos".into()], expires).unwrap()
    }

    #[test]
    fn only_keys_in_the_file_are_accepted() {
        let key_a = key("a", None);
        let key_b = key("b", None);
        let other_key_a = key("a", None);
        let keys = Keys::parse(&format!("# keys\n\n{}\n{}  # the second\n", key_a.line, key_b.line)).unwrap();
        let caller = keys.authenticate(&key_a.key).unwrap();
        assert_eq!(caller.name.as_deref(), Some("key:a"));
        assert!(caller.check_role(Role::Write).is_ok() && caller.check_role(Role::Admin).is_err());
        assert!(caller.can_access("photos") && !caller.can_access("shop"));
        assert_eq!(keys.authenticate(&key_b.key).unwrap().name.as_deref(), Some("key:b"));
        assert_eq!(keys.authenticate(&other_key_a.key), None, "same id, other secret");
        for invalid_value in [
            "",
            "omma.",
            "omma.a",
            "omma.a.",
            "omma.a.x",
            &key_a.key[..key_a.key.len() - 1],
            &key_a.line,
        ] {
            assert_eq!(keys.authenticate(invalid_value), None, "{invalid_value}");
        }
        assert!(
            !key_a.line.contains(key_a.key.rsplit('.').next().unwrap()),
            "the line must not hold the secret"
        );
    }

    #[test]
    fn a_mistake_in_the_file_keeps_no_removed_or_restricted_key_valid() {
        let [kept, removed, restricted] = ["kept", "removed", "restricted"].map(|id| key(id, None));
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("keys");
        std::fs::write(&path, [&*kept.line, &removed.line, &restricted.line].join("\n")).unwrap();
        let keys = Keys::watch(&path).unwrap();
        let is_valid = |key: &NewKey| keys.get().authenticate(&key.key).is_some();
        let wait_until_invalid = |key: &NewKey| {
            let started = std::time::Instant::now();
            while is_valid(key) {
                assert!(started.elapsed() < Duration::from_secs(60), "{}", key.line);
                std::thread::sleep(Duration::from_millis(50));
            }
        };
        assert!(is_valid(&removed) && is_valid(&restricted));

        let mistyped_line = restricted.line.replace("read,write", "raed");
        std::fs::write(&path, [&*kept.line, &restricted.line, &mistyped_line].join("\n")).unwrap();
        wait_until_invalid(&removed);
        assert!(is_valid(&kept) && !is_valid(&restricted));

        std::fs::remove_file(&path).unwrap();
        wait_until_invalid(&kept);
    }

    #[test]
    fn two_keys_with_the_same_id_are_both_valid() {
        let old = key("a", None);
        let new = key("a", None);
        let keys = Keys::parse(&format!("{}\n{}", old.line, new.line)).unwrap();
        assert!(keys.authenticate(&old.key).is_some() && keys.authenticate(&new.key).is_some());
    }

    #[test]
    fn the_last_line_of_a_key_wins() {
        let expired_key = key("a", Some(SystemTime::now() - Duration::from_secs(60)));
        let (line, _) = expired_key.line.rsplit_once(' ').unwrap();
        let permanent_line = format!("{line} never");
        for (first, last, is_valid) in [
            (&expired_key.line, &permanent_line, true),
            (&permanent_line, &expired_key.line, false),
        ] {
            let keys = Keys::parse(&format!("{first}\n{last}")).unwrap();
            assert_eq!(keys.authenticate(&expired_key.key).is_some(), is_valid, "{last}");
        }
    }

    #[test]
    fn a_key_can_have_a_tenant_and_a_namespace() {
        let new_key = key("a", None).with_tenant("acme").unwrap();
        let new_key = new_key.with_namespace("seller1").unwrap();
        let caller = Keys::parse(&new_key.line).unwrap().authenticate(&new_key.key).unwrap();
        assert_eq!(caller.tenant.as_deref(), Some("acme"));
        assert_eq!(caller.namespace.unwrap().name(), "seller1");
    }

    #[test]
    fn expired_keys_are_rejected() {
        let now = SystemTime::now();
        let expired_key = key("a", Some(now - Duration::from_secs(60)));
        let valid_key = key("b", Some(now + Duration::from_secs(60)));
        let keys = Keys::parse(&format!("{}\n{}", expired_key.line, valid_key.line)).unwrap();
        assert!(keys.authenticate(&expired_key.key).is_none() && keys.authenticate(&valid_key.key).is_some());
    }

    #[test]
    fn errors_include_the_line_number() {
        let valid_line = key("a", None).line;
        let mut columns: Vec<&str> = valid_line.split(' ').collect();
        for (column, invalid_value) in [
            (0, "A"),
            (1, "sha256:00"),
            (1, "00"),
            (2, "root"),
            (3, "*,x"),
            (3, "A"),
            (4, "soon"),
        ] {
            let original = std::mem::replace(&mut columns[column], invalid_value);
            let problem = Keys::parse(&format!("{valid_line}\n{}", columns.join(" "))).unwrap_err();
            assert!(problem.starts_with("line 2: "), "{problem}");
            columns[column] = original;
        }
        for column_count in [1, 2, 3, 4] {
            assert!(Keys::parse(&columns[..column_count].join(" ")).is_err());
        }
        assert!(
            [
                "A",
                "acme more",
                "namespace=",
                "namespaces=a",
                "namespace=a#b",
                "namespace=a namespace=b"
            ]
            .iter()
            .all(|rest| Keys::parse(&format!("{valid_line} {rest}")).is_err())
        );
    }

    #[test]
    fn keys_without_roles_or_with_invalid_names_are_not_created() {
        let all_collections = ["*".to_owned()];
        let read_role = [Role::Read];
        for (id, roles, collections) in [
            ("A b", &read_role[..], &all_collections),
            ("a", &[], &all_collections),
            ("a", &read_role, &["A".to_owned()]),
        ] {
            assert!(
                new_key(id, roles, collections, None).is_err(),
                "{id} {roles:?} {collections:?}"
            );
        }
    }
}

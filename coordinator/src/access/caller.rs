//! Callers, their roles and their collections.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;
use std::str::FromStr;

use omma_common::error::{ApiError, Reason};
use omma_common::ids::{check_collection_name, shown_collection_name};
use omma_common::serve::client_network;

use super::scope::Scope;

/// What a caller may do. No role includes another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Search, and see what is stored.
    Read,
    /// Put and delete images.
    Write,
    /// Create and delete collections, and see the cluster's state.
    Admin,
}

impl Role {
    /// The name in the file of keys.
    pub fn name(self) -> &'static str {
        match self {
            Role::Read => "read",
            Role::Write => "write",
            Role::Admin => "admin",
        }
    }
}

impl FromStr for Role {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut all = [Role::Read, Role::Write, Role::Admin].into_iter();
        let role = all.find(|role| role.name() == text);
        role.ok_or_else(|| format!("{text:?} is not a role; the roles are read, write and admin"))
    }
}

/// The collections that a caller may use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Collections {
    /// All, including future ones.
    All,
    /// Those with these names.
    Named(BTreeSet<String>),
}

impl Collections {
    /// Parses names, or `*` alone. The error names the invalid text.
    pub(crate) fn parse<'a>(names: impl Iterator<Item = &'a str>) -> Result<Self, String> {
        let names: BTreeSet<String> = names.map(str::to_owned).collect();
        if names.contains("*") {
            return if names.len() == 1 {
                Ok(Self::All)
            } else {
                Err("* stands alone".to_owned())
            };
        }
        for name in &names {
            check_collection_name(name).map_err(|problem| format!("the collection name {name:?} {problem}"))?;
        }
        Ok(Self::Named(names))
    }
}

/// Checks the name of a tenant in credentials.
pub(super) fn parse_tenant(name: &str) -> Result<String, String> {
    check_collection_name(name)
        .map(|()| name.to_owned())
        .map_err(|problem| format!("the tenant {name:?} {problem}"))
}

/// An authenticated caller, or one where credentials are not required.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Caller {
    /// Name for the audit log and for limits: `key:ID` or `jwt:SUBJECT`. `None` if credentials are not required.
    pub(crate) name: Option<String>,
    pub(crate) roles: BTreeSet<Role>,
    pub(crate) collections: Collections,
    /// All callers of one tenant are one client.
    pub(crate) tenant: Option<String>,
}

impl Caller {
    /// A caller where credentials are not required.
    pub(crate) fn unrestricted() -> Self {
        let roles = [Role::Read, Role::Write, Role::Admin].into();
        Self {
            name: None,
            roles,
            collections: Collections::All,
            tenant: None,
        }
    }

    /// The caller of a method that needs no credentials. It has no other rights.
    pub(crate) fn without_rights() -> Self {
        Self {
            name: None,
            roles: BTreeSet::new(),
            collections: Collections::Named(BTreeSet::new()),
            tenant: None,
        }
    }

    /// A hash of the caller's name and of `context`, which is the same in all coordinators.
    pub(crate) fn stable_hash(&self, context: &str) -> u64 {
        let name = self.name.as_deref().unwrap_or_default();
        let hash = blake3::Hasher::new()
            .update(name.as_bytes())
            .update(b"\0")
            .update(context.as_bytes())
            .finalize();
        hash.as_bytes()
            .first_chunk()
            .map_or(0, |bytes| u64::from_le_bytes(*bytes))
    }

    /// Whether the caller's roles hold for the whole cluster.
    pub(crate) fn has_all_collections(&self) -> bool {
        self.collections == Collections::All
    }

    /// Whether the caller is an admin of all collections. Only the limits of the cluster apply to such a caller, not those of
    /// a tenant. Tenant limits depend on the order of arrival, so they could reject the restore of a valid backup.
    pub(crate) fn is_cluster_admin(&self) -> bool {
        self.has_all_collections() && self.roles.contains(&Role::Admin)
    }

    /// The collections that the caller's credentials name. Empty for credentials that cover all collections.
    pub(crate) fn named_collections(&self) -> Vec<String> {
        match &self.collections {
            Collections::All => Vec::new(),
            Collections::Named(names) => names.iter().cloned().collect(),
        }
    }

    /// The tenant of a collection that this caller creates without choosing one; empty without credentials.
    pub(crate) fn tenant_for<'a>(&'a self, collection: &'a str) -> &'a str {
        match (&self.tenant, &self.collections) {
            (Some(tenant), _) => tenant,
            (None, Collections::Named(names)) => names.first().map_or(collection, String::as_str),
            (None, Collections::All) => self.name.as_ref().map_or("", |_| collection),
        }
    }

    pub(crate) fn check_role(&self, role: Role) -> Result<(), ApiError> {
        if self.roles.contains(&role) {
            return Ok(());
        }
        let text = format!(
            "this call needs the role {}, which these credentials do not have",
            role.name()
        );
        Err(ApiError::new(Reason::PermissionDenied, text).with("role", role.name()))
    }

    /// Whether the caller may know that the collection exists.
    pub(crate) fn may_see(&self, collection: &str) -> bool {
        match &self.collections {
            Collections::All => true,
            Collections::Named(names) => names.contains(collection),
        }
    }

    /// Checks the caller's right to a collection that a request calls `asked`.
    pub(crate) fn authorise_collection(&self, collection: &str, asked: &str) -> Result<(), ApiError> {
        if self.may_see(collection) {
            return Ok(());
        }
        // The error does not tell whether the collection exists, nor which one has the alias.
        let name = shown_collection_name(asked);
        let text = format!("these credentials are not for the collection {name:?}");
        Err(ApiError::new(Reason::PermissionDenied, text).with("collection", name))
    }

    /// Checks the caller's right to what a message is about. For aliases see [`crate::context::Context::authorise`].
    pub(crate) fn authorise(&self, scope: &Scope<'_>) -> Result<(), ApiError> {
        match scope {
            Scope::Collection(name) | Scope::CollectionOrAlias(name) | Scope::Pinned(name, _) => {
                self.authorise_collection(name, name)
            }
            Scope::Cluster if self.has_all_collections() => Ok(()),
            Scope::Cluster => {
                let text = "this call is about the whole cluster, and these credentials are for some collections only";
                Err(ApiError::new(Reason::PermissionDenied, text))
            }
            // Checked when the name arrives, or the answer has only what the caller may see.
            Scope::Deferred => Ok(()),
        }
    }
}

/// A client: a hash of the caller's tenant, or else of its name, or of its network if credentials are not required.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct ClientId(pub(crate) u64);

impl ClientId {
    pub(crate) fn of(caller: &Caller, address: Option<SocketAddr>) -> Self {
        if let Some(tenant) = &caller.tenant {
            return Self(omma_common::tenant::id(tenant));
        }
        let network = address
            .filter(|_| caller.name.is_none())
            .map(|address| client_network(address.ip()));
        let mut hasher = DefaultHasher::new();
        (&caller.name, network).hash(&mut hasher);
        Self(hasher.finish())
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    #[test]
    fn clients_are_told_apart_by_name_or_else_by_address() {
        let named = |name: &str| Caller {
            name: Some(name.into()),
            ..Caller::unrestricted()
        };
        let at = |text: &str| Some(text.parse().unwrap());
        assert_eq!(
            ClientId::of(&named("a"), at("1.1.1.1:1")),
            ClientId::of(&named("a"), at("2.2.2.2:2"))
        );
        assert_ne!(ClientId::of(&named("a"), None), ClientId::of(&named("b"), None));
        let of_acme = |name| {
            ClientId::of(
                &Caller {
                    tenant: Some("acme".into()),
                    ..named(name)
                },
                None,
            )
        };
        assert_eq!(of_acme("a"), of_acme("b"));
        let unrestricted = Caller::unrestricted();
        assert_eq!(
            ClientId::of(&unrestricted, at("1.1.1.1:1")),
            ClientId::of(&unrestricted, at("1.1.1.1:2"))
        );
        assert_ne!(
            ClientId::of(&unrestricted, at("1.1.1.1:1")),
            ClientId::of(&unrestricted, at("1.1.1.2:1"))
        );
    }

    fn caller(collections: &[&str]) -> Caller {
        let collections = Collections::parse(collections.iter().copied()).unwrap();
        Caller {
            name: Some("key:a".into()),
            roles: [Role::Read].into(),
            collections,
            tenant: None,
        }
    }

    #[test]
    fn a_caller_stays_in_its_collections() {
        let some = caller(&["a", "b"]);
        assert!(some.authorise(&Scope::Collection("a")).is_ok());
        for denied in [
            Scope::Collection("c"),
            Scope::Collection(""),
            Scope::Collection("*"),
            Scope::Cluster,
        ] {
            assert_eq!(
                some.authorise(&denied).unwrap_err().reason,
                Reason::PermissionDenied,
                "{denied:?}"
            );
        }
        let long = "c".repeat(1 << 20);
        assert!(
            some.authorise(&Scope::Collection(&long))
                .unwrap_err()
                .to_rpc_status()
                .encoded_len()
                < 1000
        );
        let all = caller(&["*"]);
        assert!(all.authorise(&Scope::Collection("c")).is_ok() && all.authorise(&Scope::Cluster).is_ok());
        let none = caller(&[]);
        assert!(none.authorise(&Scope::Collection("a")).is_err());
    }

    #[test]
    fn no_role_includes_another() {
        let mut caller = caller(&["*"]);
        caller.roles = [Role::Admin].into();
        assert!(
            caller.check_role(Role::Admin).is_ok()
                && caller.check_role(Role::Read).is_err()
                && caller.check_role(Role::Write).is_err()
        );
        assert!("writer".parse::<Role>().is_err());
        assert!(Collections::parse(["*", "a"].into_iter()).is_err());
        assert!(Collections::parse(["A b"].into_iter()).is_err());
    }
}

//! Callers and their permissions: roles, collections, namespaces and tenants.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;
use std::str::FromStr;

use omma_cluster::schema::Schema;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::{check_collection_name, truncate_collection_name};
use omma_server::serve::client_network;

use super::namespace::{Namespace, NamespaceView, Restrict};
use super::scope::Scope;

/// A set of permissions. No role includes another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Search and read stored data.
    Read,
    /// Upsert and delete images.
    Write,
    /// Create and delete collections, and see the cluster's state.
    Admin,
    /// Back up collections, without permission to change anything.
    Backup,
}

impl Role {
    /// Returns the role's name in the API key file.
    pub fn name(self) -> &'static str {
        match self {
            Role::Read => "read",
            Role::Write => "write",
            Role::Admin => "admin",
            Role::Backup => "backup",
        }
    }
}

impl FromStr for Role {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let role = [Role::Read, Role::Write, Role::Admin, Role::Backup]
            .into_iter()
            .find(|role| role.name() == text);
        role.ok_or_else(|| format!("{text:?} is not a role; the roles are read, write, admin and backup"))
    }
}

/// The collections that a caller may use.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum AllowedCollections {
    /// All collections, including future ones.
    All,
    /// Only the collections with these names.
    Named(BTreeSet<String>),
}

impl AllowedCollections {
    /// Parses a list of collection names, or a single `*` for all collections.
    pub(crate) fn parse<'a>(names: impl Iterator<Item = &'a str>) -> Result<Self, String> {
        let names: BTreeSet<String> = names.map(str::to_owned).collect();
        if names.contains("*") {
            return if names.len() == 1 {
                Ok(Self::All)
            } else {
                Err("* cannot be combined with collection names".to_owned())
            };
        }
        for name in &names {
            check_collection_name(name).map_err(|problem| format!("the collection name {name:?} {problem}"))?;
        }
        Ok(Self::Named(names))
    }
}

/// Validates the tenant name of an API key or token. Tenant names follow the same rules as collection names.
pub(super) fn parse_tenant(name: &str) -> Result<String, String> {
    check_collection_name(name)
        .map(|()| name.to_owned())
        .map_err(|problem| format!("the tenant {name:?} {problem}"))
}

/// The identity and permissions of the sender of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Caller {
    /// The name for the audit log and for limits: `key:ID` or `jwt:SUBJECT`. `None` if authentication is disabled.
    pub(crate) name: Option<String>,
    pub(crate) roles: BTreeSet<Role>,
    pub(crate) collections: AllowedCollections,
    /// The tenant that the credentials belong to. Per-client limits treat all callers of a tenant as a single client.
    pub(crate) tenant: Option<String>,
    /// The images that the caller is confined to in each of its collections. `None` means all images.
    pub(crate) namespace: Option<Namespace>,
}

impl Caller {
    /// Returns a caller with all permissions, for use when authentication is disabled.
    pub(crate) fn unrestricted() -> Self {
        let roles = [Role::Read, Role::Write, Role::Admin].into();
        Self {
            name: None,
            roles,
            collections: AllowedCollections::All,
            tenant: None,
            namespace: None,
        }
    }

    /// Returns a caller without permissions, for RPCs that need no credentials.
    pub(crate) fn anonymous() -> Self {
        Self {
            name: None,
            roles: BTreeSet::new(),
            collections: AllowedCollections::Named(BTreeSet::new()),
            tenant: None,
            namespace: None,
        }
    }

    /// Returns a hash of the caller's name, its namespace and `context` that is the same on all coordinators.
    pub(crate) fn stable_hash(&self, context: &str) -> u64 {
        let name = self.name.as_deref().unwrap_or_default();
        let namespace = self.namespace.as_ref().map_or("", Namespace::name);
        let hash = blake3::Hasher::new()
            .update(namespace.as_bytes())
            .update(b"\0")
            .update(name.as_bytes())
            .update(b"\0")
            .update(context.as_bytes())
            .finalize();
        hash.as_bytes()
            .first_chunk()
            .map_or(0, |bytes| u64::from_le_bytes(*bytes))
    }

    /// Returns the identity that owns the collections that this caller deletes, or `None` if authentication is
    /// disabled. It includes the tenant, because one backend may use the same token subject for all its customers.
    pub(crate) fn identity(&self) -> Option<String> {
        let tenant = self.tenant.as_deref().unwrap_or_default();
        self.name.as_ref().map(|name| format!("{tenant}/{name}"))
    }

    /// Whether the caller's roles apply to the whole cluster.
    pub(crate) fn has_all_collections(&self) -> bool {
        self.collections == AllowedCollections::All
    }

    /// Returns whether the caller is an admin of all collections.
    ///
    /// Such a caller is subject to the cluster's quotas, but not to per-tenant quotas. The exemption is needed for
    /// restoring backups: a tenant's quota shrinks as the other tenants use more, so data that fit when it was first
    /// written could exceed the quota if the tenants are restored in a different order.
    pub(crate) fn is_cluster_admin(&self) -> bool {
        self.has_all_collections() && self.namespace.is_none() && self.roles.contains(&Role::Admin)
    }

    /// Returns the collections that the credentials list. Empty if they cover all collections.
    pub(crate) fn named_collections(&self) -> Vec<String> {
        match &self.collections {
            AllowedCollections::All => Vec::new(),
            AllowedCollections::Named(names) => names.iter().cloned().collect(),
        }
    }

    /// Returns the default tenant of a collection that this caller creates. Empty if authentication is disabled.
    ///
    /// This is the caller's own tenant, if it has one. Otherwise, the tenant is named after the first collection that
    /// the credentials list, or after the new collection if they cover all collections.
    pub(crate) fn default_tenant_for<'a>(&'a self, collection: &'a str) -> &'a str {
        match (&self.tenant, &self.collections) {
            (Some(tenant), _) => tenant,
            (None, AllowedCollections::Named(names)) => names.first().map_or(collection, String::as_str),
            (None, AllowedCollections::All) if self.name.is_some() => collection,
            (None, AllowedCollections::All) => "",
        }
    }

    pub(crate) fn check_role(&self, role: Role) -> Result<(), ApiError> {
        if self.roles.contains(&role) {
            return Ok(());
        }
        let message = format!(
            "this request needs the role {}, which these credentials do not have",
            role.name()
        );
        Err(ApiError::new(Reason::PermissionDenied, message).with_metadata("role", role.name()))
    }

    /// Returns whether the caller has access to `collection`. A caller without access must not learn that it exists.
    pub(crate) fn can_access(&self, collection: &str) -> bool {
        match &self.collections {
            AllowedCollections::All => true,
            AllowedCollections::Named(names) => names.contains(collection),
        }
    }

    /// Checks that the caller has access to `collection`. `requested_name` is the name or alias in the request.
    pub(crate) fn authorize_collection(&self, collection: &str, requested_name: &str) -> Result<(), ApiError> {
        if self.can_access(collection) {
            return Ok(());
        }

        // The error must not reveal whether the collection exists, or what an alias points to.
        let name = truncate_collection_name(requested_name);
        let message = format!("these credentials do not grant access to the collection {name:?}");
        Err(ApiError::new(Reason::PermissionDenied, message).with_metadata("collection", name))
    }

    /// Restricts a read of a collection with this `schema` to the caller's namespace, if it has one.
    pub(crate) fn restrict_read(&self, schema: Schema<'_>, read: &mut dyn Restrict) {
        if let Some(namespace) = &self.namespace {
            read.restrict(NamespaceView { namespace, schema });
        }
    }

    /// Checks that the caller has access to `scope`. Unlike [`crate::context::Context::authorize`], it resolves no
    /// aliases.
    pub(crate) fn authorize(&self, scope: &Scope<'_>) -> Result<(), ApiError> {
        match scope {
            Scope::Collection(name) | Scope::CollectionOrAlias(name) | Scope::CollectionUid(name, _) => {
                self.authorize_collection(name, name)
            }
            Scope::Cluster if self.has_all_collections() => Ok(()),
            Scope::Cluster => {
                let message =
                    "this request affects the whole cluster, but these credentials only cover some collections";
                Err(ApiError::new(Reason::PermissionDenied, message))
            }
            // The handler checks access itself, or filters its response.
            Scope::Deferred => Ok(()),
        }
    }
}

/// Identifies a client for per-client limits. It is a hash of the first of these that is known: the caller's tenant,
/// its namespace, its name, and the network address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ClientId(pub u64);

impl ClientId {
    pub(crate) fn new(caller: &Caller, address: Option<SocketAddr>) -> Self {
        if let Some(tenant) = &caller.tenant {
            return Self(omma_cluster::tenant::id(tenant));
        }

        let mut hasher = DefaultHasher::new();
        if let Some(namespace) = &caller.namespace {
            // Unrelated collections may use the same names for their namespaces.
            (namespace, &caller.collections).hash(&mut hasher);
            return Self(hasher.finish());
        }

        let network = if caller.name.is_none() {
            address.map(|address| client_network(address.ip()))
        } else {
            None
        };
        (&caller.name, network).hash(&mut hasher);
        Self(hasher.finish())
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    #[test]
    fn clients_are_identified_by_tenant_name_or_address() {
        let named_caller = |name: &str| Caller {
            name: Some(name.into()),
            ..Caller::unrestricted()
        };
        let address = |text: &str| Some(text.parse().unwrap());
        assert_eq!(
            ClientId::new(&named_caller("a"), address("1.1.1.1:1")),
            ClientId::new(&named_caller("a"), address("2.2.2.2:2"))
        );
        assert_ne!(
            ClientId::new(&named_caller("a"), None),
            ClientId::new(&named_caller("b"), None)
        );
        let acme_client = |name| {
            ClientId::new(
                &Caller {
                    tenant: Some("acme".into()),
                    ..named_caller(name)
                },
                None,
            )
        };
        assert_eq!(acme_client("a"), acme_client("b"));
        let unrestricted = Caller::unrestricted();
        assert_eq!(
            ClientId::new(&unrestricted, address("1.1.1.1:1")),
            ClientId::new(&unrestricted, address("1.1.1.1:2"))
        );
        assert_ne!(
            ClientId::new(&unrestricted, address("1.1.1.1:1")),
            ClientId::new(&unrestricted, address("1.1.1.2:1"))
        );
    }

    fn caller_in(namespace: &str, name: &str) -> Caller {
        Caller {
            name: Some(name.into()),
            namespace: Some(Namespace::parse(namespace).unwrap()),
            ..Caller::unrestricted()
        }
    }

    #[test]
    fn a_namespace_is_one_client_unless_it_has_a_tenant() {
        let client = |namespace, name| ClientId::new(&caller_in(namespace, name), None);
        assert_eq!(client("a", "alice"), client("a", "bob"));
        assert_ne!(client("a", "backend"), client("b", "backend"));

        let mut caller = caller_in("a", "alice");
        caller.tenant = Some("acme".into());
        assert_eq!(ClientId::new(&caller, None).0, omma_cluster::tenant::id("acme"));
    }

    fn caller(collections: &[&str]) -> Caller {
        let collections = AllowedCollections::parse(collections.iter().copied()).unwrap();
        Caller {
            name: Some("key:a".into()),
            roles: [Role::Read].into(),
            collections,
            tenant: None,
            namespace: None,
        }
    }

    #[test]
    fn a_caller_can_only_access_its_collections() {
        let limited_caller = caller(&["a", "b"]);
        assert!(limited_caller.authorize(&Scope::Collection("a")).is_ok());
        for scope in [
            Scope::Collection("c"),
            Scope::Collection(""),
            Scope::Collection("*"),
            Scope::Cluster,
        ] {
            assert_eq!(
                limited_caller.authorize(&scope).unwrap_err().reason,
                Reason::PermissionDenied,
                "{scope:?}"
            );
        }
        // The error stays small even if the requested name is huge.
        let long_name = "c".repeat(1 << 20);
        assert!(
            limited_caller
                .authorize(&Scope::Collection(&long_name))
                .unwrap_err()
                .to_rpc_status()
                .encoded_len()
                < 1000
        );
        let global_caller = caller(&["*"]);
        assert!(
            global_caller.authorize(&Scope::Collection("c")).is_ok()
                && global_caller.authorize(&Scope::Cluster).is_ok()
        );
        let empty_caller = caller(&[]);
        assert!(empty_caller.authorize(&Scope::Collection("a")).is_err());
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
        assert!(AllowedCollections::parse(["*", "a"].into_iter()).is_err());
        assert!(AllowedCollections::parse(["A b"].into_iter()).is_err());
    }
}

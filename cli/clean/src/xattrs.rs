//! Reads, compares and copies extended attributes. All functions block.
//!
//! File managers keep tags, comments and ratings in extended attributes, and macOS also exposes a file's resource fork
//! as an extended attribute. Omma interprets none of them: every attribute counts as user data, except for those in
//! [`SYSTEM_ATTRIBUTES`].

use std::collections::BTreeMap;
use std::io::{Error, Result};
use std::path::Path;

use rustix::fs::{XattrFlags, getxattr, getxattr_query, listxattr, listxattr_query, removexattr, setxattr};
use rustix::io::Errno;

/// Attributes that the system assigns by itself. They often differ between two plain copies of a file.
const SYSTEM_ATTRIBUTES: [&str; 11] = [
    // Security labels and integrity hashes, which the kernel derives from its policy.
    "security.selinux",
    "security.SMACK64",
    "security.ima",
    "security.evm",
    // Present on every file of an NFSv4 mount, a Samba share, or a compressed Btrfs folder.
    "system.nfs4_acl",
    "user.DOSATTRIB",
    "btrfs.compression",
    // The state of Gatekeeper and of the sandbox on macOS, and the time at which the file was last opened.
    "com.apple.quarantine",
    "com.apple.provenance",
    "com.apple.macl",
    "com.apple.lastuseddate#PS",
];

/// The extended attributes of a file: values by name.
#[derive(Debug, Clone, Default)]
pub(crate) struct Xattrs(BTreeMap<Vec<u8>, Vec<u8>>);

impl Xattrs {
    /// Reads all attributes of a file. The result is empty if the file system does not support any.
    pub(crate) fn read(path: &Path) -> Result<Self> {
        let list_bytes = match listxattr_query(path) {
            Ok(0) | Err(Errno::NOTSUP) => return Ok(Self::default()),
            result => result?,
        };
        let mut names = vec![0_u8; list_bytes];
        let length = listxattr(path, &mut names[..])?;
        names.truncate(length);

        let mut attributes = BTreeMap::new();
        for name in names.split(|byte| *byte == 0).filter(|name| !name.is_empty()) {
            let mut value = vec![0_u8; getxattr_query(path, name)?];
            if !value.is_empty() {
                let length = getxattr(path, name, &mut value[..])?;
                value.truncate(length);
            }
            attributes.insert(name.to_vec(), value);
        }
        Ok(Self(attributes))
    }

    /// Returns the names of the attributes that `other` lacks or has with a different value. Ignores system attributes.
    pub(crate) fn missing_from(&self, other: &Self) -> Vec<String> {
        self.0
            .iter()
            .filter(|(name, value)| !is_system_attribute(name) && other.0.get(*name) != Some(*value))
            .map(|(name, _)| String::from_utf8_lossy(name).into_owned())
            .collect()
    }

    /// Sets these attributes on the new file at `path`. Fails if any attribute other than a system attribute cannot be
    /// read back.
    pub(crate) fn write(&self, path: &Path) -> Result<()> {
        // First remove extra attributes, such as an access control list that the new file inherited from its folder.
        for name in Self::read(path)?.0.keys() {
            if !is_system_attribute(name) && !self.0.contains_key(name) {
                removexattr(path, name.as_slice())?;
            }
        }

        // Ignore errors from `setxattr`, and read the attributes back instead. That also catches file systems that drop
        // attributes without an error.
        for (name, value) in &self.0 {
            let _ = setxattr(path, name.as_slice(), value, XattrFlags::empty());
        }
        let missing = self.missing_from(&Self::read(path)?);
        if !missing.is_empty() {
            let names = missing.join(", ");
            return Err(Error::other(format!(
                "the destination cannot store its extended attributes ({names})"
            )));
        }
        Ok(())
    }
}

fn is_system_attribute(name: &[u8]) -> bool {
    SYSTEM_ATTRIBUTES.iter().any(|known| known.as_bytes() == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;

    fn xattrs(pairs: &[(&str, &str)]) -> Xattrs {
        let attributes = pairs
            .iter()
            .map(|(name, value)| (name.as_bytes().to_vec(), value.as_bytes().to_vec()));
        Xattrs(attributes.collect())
    }

    #[test]
    fn only_system_attributes_are_ignored() {
        let kept = xattrs(&[("user.same", "1"), ("user.other", "1"), ("user.extra", "1")]);
        let copy = xattrs(&[
            ("com.apple.ResourceFork", "icon"),
            ("com.apple.quarantine", "0081"),
            ("security.selinux", "user_home_t"),
            ("user.empty", ""),
            ("user.other", "2"),
            ("user.same", "1"),
        ]);

        assert_eq!(
            copy.missing_from(&kept),
            ["com.apple.ResourceFork", "user.empty", "user.other"]
        );
    }

    #[test]
    fn writing_fails_if_an_attribute_is_not_stored() {
        let fixture = Fixture::new(&["a.jpg"]);
        // Longer than any file system allows.
        let name = format!("user.{}", "x".repeat(300));

        let error = xattrs(&[(&name, "1")]).write(&fixture.path("a.jpg")).unwrap_err();

        assert!(error.to_string().contains(&name), "{error}");
    }
}

//! Preserves the ACL of a znode that is moved by deleting it and creating a copy.

use menagerie_core::client::{Client, CreateOptions};
use menagerie_core::wire::{Acl, CreateMode, Perms};

use crate::common::error::Error;
use crate::common::retry::until_answered;

/// The ACL for the copy of a znode. The default value selects the client's default ACL.
#[derive(Debug, Clone, Default)]
pub(crate) struct AclForZnodeCopy(Option<Vec<Acl>>);

impl AclForZnodeCopy {
    /// Reads the ACL of `path`. Returns the default value if the znode is missing, or if the ACL has masked digests.
    ///
    /// Servers mask digests for a client without admin permission. A copy of such an ACL would lock its users out.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the masked ACL restricts reads or writes and the client's default ACL is open, which would
    /// expose the data.
    pub(crate) async fn read(client: &Client, path: &str) -> Result<Self, Error> {
        // A lagging server may show an outdated ACL, and the version checks of a multi do not cover ACLs.
        until_answered(|| client.sync(path)).await?;
        match until_answered(|| client.get_acl(path)).await {
            Ok((acl, _)) if !acl.iter().any(Acl::is_masked) => Ok(AclForZnodeCopy(Some(acl))),
            Ok((acl, _)) if client.default_acl() == Acl::open() && protects_data(&acl) => Err(Error::Invalid(format!(
                "{path} was not moved, because the server masks the digests in its ACL and the copy would be open to \
                 everyone; give this client admin permission on the znode, or a default ACL"
            ))),
            Err(error) if !error.is_no_node() => Err(error.into()),
            _ => Ok(AclForZnodeCopy::default()),
        }
    }

    /// Returns the encoded size of the copied entries in bytes, or 0 for the default value.
    pub(crate) fn size(&self) -> usize {
        self.0.as_deref().map_or(0, encoded_size)
    }

    /// Like [`AclForZnodeCopy::size`], but the default value has the size of the default ACL of `client`.
    pub(crate) fn size_for(&self, client: &Client) -> usize {
        encoded_size(self.0.as_deref().unwrap_or(client.default_acl()))
    }

    /// Returns the options that create a znode with this ACL.
    pub(crate) fn options(&self, mode: CreateMode) -> CreateOptions {
        match &self.0 {
            Some(acl) => CreateOptions::new(mode).acl(acl.clone()),
            None => CreateOptions::new(mode),
        }
    }
}

fn encoded_size(entries: &[Acl]) -> usize {
    // An entry has three integers: the permissions and the lengths of its two strings.
    entries.iter().map(|entry| 3 * size_of::<i32>() + entry.id.scheme.len() + entry.id.id.len()).sum()
}

/// Returns `true` unless `acl` lets everyone read and write the znode.
fn protects_data(acl: &[Acl]) -> bool {
    let is_public = |needed| acl.iter().any(|entry| entry.id.scheme == "world" && entry.perms.intersects(needed));
    !(is_public(Perms::READ) && is_public(Perms::WRITE))
}

//! The kinds of znode that a create request can specify.

/// The lifetime of a new znode, and whether a sequence number is appended to its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum CreateMode {
    /// The znode exists until it is deleted.
    #[default]
    Persistent,
    /// The znode is deleted when the session that created it ends. It cannot have children.
    Ephemeral,
    /// A persistent znode with a ten-digit sequence number, taken from the parent's counter, appended to its name.
    PersistentSequential,
    /// An ephemeral znode with a sequence number appended to its name.
    EphemeralSequential,
    /// The server deletes the znode some time after its last child has been deleted.
    Container,
    /// The server deletes the znode if it has no children and has not been modified within its time to live (TTL).
    PersistentWithTtl,
    /// Like [`CreateMode::PersistentWithTtl`], with a sequence number appended to the name.
    PersistentSequentialWithTtl,
}

impl CreateMode {
    /// Returns the value of the `flags` field of a create request for this mode.
    pub const fn flags(self) -> i32 {
        match self {
            CreateMode::Persistent => 0,
            CreateMode::Ephemeral => 1,
            CreateMode::PersistentSequential => 2,
            CreateMode::EphemeralSequential => 3,
            CreateMode::Container => 4,
            CreateMode::PersistentWithTtl => 5,
            CreateMode::PersistentSequentialWithTtl => 6,
        }
    }

    /// Returns the mode for the `flags` field of a create request, or `None` if the value is invalid.
    pub const fn from_flags(flags: i32) -> Option<Self> {
        Some(match flags {
            0 => CreateMode::Persistent,
            1 => CreateMode::Ephemeral,
            2 => CreateMode::PersistentSequential,
            3 => CreateMode::EphemeralSequential,
            4 => CreateMode::Container,
            5 => CreateMode::PersistentWithTtl,
            6 => CreateMode::PersistentSequentialWithTtl,
            _ => return None,
        })
    }

    /// Returns whether the znode is deleted when its session ends.
    pub const fn is_ephemeral(self) -> bool {
        matches!(self, CreateMode::Ephemeral | CreateMode::EphemeralSequential)
    }

    /// Returns whether a sequence number is appended to the znode's name.
    pub const fn is_sequential(self) -> bool {
        matches!(
            self,
            CreateMode::PersistentSequential
                | CreateMode::EphemeralSequential
                | CreateMode::PersistentSequentialWithTtl
        )
    }

    /// Returns whether the znode has a time to live.
    pub const fn is_ttl(self) -> bool {
        matches!(self, CreateMode::PersistentWithTtl | CreateMode::PersistentSequentialWithTtl)
    }
}

#[cfg(test)]
mod tests {
    use super::CreateMode;

    #[test]
    fn flags_and_modes_are_one_to_one() {
        for flags in 0..7 {
            assert_eq!(CreateMode::from_flags(flags).map(CreateMode::flags), Some(flags));
        }
        assert_eq!(CreateMode::from_flags(7), None);
        assert_eq!(CreateMode::from_flags(-1), None);
    }
}

//! The opcodes of requests and transactions.

macro_rules! op_codes {
    ($($(#[$meta:meta])* $variant:ident = $code:literal;)*) => {
        /// The type of a request or a transaction.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[repr(i32)]
        #[non_exhaustive]
        pub enum OpCode {
            $($(#[$meta])* $variant = $code,)*
        }

        impl OpCode {
            /// Converts a number to an opcode. Returns `None` if the number is unknown.
            pub const fn from_i32(code: i32) -> Option<Self> {
                match code {
                    $($code => Some(OpCode::$variant),)*
                    _ => None,
                }
            }

            /// Returns the opcode's number on the wire.
            pub const fn code(self) -> i32 {
                self as i32
            }
        }
    };
}

op_codes! {
    /// A watch event. Sent only by servers.
    Notification = 0;
    /// Creates a znode and returns its path.
    Create = 1;
    /// Deletes a znode.
    Delete = 2;
    /// Returns a znode's stat if the znode exists.
    Exists = 3;
    /// Returns a znode's data and stat.
    GetData = 4;
    /// Sets a znode's data.
    SetData = 5;
    /// Returns a znode's ACL and stat.
    GetAcl = 6;
    /// Sets a znode's ACL.
    SetAcl = 7;
    /// Lists a znode's children.
    GetChildren = 8;
    /// Waits until the server has caught up with the leader.
    Sync = 9;
    /// Keeps the session alive.
    Ping = 11;
    /// Lists a znode's children and returns its stat.
    GetChildren2 = 12;
    /// Checks a znode's version. Valid only inside a multi.
    Check = 13;
    /// Applies several writes atomically.
    Multi = 14;
    /// Creates a znode and returns its path and stat.
    Create2 = 15;
    /// Changes the ensemble's membership.
    Reconfig = 16;
    /// Checks whether a watch is set.
    CheckWatches = 17;
    /// Removes watches.
    RemoveWatches = 18;
    /// Creates a container znode.
    CreateContainer = 19;
    /// Deletes an empty container or an expired TTL znode. Internal to servers.
    DeleteContainer = 20;
    /// Creates a TTL znode.
    CreateTtl = 21;
    /// Performs several reads in one request.
    MultiRead = 22;
    /// Adds credentials to the connection.
    Auth = 100;
    /// Restores one-shot watches after a reconnect.
    SetWatches = 101;
    /// Carries a SASL token.
    Sasl = 102;
    /// Lists the session's ephemeral znodes.
    GetEphemerals = 103;
    /// Counts a znode's descendants.
    GetAllChildrenNumber = 104;
    /// Restores one-shot and persistent watches after a reconnect.
    SetWatches2 = 105;
    /// Sets a persistent watch.
    AddWatch = 106;
    /// Lists the connection's identities.
    WhoAmI = 107;
    /// Lists a znode's children, optionally only the ephemeral ones or only the others. An extension from ClickHouse
    /// Keeper.
    FilteredList = 500;
    /// Checks that a znode does not exist. Valid only inside a multi. An extension from ClickHouse Keeper.
    CheckNotExists = 501;
    /// Creates a znode unless it exists. An extension from ClickHouse Keeper.
    CreateIfNotExists = 502;
    /// Deletes a subtree atomically. An extension from ClickHouse Keeper.
    RemoveRecursive = 503;
    /// Returns the connected member's report of its load. An extension of Menagerie.
    MemberReport = 1101;
    /// Ends a session, moves the leader, takes a snapshot or limits a request rate. An extension of Menagerie.
    OperatorAction = 1102;
    /// Lists one page of a znode's children. An extension of Menagerie.
    GetChildrenPage = 6001;
    /// Opens a session. Internal to servers.
    CreateSession = -10;
    /// Closes the session.
    CloseSession = -11;
    /// Marks a failed write in a transaction, or a failed operation in a multi response.
    Error = -1;
}

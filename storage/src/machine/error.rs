//! Errors of requests.

use thiserror::Error;

/// A deterministic error of a request, equal on all nodes. The messages are etcd's where etcd has one, because clients
/// recognise errors by their text.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug, Error)]
pub enum KvError {
    /// A key is empty.
    #[error("etcdserver: key is not provided")]
    EmptyKey,
    /// A put with `ignore_value` or `ignore_lease` names a key that does not exist, or an operation of a transaction is
    /// empty.
    #[error("etcdserver: key not found")]
    KeyNotFound,
    /// A put with `ignore_value` has a value.
    #[error("etcdserver: value is provided")]
    ValueProvided,
    /// A put with `ignore_lease` has a lease.
    #[error("etcdserver: lease is provided")]
    LeaseProvided,
    /// A transaction has too many comparisons or operations.
    #[error("etcdserver: too many operations in txn request")]
    TooManyOps,
    /// A transaction could put a key twice, or put and delete it.
    #[error("etcdserver: duplicate key given in txn request")]
    DuplicateKey,
    /// A sort order or target that does not exist.
    #[error("etcdserver: invalid sort option")]
    InvalidSortOption,
    /// The total size of the keys and values is too large.
    #[error("etcdserver: request is too large")]
    TooLarge,
    /// The lease that a put names does not exist.
    #[error("etcdserver: requested lease not found")]
    LeaseNotFound,
    /// A lease with this id exists already.
    #[error("etcdserver: lease already exists")]
    LeaseExists,
    /// The time to live is too long.
    #[error("etcdserver: too large lease TTL")]
    LeaseTtlTooLarge,
    /// The requested revision is compacted.
    #[error("etcdserver: mvcc: required revision has been compacted")]
    Compacted,
    /// The requested revision does not exist yet.
    #[error("etcdserver: mvcc: required revision is a future revision")]
    FutureRevision,
    /// Authentication cannot be enabled, because the user `root` does not exist.
    #[error("etcdserver: root user does not exist")]
    NoRootUser,
    /// Authentication cannot be enabled, because the user `root` lacks the role `root`.
    #[error("etcdserver: root user does not have root role")]
    NoRootRole,
    /// The user name is empty, or the client is not authenticated.
    #[error("etcdserver: user name is empty")]
    EmptyUser,
    /// A user with this name already exists.
    #[error("etcdserver: user name already exists")]
    UserExists,
    /// There is no user of this name.
    #[error("etcdserver: user name not found")]
    UserNotFound,
    /// The role name is empty.
    #[error("etcdserver: role name is empty")]
    EmptyRole,
    /// A role with this name already exists.
    #[error("etcdserver: role name already exists")]
    RoleExists,
    /// There is no role of this name.
    #[error("etcdserver: role name not found")]
    RoleNotFound,
    /// The user does not have the role to be revoked.
    #[error("etcdserver: role is not granted to the user")]
    RoleNotGranted,
    /// The role does not have the permission to be revoked.
    #[error("etcdserver: permission is not granted to the role")]
    PermissionNotGranted,
    /// The change would leave no user who can disable authentication, or a permission's key range is empty.
    #[error("etcdserver: invalid auth management")]
    InvalidAuth,
    /// The auth revision has changed since the command was authorised.
    #[error("etcdserver: revision of auth store is old")]
    AuthMoved,
    /// The alarm NOSPACE is raised, and the command would add data.
    #[error("etcdserver: mvcc: database space exceeded")]
    NoSpace,
    /// The alarm CORRUPT is raised: all writes are refused.
    #[error("etcdserver: corrupt cluster")]
    Corrupt,
    /// Another keyspace has this name, or the keyspace to purge is not deleted.
    #[error("synod: a keyspace of this name exists already")]
    KeyspaceExists,
    /// There is no such keyspace.
    #[error("synod: there is no such keyspace")]
    KeyspaceNotFound,
    /// This keyspace is deleted: all writes are refused.
    #[error("synod: this keyspace is deleted")]
    KeyspaceDeleted,
    /// The members of this keyspace already follow a newer configuration of the cluster (S4), or a newer placement (S5).
    #[error("synod: this keyspace follows a newer configuration of the cluster")]
    KeyspaceAhead,
    /// An import into this store is in progress (B5).
    #[error("synod: this keyspace is being restored from a backup")]
    Restoring,
    /// An import cannot begin in a store with keys, leases, users or roles (B1).
    #[error("synod: this keyspace has data")]
    NotEmpty,
    /// The step belongs to an import that has not begun in this store (B2).
    #[error("synod: this keyspace is not being restored from this backup")]
    OtherCopy,
    /// An earlier step of the import is missing (B3, B4).
    #[error("synod: a part of the backup has not arrived")]
    CopyIncomplete,
    /// The command had no effect (X1), because its node has started a newer process, or because its sequence number was
    /// already applied or is too old. A client receives this error only if too many later commands were applied first,
    /// or if two processes run as the same node.
    #[error("synod: the command came too late to take effect")]
    TooLate,
    /// The payload of a log entry is not a command. No node proposes such a payload.
    #[error("synod: the payload of the log entry is not a command")]
    Malformed,
}

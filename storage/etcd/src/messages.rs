//! The protobuf messages that etcd stores in the rows of a backup, with etcd's field numbers.

use prost::Message;

/// A key at one revision.
#[derive(Clone, PartialEq, Message)]
pub struct KeyValue {
    /// The key.
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    /// The revision in which the key was created.
    #[prost(int64, tag = "2")]
    pub create_revision: i64,
    /// The revision of this value.
    #[prost(int64, tag = "3")]
    pub mod_revision: i64,
    /// The number of puts since the key was created, starting at 1.
    #[prost(int64, tag = "4")]
    pub version: i64,
    /// The value.
    #[prost(bytes = "vec", tag = "5")]
    pub value: Vec<u8>,
    /// The lease that the key is attached to, or 0.
    #[prost(int64, tag = "6")]
    pub lease: i64,
}

/// A lease.
#[derive(Copy, Clone, PartialEq, Message)]
pub struct Lease {
    /// The lease id.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// The time to live, in seconds.
    #[prost(int64, tag = "2")]
    pub ttl: i64,
    /// The remaining time at etcd's last lease checkpoint; usually 0.
    #[prost(int64, tag = "3")]
    pub remaining_ttl: i64,
}

/// A user.
#[derive(Clone, PartialEq, Message)]
pub struct User {
    /// The name.
    #[prost(bytes = "vec", tag = "1")]
    pub name: Vec<u8>,
    /// The bcrypt hash of the password.
    #[prost(bytes = "vec", tag = "2")]
    pub password: Vec<u8>,
    /// The granted roles, sorted.
    #[prost(string, repeated, tag = "3")]
    pub roles: Vec<String>,
    /// How the user logs in.
    #[prost(message, optional, tag = "4")]
    pub options: Option<UserOptions>,
}

/// How a user logs in.
#[derive(Copy, Clone, PartialEq, Message)]
pub struct UserOptions {
    /// Whether the user can log in only with a certificate.
    #[prost(bool, tag = "1")]
    pub no_password: bool,
}

/// A role.
#[derive(Clone, PartialEq, Message)]
pub struct Role {
    /// The name.
    #[prost(bytes = "vec", tag = "1")]
    pub name: Vec<u8>,
    /// The role's permissions, sorted by key.
    #[prost(message, repeated, tag = "2")]
    pub permissions: Vec<Permission>,
}

/// A permission for a range of keys.
#[derive(Clone, PartialEq, Message)]
pub struct Permission {
    /// The kind of access: 0 for read, 1 for write, and 2 for both.
    #[prost(int32, tag = "1")]
    pub access: i32,
    /// The key, or the first key of the range.
    #[prost(bytes = "vec", tag = "2")]
    pub key: Vec<u8>,
    /// The exclusive end of the range. An empty end selects only `key`, and a zero byte selects all keys from `key` on.
    #[prost(bytes = "vec", tag = "3")]
    pub range_end: Vec<u8>,
}

/// A raised alarm.
#[derive(Copy, Clone, PartialEq, Message)]
pub struct Alarm {
    /// The affected member.
    #[prost(uint64, tag = "1")]
    pub member: u64,
    /// The kind of alarm: 1 for `NOSPACE`, and 2 for `CORRUPT`.
    #[prost(int32, tag = "2")]
    pub kind: i32,
}

//! Reads the users and roles of an etcd backup. A backup is the only source of the password hashes.

use std::collections::BTreeMap;
use std::path::Path;

use etcd_backup::{Backup, ChecksumMode, EtcdBackupError, messages};
use storage::machine::auth::{Access, KeyRange, Role, User};

/// All users and roles, each with its name.
#[derive(Clone, Debug, Default)]
pub struct AuthData {
    /// Whether authentication is enabled.
    pub enabled: bool,
    /// The auth revision, which counts the changes of users and roles.
    pub revision: u64,
    /// The users.
    pub users: Vec<(String, User)>,
    /// The roles.
    pub roles: Vec<(String, Role)>,
}

impl AuthData {
    /// Reads the users and roles from the etcd backup at `path`.
    pub fn read(path: &Path) -> Result<AuthData, EtcdBackupError> {
        AuthData::from_backup(&Backup::open(path, ChecksumMode::Checked, &mut |_, _| {})?)
    }

    pub(super) fn from_backup(backup: &Backup) -> Result<AuthData, EtcdBackupError> {
        let (enabled, revision) = backup.auth()?;
        let (mut users, mut roles) = (Vec::new(), Vec::new());
        backup.roles(&mut |role| {
            let permissions = role.permissions.into_iter().map(permission);
            let permissions = permissions.collect::<Result<BTreeMap<_, _>, _>>()?;
            roles.push((name(role.name)?, Role { permissions }));
            Ok(())
        })?;
        backup.users(&mut |user| {
            let converted = User {
                password: name(user.password)?,
                since: 0,
                roles: user.roles.into_iter().collect(),
            };
            users.push((name(user.name)?, converted));
            Ok(())
        })?;
        Ok(AuthData {
            enabled,
            revision,
            users,
            roles,
        })
    }
}

fn permission(source: messages::Permission) -> Result<(KeyRange, Access), EtcdBackupError> {
    let access = match source.access {
        0 => Access::Read,
        1 => Access::Write,
        2 => Access::ReadWrite,
        other => {
            let what = format!("a role has a permission of unknown type {other}");
            return Err(EtcdBackupError::Damaged { what });
        }
    };
    let keys = KeyRange {
        key: source.key.into(),
        range_end: source.range_end.into(),
    };
    Ok((keys, access))
}

fn name(bytes: Vec<u8>) -> Result<String, EtcdBackupError> {
    String::from_utf8(bytes).map_err(|error| {
        let bytes = error.as_bytes().escape_ascii();
        EtcdBackupError::Refused(format!(
            "the user or role \"{bytes}\" has a name that is not valid UTF-8: rename it in etcd first"
        ))
    })
}

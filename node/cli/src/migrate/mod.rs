//! `synod migrate`: the command line and the output of the crate [`migration`].

mod arguments;
mod report;

use std::process::ExitCode;

use anyhow::{Result, bail};
use client::admin::calls;
use migration::{Migration, TargetKeyspace};

pub(crate) use self::arguments::Arguments;
use self::report::ConsoleReporter;
use crate::keyspace::{KeyspaceSpec, NewKeyspace};
use crate::keyspace_client::AdminTarget;
use crate::output::exit_code;

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    exit_code("migrate", migrate(arguments))
}

fn migrate(arguments: &Arguments) -> Result<()> {
    let options = arguments.to_options()?;
    let reporter = ConsoleReporter(options.mode);
    let migration = Migration::new(&options, &reporter)?;
    if arguments.rollback {
        return Ok(migration.roll_back()?);
    }
    let (home, system) = (arguments.home.as_deref(), arguments.system.as_deref());
    let risks = arguments.quorum_risks();
    migration.run(&RequestedKeyspace {
        spec: KeyspaceSpec {
            placement: arguments.placement.choice(),
            no_auth: options.accepted.no_authentication,
            ..KeyspaceSpec::restore_target(&arguments.keyspace, home, system, &risks)
        },
        admin: arguments.admin_target(),
    })
}

/// The keyspace that the command line describes.
struct RequestedKeyspace<'a> {
    spec: KeyspaceSpec<'a>,
    admin: AdminTarget,
}

impl TargetKeyspace for RequestedKeyspace<'_> {
    type Error = anyhow::Error;

    fn check_placement(&self) -> Result<()> {
        self.spec
            .placement
            .check_restore_target(self.spec.name, &self.admin.nodes())
    }

    fn check_login(&self, requires_login: bool) -> Result<()> {
        let new = NewKeyspace {
            name: self.spec.name,
            requires_login,
            has_own_ca: false,
            source: None,
        };
        if !self.spec.no_auth
            && let Err(error) = new.check_login(&self.admin.nodes().client().send(&calls::list_keyspaces())?)
        {
            bail!("{error}. Enable authentication in the old etcd, or add --accept-risk no-authentication");
        }
        Ok(())
    }

    fn check_creation(&self) -> Result<()> {
        let dry_run = KeyspaceSpec {
            dry_run: true,
            placement: self.spec.placement.clone(),
            ..self.spec
        };
        dry_run.create(&self.admin)
    }

    fn create(&self) -> Result<()> {
        self.spec.create(&self.admin)
    }

    fn delete_and_purge(&self) -> Result<()> {
        self.admin.nodes().delete_and_purge(self.spec.name)
    }
}

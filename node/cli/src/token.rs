//! `synod token`: creates, lists and revokes named admin tokens, and replaces the admin token.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use admin_api::tokens::{MAX_CLOCK_SKEW_SECONDS, ReplacementRequest, ReplacementStatus, TokenList, TokenRequest};
use anyhow::{Context, Result, ensure};
use archive::Timestamp;
use base::clock::unix_time;
use base::shell::quote_path;
use clap::{Args, Subcommand};
use client::admin::{AdminClient, Call, FailureKind, calls};
use client::admin_http::AdminCredentials;
use client::survey::cluster_status::Endpoints;
use layout::TokenReplacement;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::json;
use settings::parse_duration;
use settings::token::{self, TokenNameError, check_name};
use storage::machine::AdminRole;
use tabled::builder::Builder;
use tabled::settings::Style;

use crate::init::helm::{describe_upgrade, upgrade_commands};
use crate::output::{exit_code, print_result};

/// Creates, lists and revokes named tokens for the admin port, and replaces the admin token
///
/// Every node accepts a token, also without a quorum. These commands need the role admin. Only replace and hash concern
/// the tokens in admin.token_file.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  synod token create oncall --role viewer --expires 30d >oncall.token
  synod token list
  synod token revoke oncall
  synod token replace --token-file shop/admin.token

Exit codes: 0 success; 1 the request was rejected, or no node responded.")]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Creates a token, and prints its secret, which cannot be shown again
    Create {
        /// The name of the token, which the audit log shows
        #[arg(value_parser = parse_name)]
        name: String,
        /// One of viewer (dry runs), backup (reads all data), maintainer (permits, drains, leadership) and admin
        #[arg(long)]
        role: AdminRole,
        /// The lifetime, such as 12h or 30d [default: unlimited]
        #[arg(long, value_name = "TIME", value_parser = parse_duration)]
        expires: Option<Duration>,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Lists the tokens, without their secrets
    List {
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Revokes a token, and frees its name
    Revoke {
        /// The name of the token
        #[arg(value_parser = parse_name)]
        name: String,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Replaces the admin token in --token-file with a new one, on all nodes
    ///
    /// The command writes the new token to that file. In the directory of `synod init`, it also updates the nodes'
    /// hashes, or the regions' secrets. It needs a quorum, and succeeds once every member has confirmed the new token.
    /// If it fails or is interrupted, repeat it.
    Replace {
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Prints a token file with hashes in place of its tokens, for admin.token_file
    Hash {
        /// The file with the tokens
        file: PathBuf,
    },
}

#[derive(Debug, Args)]
struct ClusterArgs {
    #[command(flatten)]
    nodes: Endpoints,
    #[command(flatten)]
    credentials: AdminCredentials,
}

impl ClusterArgs {
    fn send<T: DeserializeOwned>(&self, call: &Call<T>) -> Result<T> {
        Ok(AdminClient::new(&self.nodes, &self.credentials).send(call)?)
    }
}

fn parse_name(text: &str) -> Result<String, TokenNameError> {
    check_name(text).map(|()| text.to_owned())
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let done = match &arguments.command {
        Command::Create {
            name,
            role,
            expires,
            cluster,
        } => create(cluster, name, *role, *expires),
        Command::List { cluster } => list(cluster),
        Command::Revoke { name, cluster } => cluster.send(&calls::revoke_token(name)).map(|IgnoredAny| {
            print_result(
                format!("the token {name} is revoked"),
                json!({ "name": name, "revoked": true }),
            )
        }),
        Command::Replace { cluster } => replace(cluster),
        Command::Hash { file } => print_hashes(file),
    };
    exit_code("token", done)
}

fn create(cluster: &ClusterArgs, name: &str, role: AdminRole, lifetime: Option<Duration>) -> Result<()> {
    let request = TokenRequest {
        name: name.to_owned(),
        role,
        expires_in_seconds: lifetime.map(|lifetime| lifetime.as_secs()),
    };
    let created = cluster.send(&calls::create_token(&request))?;
    let status = &created.status;
    let expiry = status
        .expires_at
        .map(|at| format!("expires at {}", Timestamp::from_unix_seconds(at)));
    let expiry = expiry.as_deref().unwrap_or("does not expire");
    eprintln!("the token {name} has the role {role}, and {expiry}. Its secret cannot be shown again");
    let skew = status.created_at.abs_diff(unix_time().as_secs());
    if lifetime.is_some() && skew > MAX_CLOCK_SKEW_SECONDS {
        eprintln!("warning: the clocks of the node and this machine differ by {skew} s, so the expiry may be wrong");
    }
    print_result(&created.secret, &created);
    Ok(())
}

fn replace(cluster: &ClusterArgs) -> Result<()> {
    let file = cluster.credentials.token_file.as_deref();
    let file = file.context("name the file with the admin token: --token-file FILE")?;
    let mut replacement = TokenReplacement::begin(file)?;
    let [old, new] = replacement.hashes();
    let status = send_replacement(cluster, &replacement).with_context(|| {
        let pending = replacement.pending_file.display();
        format!("the token may not be replaced. Keep {pending}, and repeat the command")
    })?;

    let node_files = replacement.write_files()?;
    ensure!(
        status.unconfirmed.is_empty(),
        "{} has the new token, but these members may still accept the old one: {}. Start or remove them, and repeat \
         the command",
        file.display(),
        status.unconfirmed.join(", ")
    );
    let commands = replacement.installation.as_ref().map(upgrade_commands);
    let commands = commands.unwrap_or_default();
    replacement.finish()?;

    let shown = file.display();
    let mut text = if old == new {
        format!(
            "An earlier replacement is now complete, and every member rejects the old one. The token in {shown} HAS \
             NOT CHANGED since then. To replace that token too, repeat the command."
        )
    } else {
        format!("{shown} has the new token, and every member rejects the old one.")
    };
    text += "\nA cluster that is restored from a backup knows only the nodes' token files. ";
    if !commands.is_empty() {
        text += "Jobs and the operator also need the new token.\n";
        text += &describe_upgrade(&commands);
    } else if node_files.is_empty() {
        text += &format!(
            "Put the output of this into them:\n  synod token hash {}",
            quote_path(file)
        );
    } else {
        text += "Copy each one to its machine:";
        text.extend(node_files.iter().map(|file| format!("\n  {}", file.display())));
    }
    let node_files = Vec::from_iter(node_files.iter().map(|file| file.to_string_lossy()));
    print_result(
        text,
        json!({
            "token_file": file.to_string_lossy(), "changed": old != new, "node_files": node_files,
            "upgrade_commands": commands,
        }),
    );
    Ok(())
}

fn send_replacement(cluster: &ClusterArgs, replacement: &TokenReplacement) -> Result<ReplacementStatus> {
    let [old, new] = replacement.hashes().map(token::format_hash);
    let call = calls::replace_token(&ReplacementRequest { old, new });
    let send = |credentials: &AdminCredentials| AdminClient::new(&cluster.nodes, credentials).send(&call);
    match send(&cluster.credentials) {
        // An earlier attempt may have taken effect, and then only the new token works.
        Err(error) if error.has(FailureKind::Denied) => {
            let mut credentials = cluster.credentials.clone();
            credentials.token_file = Some(replacement.pending_file.clone());
            match send(&credentials) {
                Err(second) if second.has(FailureKind::Denied) => Err(error.into()),
                result => Ok(result?),
            }
        }
        result => Ok(result?),
    }
}

fn print_hashes(file: &Path) -> Result<()> {
    let text = token::format_hashes(&token::read_all(file)?);
    print_result(text.trim_end(), json!({ "lines": Vec::from_iter(text.lines()) }));
    Ok(())
}

fn list(cluster: &ClusterArgs) -> Result<()> {
    let list = cluster.send(&calls::list_tokens())?;
    if list.stale {
        eprintln!("warning: the node has no quorum, so this list may be outdated");
    }
    print_result(format_tokens(&list), &list);
    Ok(())
}

fn format_tokens(list: &TokenList) -> String {
    if list.tokens.is_empty() {
        return "there are no named tokens".to_owned();
    }
    let mut table = Builder::default();
    table.push_record(["name", "role", "expires", "created", "created by"]);
    for token in &list.tokens {
        let expires = match token.expires_at.map(Timestamp::from_unix_seconds) {
            None => "never".to_owned(),
            Some(at) if token.expired => format!("{at} (expired)"),
            Some(at) => at.to_string(),
        };
        let created = Timestamp::from_unix_seconds(token.created_at).to_string();
        table.push_record([
            &token.name,
            &token.role.to_string(),
            &expires,
            &created,
            &token.created_by,
        ]);
    }
    table.build().with(Style::sharp()).to_string()
}

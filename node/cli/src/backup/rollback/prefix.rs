//! Rolls back the keys with some prefixes, page by page. A node compares each page with its keys, and writes the
//! differences.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use admin_api::rollback::RollbackStatus;
use anyhow::{Context, Result};
use archive::Target;
use backup::quote_key;
use base::format::pluralize;
use serde_json::{Value, json};
use storage::machine::{CopyStep, PrefixChanges, PrefixPage, RollbackPhase, RollbackStep, SkipReason};

use super::keyspace::LiveKeyspace;
use super::plan::RollbackPlan;
use super::undo::Undo;
use super::{RollbackArgs, UNCHANGED};
use crate::output::print_step_with;
use crate::restore::MAX_JOURNAL_BYTES;

pub(super) fn roll_back(args: &RollbackArgs, plan: &RollbackPlan, keyspace: &mut LiveKeyspace<'_>) -> Result<()> {
    let (name, pages) = (&args.name, PrefixPages::new(args, plan));
    let RollbackStatus { progress, revision, .. } = keyspace.read_rollback()?;
    let is_resumed = progress.source == pages.source() && progress.phase == RollbackPhase::Staging;
    let id = (progress.number + u64::from(!is_resumed), pages.source());
    let begun_at = if is_resumed { progress.revision() } else { revision };

    let planned = pages.send(keyspace, begun_at, None).context(UNCHANGED)?;
    let text = format!(
        "{name} is at revision {revision}, and its keys with the {} to {}: {}.\n\
         All other keys and all leases stay as they are now.",
        pages.describe(),
        plan.describe(),
        describe_changes(&planned)
    );
    let mut fields = changes_json(&planned);
    (fields["current_revision"], fields["target_revision"]) = (json!(revision), json!(plan.summary().revision));
    print_step_with("plan", &text, fields);
    print_skipped(&planned.skipped);
    if planned.bytes == 0 && !is_resumed {
        print_step_with("restored", "no key has to change", changes_json(&planned));
        return Ok(());
    }

    let mut undo = Undo::choose(args, plan, keyspace, id.0).context(UNCHANGED)?;
    // B19: no key that is written from now on is replaced, so nothing else can be lost.
    let needs_undo = !is_resumed && planned.replaced + planned.deleted > 0;
    let mut command = plan.command.clone();
    if !is_resumed {
        command = args.consent.check_repetition(name, plan, &progress)?;
    }
    let journal = planned.bytes.min(MAX_JOURNAL_BYTES);
    keyspace.check_capacity(planned.bytes, journal).context(UNCHANGED)?;
    if needs_undo {
        undo.check(keyspace, begun_at).context(UNCHANGED)?;
    }
    if !args.consent.confirm(name, &command)? {
        return Ok(());
    }
    if needs_undo {
        undo.secure(keyspace, begun_at).context(UNCHANGED)?;
    }

    let mut write = || -> Result<()> {
        // A concurrent command may have begun the same rollback earlier.
        let first = keyspace.send(id, RollbackStep::Begin { floor: begun_at })?.revision();
        let mut changes = pages.send(keyspace, first.min(begun_at), Some(id))?;
        let text = format!("the keys are rolled back: {}", describe_changes(&changes));
        print_step_with("restored", &text, changes_json(&changes));
        // Both lists are sorted.
        let is_listed = |key| planned.skipped.binary_search_by(|(listed, _)| listed.cmp(&key)).is_ok();
        changes.skipped.retain(|(key, _)| !is_listed(key.clone()));
        print_skipped(&changes.skipped);

        if needs_undo || is_resumed {
            undo.report(keyspace, begun_at, Target::Revision(begun_at), begun_at)?;
        }
        keyspace.send(id, RollbackStep::Close).map(drop)
    };
    write().with_context(|| format!("the rollback is unfinished (to resume it: {command})"))
}

/// The keys of the earlier state that have one of the prefixes.
struct PrefixPages<'a> {
    plan: &'a RollbackPlan,
    /// Sorted, and none begins with another.
    prefixes: Vec<&'a str>,
    deletes_newer: bool,
}

impl<'a> PrefixPages<'a> {
    fn new(args: &'a RollbackArgs, plan: &'a RollbackPlan) -> PrefixPages<'a> {
        let mut prefixes = Vec::from_iter(args.prefix.iter().map(String::as_str));
        prefixes.sort_unstable();
        prefixes.dedup_by(|longer, shorter| longer.starts_with(*shorter));
        PrefixPages {
            plan,
            prefixes,
            deletes_newer: args.delete_newer,
        }
    }

    /// Identifies the rollback in the log. If another build computes another value, it begins a new rollback.
    fn source(&self) -> u64 {
        BuildHasherDefault::<DefaultHasher>::new().hash_one((self.plan.source, &self.prefixes, self.deletes_newer))
    }

    fn describe(&self) -> String {
        let quoted = Vec::from_iter(self.prefixes.iter().map(|prefix| quote_key(prefix.as_bytes())));
        let noun = if quoted.len() == 1 { "prefix" } else { "prefixes" };
        format!("{noun} {} return", quoted.join(", "))
    }

    /// Sends all pages as the rollback with this number and source, or else as a dry run.
    fn send(&self, keyspace: &mut LiveKeyspace<'_>, begun_at: i64, id: Option<(u64, u64)>) -> Result<PrefixChanges> {
        let mut total = PrefixChanges::default();
        let mut page = PrefixPage {
            slot: if self.plan.is_own { self.plan.summary().slot } else { 0 },
            begun_at,
            deletes_newer: self.deletes_newer,
            ..PrefixPage::default()
        };
        for prefix in &self.prefixes {
            page.from = prefix.as_bytes().to_vec().into();
            self.plan.steps.for_each_remaining(&mut |step| -> Result<()> {
                let CopyStep::Page { mut versions, .. } = step else {
                    return Ok(());
                };
                versions.retain(|version| version.key.starts_with(prefix.as_bytes()));
                for chunk in versions.chunks(PrefixPage::MAX_KEYS) {
                    let keys = chunk.iter().filter_map(|one| Some((one.key.clone(), one.put.clone()?)));
                    page.keys = keys.collect();
                    page.end = [&chunk[chunk.len() - 1].key[..], &[0]].concat().into();
                    send_page(keyspace, &mut page, id, &mut total)?;
                }
                Ok(())
            })?;
            page.end = end_of(prefix).into();
            send_page(keyspace, &mut page, id, &mut total)?;
        }
        Ok(total)
    }
}

/// Sends a page until its range is complete, and leaves it empty at the end of that range.
fn send_page(
    keyspace: &mut LiveKeyspace<'_>,
    page: &mut PrefixPage,
    id: Option<(u64, u64)>,
    total: &mut PrefixChanges,
) -> Result<()> {
    while page.from < page.end {
        let changes = keyspace.send_keys(page, id)?;
        page.from = changes.next.clone().unwrap_or_else(|| page.end.clone());
        page.keys = page.keys.split_off(&page.from);
        total.add(changes);
    }
    Ok(())
}

/// Returns the first key after all that have this prefix.
fn end_of(prefix: &str) -> Vec<u8> {
    let mut end = prefix.as_bytes().to_vec();
    // UTF-8 has no byte 0xff.
    *end.last_mut().expect("a prefix is not empty") += 1;
    end
}

fn describe_changes(changes: &PrefixChanges) -> String {
    let mut text = format!(
        "{} created again, {} changed back, {} deleted, {} skipped",
        changes.created,
        changes.replaced,
        changes.deleted,
        changes.skipped.len()
    );
    if changes.kept > 0 {
        text += &format!("; {} kept (see --delete-newer)", pluralize(changes.kept, "newer key"));
    }
    text
}

fn changes_json(changes: &PrefixChanges) -> Value {
    json!({
        "created_keys": changes.created, "replaced_keys": changes.replaced, "deleted_keys": changes.deleted,
        "skipped_keys": changes.skipped.len(), "newer_keys": changes.kept,
    })
}

fn print_skipped(skipped: &[(impl AsRef<[u8]>, SkipReason)]) {
    for (key, reason) in skipped {
        let explanation = match reason {
            SkipReason::LeaseEnded => "its lease has ended",
            SkipReason::OtherLease => "it is attached to another lease",
            SkipReason::WrittenMeanwhile => "it was written after the rollback began",
        };
        let text = format!("{} is skipped, because {explanation}", quote_key(key.as_ref()));
        let fields = json!({ "key": key.as_ref().escape_ascii().to_string(), "reason": reason });
        print_step_with("skipped", &text, fields);
    }
}

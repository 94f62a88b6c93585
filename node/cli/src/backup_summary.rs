//! Prints the summary of a backup file.

use backup::BackupSummary;
use serde_json::json;

use crate::output::print_result;

pub(crate) fn print_summary(facts: &BackupSummary) {
    print_result(format_summary(facts), summary_json(facts));
}

/// Returns the summary as JSON. The cluster's ID is also a string, because jq and JavaScript round 64-bit numbers.
pub(crate) fn summary_json(facts: &BackupSummary) -> serde_json::Value {
    let mut fields = json!(facts);
    fields["cluster_id_hex"] = json!(format!("{:016x}", facts.cluster_id));
    fields
}

fn format_summary(facts: &BackupSummary) -> String {
    let (name, id) = (&facts.cluster, facts.cluster_id);
    format!("cluster     {name} ({id:016x})\n{}", format_state(facts))
}

/// Returns the lines of the summary that describe the state, and not its origin.
pub(crate) fn format_state(facts: &BackupSummary) -> String {
    format!(
        "slot        {}\nrevision    {}\ncompacted   {}\nkeys        {}\nrows        {}\nbytes       {}\n\
         checksum    {}, ok\n",
        facts.slot, facts.revision, facts.compacted, facts.keys, facts.rows, facts.bytes, facts.checksum
    )
}

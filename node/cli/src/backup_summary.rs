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

pub(crate) fn format_summary(facts: &BackupSummary) -> String {
    format!(
        "cluster     {} ({:016x})\nslot        {}\nrevision    {}\ncompacted   {}\nkeys        {}\nrows        {}\nbytes       \
             {}\nchecksum    {}, ok\n",
        facts.cluster,
        facts.cluster_id,
        facts.slot,
        facts.revision,
        facts.compacted,
        facts.keys,
        facts.rows,
        facts.bytes,
        facts.checksum
    )
}

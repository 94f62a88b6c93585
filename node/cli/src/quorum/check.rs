//! `synod quorum check`: verifies that a quorum system is safe, and shows which failures it tolerates.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Result, anyhow};
use clap::{ArgGroup, Args};
use formats::text;
use quorum::{Configuration, ConfigurationError, Epoch, Member, Proposal, SystemSpec};
use serde_json::{Value, json};
use settings::{SettingError, document, genesis};

use super::plan::hypothetical_members;
use crate::configuration::describe::{describe, to_json};
use crate::configuration::target::KEYSPACE_KEY;
use crate::configuration::target::replace_system;
use crate::output::{invalid_usage, is_json, print_json, print_result};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("members").required(true).args(["file", "regions"]), after_help = "\
The file is TOML, with `system`, an optional `alpha`, and one [[member]] table per node. A node's settings file \
works too. With --regions instead of a file, the nodes are numbered from 1, region by region, and each region is one \
zone.

Examples:
  synod quorum check deploy/synod.toml
  synod quorum check cluster.toml --system 'counts 4/2' -o json
  synod quorum check --system 'grid regions each-row/rows' --regions us,eu,ap --nodes 3

Exit codes: 0 the configuration is safe; 1 it is unsafe or invalid; 2 the file cannot be read, or invalid usage.")]
pub(super) struct CheckArgs {
    /// The file to check
    file: Option<PathBuf>,
    /// The quorum system to check [default: that of the file, otherwise majority]
    #[arg(long, value_name = "SYSTEM")]
    system: Option<String>,
    /// The regions of the nodes, instead of a file
    #[arg(long, value_delimiter = ',', value_name = "REGION,…")]
    regions: Vec<String>,
    /// The number of nodes in each of --regions, or one number for all [default: 1]
    #[arg(long, value_delimiter = ',', value_name = "N,…", conflicts_with = "file")]
    nodes: Vec<usize>,
}

/// A valid configuration, or all of its errors.
type Checked = Result<Configuration, Vec<SettingError>>;

impl CheckArgs {
    /// Checks the configuration that the arguments describe. Fails if they describe none.
    fn check(&self) -> Result<Checked> {
        let checked = match &self.file {
            Some(file) => {
                let text = text::read(file).map_err(|reason| anyhow!("{} cannot be read: {reason}", file.display()))?;
                match self.system {
                    Some(_) => read_without(file, &text, &[KEYSPACE_KEY, "system"]),
                    None => read(file, &text),
                }
            }
            None => with_majority(hypothetical_members(&self.regions, &self.nodes)?),
        };
        Ok(match &self.system {
            Some(system) => checked.and_then(|members| {
                let invalid = |error| vec![SettingError::new("", "--system", format!("is invalid: {error}"))];
                replace_system(&members, system).map_err(invalid)
            }),
            None => checked,
        })
    }
}

pub(super) fn run(check: &CheckArgs) -> ExitCode {
    let checked = match check.check() {
        Ok(checked) => checked,
        Err(error) => return invalid_usage("quorum check", error),
    };
    match checked {
        Ok(configuration) => {
            print_result(describe(&configuration), to_json(&configuration));
            ExitCode::SUCCESS
        }
        Err(faults) if !is_json() => {
            match &check.file {
                Some(file) => eprintln!("synod quorum check: {} cannot be used:", file.display()),
                None => eprintln!("synod quorum check: the configuration cannot be used:"),
            }
            for fault in faults {
                eprintln!("  {fault}");
            }
            ExitCode::FAILURE
        }
        Err(faults) => {
            let faults: Vec<Value> = faults
                .iter()
                .map(|fault| json!({ "line": fault.line, "key": fault.key, "reason": fault.reason }))
                .collect();
            print_json(json!({ "valid": false, "faults": faults }));
            ExitCode::FAILURE
        }
    }
}

fn with_majority(members: Vec<Member>) -> Checked {
    let proposal = Proposal {
        epoch: Epoch(1),
        alpha: Proposal::DEFAULT_ALPHA,
        system: SystemSpec::Majority,
        members,
    };
    let error = |fault: &ConfigurationError| SettingError::new("", "", fault.to_string());
    Configuration::new(proposal).map_err(|faults| faults.iter().map(error).collect())
}

/// Parses the configuration in a file.
fn read(path: &Path, text: &str) -> Checked {
    read_without(path, text, &[KEYSPACE_KEY])
}

fn read_without(path: &Path, text: &str, ignored_keys: &[&str]) -> Checked {
    let (mut values, mut faults) = document::parse(&path.display().to_string(), text);
    if !faults.is_empty() {
        return Err(faults);
    }
    values.retain(|key, _| !ignored_keys.contains(&key.as_str()));
    let checked = genesis::check(&values);
    faults.extend(genesis::unknown_keys(&values));
    match checked {
        Ok(configuration) if faults.is_empty() => Ok(configuration),
        Ok(_) => Err(faults),
        Err(more) => {
            faults.extend(more);
            faults.sort();
            Err(faults)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(system: &str) -> String {
        let mut text = format!("system = \"{system}\"\n");
        for (node, region) in [(1, "us"), (2, "us"), (3, "eu"), (4, "eu"), (5, "ap")] {
            let name = format!("{region}-{node}");
            text += &format!(
                "[[member]]\nnode = {node}\nname = \"{name}\"\nregion = \"{region}\"\naddress = \"h:{node}\"\n"
            );
        }
        text
    }

    #[test]
    fn a_safe_system_is_described_with_what_it_survives() {
        let configuration = read(Path::new("f"), &file("counts 4/2")).expect("safe");
        let text = describe(&configuration);
        for line in [
            "counts 4/2 is safe: every phase 1 quorum meets every phase 2 quorum",
            "5 voters in us, eu, ap",
            "phase 1 (electing a leader): the smallest quorum has 4 of 5 nodes",
            "  survives the loss of any 1 node; fatal:",
            "  does not survive the loss of one region; fatal: {us} {eu}",
            "phase 2 (committing a write): the smallest quorum has 2 of 5 nodes",
            "  survives the loss of any 3 nodes; fatal:",
            "  survives the loss of any 1 region; fatal:",
            "warning: phase 2 quorum {us-1, us-2} lies within one zone: losing us can lose acknowledged data",
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
        let json = to_json(&configuration);
        assert_eq!(json["phases"]["phase1"]["resilience"]["region"]["survives"], 0);
        assert_eq!(json["phases"]["phase2"]["smallest_quorum"], 2);
    }

    #[test]
    fn a_commit_quorum_within_one_region_warns_despite_distinct_zones() {
        let mut text = file("counts 4/2");
        for node in 1..=5 {
            text = text.replace(
                &format!("node = {node}\n"),
                &format!("node = {node}\nzone = \"z{node}\"\n"),
            );
        }
        let text = describe(&read(Path::new("f"), &text).expect("safe"));
        let warning =
            "warning: phase 2 quorum {us-1, us-2} lies within one region: losing us can lose acknowledged data";
        assert!(text.contains(warning), "{text}");
    }

    /// Three nodes in one region, whose name has stray white space as if pasted from a spreadsheet.
    #[test]
    fn white_space_is_ignored_and_case_differences_warn() {
        let cells = ["us-east-1", "us-east-1 ", "\u{a0}us-east-1"];
        let members = |regions: [&str; 3]| {
            let member = |(node, region): (u64, &&str)| {
                format!(
                    "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"{region}\"\naddress = \"h:{node}\"\n"
                )
            };
            (1..).zip(&regions).map(member).collect::<String>()
        };
        let configuration = read(Path::new("f"), &members(cells)).expect("safe");
        let text = describe(&configuration);
        assert!(text.contains("3 voters in us-east-1\n"), "{text}");
        assert!(text.contains("does not survive the loss of one region"), "{text}");
        let text = describe(&read(Path::new("f"), &members(["us", "US", "eu"])).expect("safe"));
        assert!(
            text.contains("the regions \"us\" and \"US\" count as different regions"),
            "{text}"
        );
        let slash = members(["a", "b", "c"]).replace("h:2", "http://h:2/v3");
        let faults = read(Path::new("f"), &slash).expect_err("a path");
        assert!(faults[0].to_string().contains("f line 10"), "{faults:?}");
    }

    #[test]
    fn an_unsafe_system_is_refused_with_its_line_and_a_counterexample() {
        let faults = read(Path::new("f"), &file("counts 3/2")).expect_err("unsafe");
        assert_eq!(faults.len(), 1, "{faults:?}");
        let text = faults[0].to_string();
        assert!(
            text.starts_with("f line 1: system is invalid: phase 1 quorum {"),
            "{text}"
        );
        assert!(text.contains("are disjoint"), "{text}");
    }

    #[test]
    fn every_error_in_the_file_is_reported() {
        let text = file("counts 3/2")
            .replace("node = 4", "node = 3")
            .replace("name = \"ap-5\"", "name = \"us-1\"")
            + "colour = 1\n";
        let faults = read(Path::new("f"), &text).expect_err("faulty");
        let text: Vec<String> = faults.iter().map(ToString::to_string).collect();
        assert!(
            text.iter()
                .any(|fault| fault.contains("member.colour is not a known key")),
            "{text:?}"
        );
        let text = file("majority")
            .replace("node = 4", "node = 3")
            .replace("name = \"ap-5\"", "name = \"us-1\"");
        let faults = read(Path::new("f"), &format!("colour = 1\n{text}")).expect_err("faulty");
        let text: Vec<String> = faults.iter().map(ToString::to_string).collect();
        assert_eq!(text.len(), 3, "{text:?}");
        assert!(text[0].contains("line 1: colour is not a known key"), "{text:?}");
    }

    #[test]
    fn a_system_is_checked_for_regions_or_for_the_members_of_a_file() {
        #[derive(clap::Parser)]
        struct Cli {
            #[command(flatten)]
            args: CheckArgs,
        }
        let parse = |line: &[&str]| <Cli as clap::Parser>::try_parse_from([&["check"], line].concat());
        let check = |line: &[&str]| parse(line).expect("valid usage").args.check().expect("members");

        let grid = check(&["--system", "grid", "--regions", "us,eu,ap", "--nodes", "2"]).expect("safe");
        assert_eq!(grid.spec().to_string(), "grid regions rows/each-row");
        let faults = check(&["--system", "counts 2/1", "--regions", "us,eu,ap"]).expect_err("unsafe");
        assert!(faults[0].to_string().contains("are disjoint"), "{faults:?}");

        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("cluster.toml");
        std::fs::write(&path, file("counts 1/1")).expect("written");
        let path = path.to_str().expect("a plain name");
        assert!(check(&[path]).is_err());
        assert!(check(&[path, "--system", "counts 4/2"]).is_ok());

        for line in [
            &["--system", "majority"][..],
            &[path, "--regions", "us"],
            &[path, "--nodes", "2"],
        ] {
            assert!(parse(line).is_err(), "{line:?}");
        }
    }

    #[test]
    fn a_full_settings_file_is_accepted() {
        let sample = include_str!("../../../../deploy/synod.toml");
        assert!(read(Path::new("deploy/synod.toml"), sample).is_ok());
    }
}

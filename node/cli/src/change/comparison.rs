//! Compares two configurations: latency, fault tolerance, the effect on each member, and obstacles to the change.

use std::collections::BTreeSet;
use std::fmt::Write;

use anyhow::{Result, bail};
use client::survey::estimate::predict;
use client::systems::survival::SurvivedLosses;
use control::assessment::{AssessmentReport, FindingReport, FollowingReport, Risk, WarningReport, added_risks};
use quorum::latency::{LatencyPrediction, RoundTrips};
use quorum::resilience::FailureDomain;
use quorum::{ChangeObstacle, Configuration, NodeId, Phase, QuorumSystem};
use serde_json::{Value, json};
use tabled::builder::Builder;
use tabled::settings::Style;

use crate::advice::Advice;
use crate::configuration::describe::{self, format_millis, predictions_json};
use crate::output::print_preview;
use crate::risk::{RiskKind, UnacceptedRisksError, describe_keyspaces};

/// The configurations before and after a change.
pub(crate) struct ConfigComparison<'a> {
    pub(crate) before: &'a Configuration,
    pub(crate) after: &'a Configuration,
    pub(crate) round_trips: &'a RoundTrips,
    /// The nodes that are unreachable or do not vote.
    pub(crate) down: &'a [NodeId],
    /// A node's assessment of the change. Without one, only the two configurations are compared.
    pub(crate) assessment: Option<&'a AssessmentReport>,
    /// The risks that the administrator accepts.
    pub(crate) accept: &'a [RiskKind],
}

impl ConfigComparison<'_> {
    /// Prints the comparison, in JSON as one line.
    pub(crate) fn print(&self) {
        print_preview(&self.table(), self.json(), false);
    }

    /// Fails if the change is invalid, or has risks that are not accepted.
    pub(crate) fn check_risks(&self) -> Result<()> {
        self.check(self.open_findings())
    }

    /// Like [`ConfigComparison::check_risks`], but also fails if the command would wait for voters that are down (M20).
    /// Unlike a wait for a lagging node, that one ends with an error unless somebody acts.
    pub(crate) fn check_dry_run(&self) -> Result<()> {
        self.check_risks()?;
        let mut waiting = self.findings();
        waiting.retain(|finding| finding.accept_risk.is_some_and(Risk::is_outage) && !self.is_accepted(finding));
        self.check(waiting)
    }

    fn check(&self, open: Vec<FindingReport>) -> Result<()> {
        if let Some(obstacle) = self.hard_obstacles().first() {
            bail!("rejected: {obstacle}");
        }
        if let Some(finding) = open.iter().find(|finding| finding.accept_risk.is_none()) {
            bail!("rejected: {}", finding.reason);
        }
        if open.is_empty() {
            return Ok(());
        }
        let keyspaces: BTreeSet<&String> = open.iter().flat_map(|finding| &finding.keyspaces).collect();
        bail!(UnacceptedRisksError {
            risks: Risk::covering(open.iter().filter_map(|finding| finding.accept_risk)),
            keyspaces: keyspaces.into_iter().cloned().collect(),
            reasons: open.iter().map(|finding| finding.reason.clone()).collect(),
        })
    }

    /// Formats the comparison as a table.
    pub(crate) fn table(&self) -> String {
        let now = format!("now (epoch {})", self.before.epoch());
        let after = format!("after (epoch {})", self.after.epoch());
        self.format([&now, &after], true)
    }

    /// Formats the comparison of two different keyspaces, with their names as column titles.
    pub(crate) fn table_with_titles(&self, titles: [&str; 2]) -> String {
        self.format(titles, false)
    }

    fn format(&self, titles: [&str; 2], is_change: bool) -> String {
        let mut text = String::new();
        // Writing to a `String` cannot fail.
        let _ = self.write(titles, is_change, &mut text);
        text
    }

    fn write(&self, titles: [&str; 2], is_change: bool, out: &mut String) -> std::fmt::Result {
        let mut table = Builder::default();
        table.push_record(["", titles[0], titles[1]]);
        let mut row = |name: String, tell: &dyn Fn(&Configuration) -> String| {
            table.push_record([name, tell(self.before), tell(self.after)]);
        };
        row("quorum system".to_owned(), &|it| it.spec().to_string());
        row("voters, learners".to_owned(), &|it| {
            let voters = it.universe().len();
            format!("{voters}, {}", it.members().len() - voters)
        });
        if [self.before, self.after].iter().any(|it| it.leaders() != it.universe()) {
            row("voters that may lead".to_owned(), &|it| it.leaders().len().to_string());
        }
        for (phase, purpose) in [(Phase::One, "electing"), (Phase::Two, "committing")] {
            row(format!("{phase} ({purpose}): smallest quorum"), &|it| {
                smallest(it, phase)
            });
            for domain in FailureDomain::ALL {
                row(format!("  any {domain}s that may be lost"), &|it| {
                    survives(it, phase, domain)
                });
            }
        }
        row("regions whose loss is survived".to_owned(), &|it| {
            SurvivedLosses::of_domain(it, FailureDomain::Region).to_string()
        });
        row("pairs of nodes whose loss is survived".to_owned(), &|it| {
            SurvivedLosses::of_pairs(it).to_string()
        });
        for (name, time) in [
            (
                "commit, leader in",
                (|it: &LatencyPrediction| it.commit) as fn(&LatencyPrediction) -> Option<u64>,
            ),
            ("election, next leader in", |it| it.election),
        ] {
            for region in self.regions() {
                row(format!("{name} {region}"), &|it| self.predicted(it, &region, time));
            }
        }
        writeln!(out, "{}", table.build().with(Style::sharp()))?;
        for (member, fates) in self.after.member_changes(self.before).into_iter().filter(|_| is_change) {
            for fate in fates {
                writeln!(out, "{} (node {}) {fate}", member.name, member.node)?;
            }
        }
        let new_voter_names = self.new_voter_names();
        if !new_voter_names.is_empty() {
            writeln!(out, "must catch up before it counts: {}", new_voter_names.join(", "))?;
        }
        for refusal in self.hard_obstacles() {
            writeln!(out, "REFUSED: {refusal}")?;
        }
        self.write_assessment(out)
    }

    fn write_assessment(&self, out: &mut String) -> std::fmt::Result {
        for FollowingReport { keyspaces, changes } in self.following() {
            writeln!(
                out,
                "as a result, {}{}",
                changes.join(", "),
                describe_keyspaces(keyspaces)
            )?;
        }
        for finding in self.findings() {
            let text = format!("{}{}", finding.reason, describe_keyspaces(&finding.keyspaces));
            match finding.accept_risk {
                _ if self.is_accepted(&finding) => writeln!(out, "RISK: {text}\n      accepted")?,
                Some(risk) if finding.temporary && risk != Risk::Behind => {
                    writeln!(
                        out,
                        "must wait: {text}\n      to accept the risk, add --accept-risk {risk}"
                    )?;
                }
                _ if finding.temporary => writeln!(out, "must wait: {}", finding.reason)?,
                Some(risk) => writeln!(out, "RISK: {text}\n      to accept it, add --accept-risk {risk}")?,
                None => writeln!(out, "REFUSED: {text}")?,
            }
        }
        for WarningReport {
            keyspaces,
            reason,
            risk,
        } in self.warnings()
        {
            writeln!(out, "WARNING: {reason}{}", describe_keyspaces(keyspaces))?;
            if let Some(risk) = risk {
                writeln!(out, "         risk: {risk}")?;
            }
        }
        Ok(())
    }

    fn warnings(&self) -> &[WarningReport] {
        self.assessment.map_or(&[], |assessment| &assessment.warnings)
    }

    /// Returns the obstacles that `--accept-risk` cannot override. New voters are not among them, because they join as
    /// learners first.
    fn hard_obstacles(&self) -> Vec<ChangeObstacle> {
        let mut obstacles = self.after.obstacles(self.before);
        obstacles.retain(|obstacle| !matches!(obstacle, ChangeObstacle::Risk { .. } | ChangeObstacle::Unready { .. }));
        obstacles
    }

    /// Returns the findings that prevent the change. The command waits for the temporary ones to end.
    fn open_findings(&self) -> Vec<FindingReport> {
        let mut findings = self.findings();
        findings.retain(|finding| !finding.temporary && !self.is_accepted(finding));
        findings
    }

    fn findings(&self) -> Vec<FindingReport> {
        if let Some(assessment) = self.assessment {
            return assessment.findings.clone();
        }
        let added = added_risks(self.before, self.after, self.down).into_iter();
        let findings = added.map(|added| FindingReport {
            keyspaces: Vec::new(),
            reason: added.description,
            accept_risk: Some(added.risk),
            temporary: false,
        });
        findings.collect()
    }

    pub(super) fn following(&self) -> &[FollowingReport] {
        self.assessment.map_or(&[], |assessment| &assessment.following)
    }

    fn is_accepted(&self, finding: &FindingReport) -> bool {
        finding
            .accept_risk
            .is_some_and(|risk| risk.is_accepted(&RiskKind::to_risks(self.accept)))
    }

    fn new_voter_names(&self) -> Vec<String> {
        let new_voter_names = self.after.new_voters(self.before);
        new_voter_names.iter().map(|member| member.name.clone()).collect()
    }

    /// Returns the regions of both configurations, in order of appearance.
    fn regions(&self) -> Vec<String> {
        let mut regions: Vec<String> = Vec::new();
        for configuration in [self.before, self.after] {
            for unit in configuration.units(FailureDomain::Region) {
                if !regions.contains(&unit.name) {
                    regions.push(unit.name);
                }
            }
        }
        regions
    }

    fn predicted(&self, of: &Configuration, region: &str, time: fn(&LatencyPrediction) -> Option<u64>) -> String {
        let predictions = predict(of, self.round_trips);
        match predictions.iter().find(|prediction| prediction.region == region) {
            Some(prediction) => time(prediction).map_or_else(|| "not known".to_owned(), format_millis),
            None => "no member may lead".to_owned(),
        }
    }

    /// Returns the comparison as JSON.
    pub(crate) fn json(&self) -> Value {
        let fates = self
            .after
            .member_changes(self.before)
            .into_iter()
            .map(|(member, fates)| {
                let fates: Vec<String> = fates.iter().map(ToString::to_string).collect();
                json!({ "node": member.node, "name": member.name, "fates": fates })
            });
        let hard_obstacles = self.hard_obstacles().into_iter();
        let hard_obstacles =
            hard_obstacles.map(|refusal| json!({ "reason": refusal.to_string(), "accept_risk": null }));
        let findings = self.findings();
        let to_json = |finding: &FindingReport| {
            json!({
                "reason": finding.reason,
                "accept_risk": finding.accept_risk,
                "accepted": self.is_accepted(finding),
                "keyspaces": finding.keyspaces,
            })
        };
        let reasons = Vec::from_iter(findings.iter().map(|finding| finding.reason.as_str()));
        let side = |configuration: &Configuration| {
            let mut side = describe::to_json(configuration);
            side["epoch"] = json!(configuration.epoch());
            side["predictions"] = predictions_json(&predict(configuration, self.round_trips));
            side
        };
        json!({
            "before": side(self.before),
            "after": side(self.after),
            "fates": fates.collect::<Vec<_>>(),
            "must_catch_up": self.new_voter_names(),
            "obstacles": hard_obstacles.chain(findings.iter().filter(|it| !it.temporary).map(to_json)).collect::<Vec<_>>(),
            "waits_for": findings.iter().filter(|it| it.temporary).map(to_json).collect::<Vec<_>>(),
            "warnings": self.warnings(),
            "following": self.following(),
            "advice": Advice::find_all(&reasons.join("\n")),
        })
    }
}

fn smallest(configuration: &Configuration, phase: Phase) -> String {
    let voters = configuration.universe().len();
    match configuration.smallest_quorum(phase) {
        Ok(size) => format!("{size} of {voters}"),
        Err(_) => "too many to list".to_owned(),
    }
}

fn survives(configuration: &Configuration, phase: Phase, domain: FailureDomain) -> String {
    match configuration.tolerance(phase, domain) {
        Ok(tolerance) => tolerance.survives.to_string(),
        Err(_) => "too many to count".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use quorum::{Epoch, Proposal};

    use super::*;

    fn configuration(epoch: u64, system: &str) -> Configuration {
        let mut text = format!("epoch = {epoch}\nsystem = \"{system}\"\n");
        for (node, region) in [(1, "us"), (2, "us"), (3, "eu"), (4, "eu"), (5, "ap")] {
            text += &format!(
                "[[member]]\nnode = {node}\nname = \"{region}-{node}\"\nregion = \"{region}\"\naddress = \"h:{node}\"\n"
            );
        }
        let proposal: Proposal = toml::from_str(&text).expect("a proposal");
        Configuration::new(proposal).expect("safe")
    }

    #[test]
    fn both_sides_are_shown_with_what_is_refused_and_how_to_accept_it() {
        let (before, after) = (configuration(1, "majority"), configuration(2, "counts 4/2"));
        let mut round_trips = RoundTrips::default();
        let members = before.members();
        round_trips.record(&members[0], &members[1], 900);
        for far in &members[2..] {
            round_trips.record(&members[0], far, 80_000);
        }
        let comparison = ConfigComparison {
            before: &before,
            after: &after,
            round_trips: &round_trips,
            down: &[],
            assessment: None,
            accept: &[],
        };
        let text = comparison.table();
        let squeezed = text.split_whitespace().collect::<Vec<_>>().join(" ").replace("│ ", "");
        for part in [
            "quorum system majority counts 4/2",
            "phase 1 (electing): smallest quorum 3 of 5 4 of 5",
            "phase 2 (committing): smallest quorum 3 of 5 2 of 5",
            "any nodes that may be lost 2 3",
            "regions whose loss is survived 3 of 3 1 of 3",
            "pairs of nodes whose loss is survived 10 of 10 0 of 10",
            "commit, leader in us 80.0 ms 0.9 ms",
            "RISK: phase 2 quorum {us-1, us-2} lies within one zone",
            "--accept-risk one-zone",
        ] {
            assert!(squeezed.contains(part), "{part} is missing in\n{squeezed}");
        }
        let accepted = ConfigComparison {
            accept: &[RiskKind::OneDisk],
            ..comparison
        }
        .table();
        assert!(
            accepted.contains("RISK: ") && !accepted.contains("--accept-risk"),
            "{accepted}"
        );
        let json = comparison.json();
        assert_eq!(json["after"]["predictions"][0]["commit_ms"], 0.9);
        assert_eq!(json["obstacles"][0]["accept_risk"], "one-zone");
        assert_eq!(json["before"]["epoch"], json!(Epoch(1)));
    }

    #[test]
    fn new_voters_must_catch_up_and_are_not_refused() {
        let after = configuration(2, "majority");
        let mut alone = configuration(1, "majority").proposal().clone();
        alone.members.truncate(1);
        let comparison = ConfigComparison {
            before: &Configuration::new(alone).expect("safe"),
            after: &after,
            round_trips: &RoundTrips::default(),
            down: &[],
            assessment: None,
            accept: &[],
        };
        let text = comparison.table();
        assert!(
            text.contains("must catch up before it counts: us-2, eu-3, eu-4, ap-5"),
            "{text}"
        );
        assert!(!text.contains("REFUSED"), "{text}");
        assert_eq!(comparison.json()["obstacles"], json!([]));
    }
}

//! The headline and the findings of `synod status`, arranged for the page.

use client::findings::{Level, Survey};
use serde::Serialize;

/// The field `health` of `/v1/cluster`.
#[derive(Serialize)]
pub(super) struct Health {
    level: Level,
    title: &'static str,
    /// The first line of `synod status`.
    text: String,
    /// The other lines, the most urgent first.
    findings: Vec<Paragraph>,
}

/// The findings of one kind.
#[derive(Serialize)]
struct Paragraph {
    level: Level,
    title: &'static str,
    lines: Vec<String>,
}

impl Health {
    pub(super) fn of(survey: &Survey<'_>) -> Health {
        let mut findings = survey.findings();
        let headline = survey.headline(&findings);
        findings.sort_by_key(|finding| finding.level);

        let mut paragraphs = Vec::<Paragraph>::new();
        for finding in findings {
            match paragraphs.iter_mut().find(|known| known.title == finding.title) {
                Some(paragraph) => paragraph.lines.push(finding.text),
                None => paragraphs.push(Paragraph {
                    level: finding.level,
                    title: finding.title,
                    lines: vec![finding.text],
                }),
            }
        }
        Health {
            level: headline.level,
            title: headline.title,
            text: headline.text,
            findings: paragraphs,
        }
    }
}

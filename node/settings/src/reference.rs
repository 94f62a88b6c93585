//! Generates `docs/reference/settings.md` from the comments in `deploy/synod.toml`.
//!
//! The comment directly above a key or a table header describes it. A line `Default: …` in such a comment is formatted
//! separately. Without it, a commented-out key shows its default, and an active key is required.

use std::collections::BTreeSet;
use std::path::Path;

use super::keys::SCALAR_KEYS;

const SAMPLE: &str = include_str!("../../../deploy/synod.toml");
const PAGE: &str = "docs/reference/settings.md";

/// A TOML table, or the top level if its header is empty.
#[derive(Default)]
struct Section {
    header: &'static str,
    description: String,
    settings: Vec<Setting>,
}

struct Setting {
    key: String,
    default: String,
    description: String,
}

/// Removes the line that begins with `label` from `comment`, and returns the rest of that line.
fn take_label(comment: &mut Vec<&'static str>, label: &str) -> Option<&'static str> {
    let index = comment.iter().position(|line| line.starts_with(label))?;
    comment.remove(index).strip_prefix(label)
}

/// Converts a comment to Markdown. An indented line describes one value, and gets a line of its own.
fn to_markdown(comment: &[&str], paragraph_break: &str) -> String {
    let convert = |line: &&str| match line.strip_prefix("  ").and_then(|line| line.split_once("  ")) {
        Some((value, meaning)) => format!("<br>`{value}`: {}", meaning.trim()),
        None => (*line).to_owned(),
    };
    let paragraphs = comment.split(|line| line.is_empty()).map(|lines| {
        let text = lines.iter().map(convert).collect::<Vec<_>>().join(" ");
        text.trim_start_matches("<br>").replace(" <br>", "<br>")
    });
    paragraphs.collect::<Vec<_>>().join(paragraph_break)
}

fn parse_sample() -> Vec<Section> {
    let (introduction, body) = SAMPLE.split_once("\n\n").expect("an introduction");
    let uncomment = |line: &'static str| line.strip_prefix("# ").unwrap_or(line.trim_start_matches('#'));
    // The first paragraph only explains the layout of the sample.
    let introduction: Vec<&str> = introduction
        .lines()
        .map(uncomment)
        .skip_while(|line| !line.is_empty())
        .collect();
    let mut sections = vec![Section {
        description: to_markdown(&introduction[1..], "\n\n"),
        ..Section::default()
    }];
    let mut comment = Vec::new();
    for line in body.lines().filter(|line| !line.is_empty()) {
        let text = uncomment(line);
        let section = sections.last_mut().expect("the top level");
        let is_key = |name: &str| name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
        if line.starts_with('[') || line == "# [[dial]]" {
            let description = to_markdown(&std::mem::take(&mut comment), "\n\n");
            if section.header != text {
                sections.push(Section {
                    header: text,
                    description,
                    settings: Vec::new(),
                });
            }
        } else if let Some((name, value)) = text.split_once(" = ").filter(|(name, _)| is_key(name)) {
            // Skip the keys of an array of tables: they have no environment variables, and the section's description
            // covers them.
            if section.header.starts_with("[[") {
                continue;
            }
            let default =
                take_label(&mut comment, "Default: ").unwrap_or(if line == text { "required" } else { value });
            let key = format!("{}.{name}", section.header.trim_matches(['[', ']']));
            section.settings.push(Setting {
                key: key.trim_start_matches('.').to_owned(),
                default: match default {
                    "required" => default.to_owned(),
                    "none" => "optional".to_owned(),
                    _ => format!("default `{}`", default.replace(" or ", "` or `")),
                },
                description: to_markdown(&std::mem::take(&mut comment), "<br><br>"),
            });
        } else {
            comment.push(text);
        }
    }
    sections
}

fn format_setting(setting: &Setting) -> String {
    format!("- **`{}`** ({}): {}", setting.key, setting.default, setting.description)
}

fn render(sections: &[Section]) -> String {
    let mut blocks = vec![
        "<!-- Generated from deploy/synod.toml by a test of node/settings. Run that test with UPDATE_DOCS=1 to update it. -->".to_owned(),
        "# Settings".to_owned(),
        "`synod start --settings FILE` reads a TOML file. [`deploy/synod.toml`](../../deploy/synod.toml) is a complete example.".to_owned(),
    ];
    let variables = "A key's environment variable is `SYNOD_` and the key in upper case, with `_` for the dot.";
    for section in sections {
        let description = section.description.clone();
        blocks.extend(match section.header {
            "" => [format!("{description}\n\n{variables}"), "## Top-level keys".to_owned()],
            header => [format!("## `{header}`"), description],
        });
        blocks.push(Vec::from_iter(section.settings.iter().map(format_setting)).join("\n"));
    }
    blocks.retain(|block| !block.is_empty());
    blocks.join("\n\n") + "\n"
}

#[test]
fn the_sample_documents_every_key() {
    let sections = parse_sample();
    let settings = || sections.iter().flat_map(|section| &section.settings);
    let documented: BTreeSet<&str> = settings().map(|setting| setting.key.as_str()).collect();
    assert_eq!(
        documented,
        SCALAR_KEYS
            .into_iter()
            .chain(["alpha", "system"])
            .collect::<BTreeSet<_>>()
    );
    for setting in settings() {
        assert!(!setting.description.is_empty(), "{} has no description", setting.key);
    }
}

#[test]
fn the_reference_page_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(PAGE);
    let page = render(&parse_sample());
    if std::env::var_os("UPDATE_DOCS").is_some_and(|value| value == "1") {
        std::fs::write(&path, &page).expect("the page is writable");
    }
    let is_current = std::fs::read_to_string(&path).is_ok_and(|current| current == page);
    assert!(is_current, "{PAGE} is out of date: run this test with UPDATE_DOCS=1");
}

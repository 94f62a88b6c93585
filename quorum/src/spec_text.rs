//! Parses and formats [`SystemSpec`].
//!
//! ```text
//! majority
//! counts 4/2                               four voters / two voters
//! zones 2x1/2x2                            one voter in each of two zones / two in each of two zones
//! grid 3x3 columns/rows                    the voters in order, row by row
//! grid regions each-row/rows               a row for each region (or each zone: `grid zones ...`)
//! grid [a b c | d e -] columns/rows        cell by cell: names or node numbers, `-` is a dead cell
//! ```
//! Everything else is a system of clauses (`clause_text`).
//!
//! The part before the `/` is for phase 1. `Display` writes node numbers, never names, so that the text is valid without
//! the members. TOML and JSON may also have a table: `{ grid = { rows = [["a", "b"], ["c", ""]], phase1 = "column",
//! phase2 = "row" } }`, `{ counts = { phase1 = 4, phase2 = 2 } }`, `{ zones = { phase1 = { zones = 2, members = 1 },
//! phase2 = { zones = 2, members = 2 } } }`.

use crate::clause_text::{self, ClauseWriter};
use crate::{GridLayout, GridQuorum, Member, NodeId, SystemSpec, ZoneCount, resolve};
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Deserializer, Error, MapAccess, Visitor};
use serde::ser::Serializer;
use serde::{Deserialize, Serialize};

/// Why a text is not a quorum system.
#[derive(Clone, Eq, PartialEq, Debug)]
pub struct SpecError(String);

impl SpecError {
    pub(crate) fn new(reason: impl Into<String>) -> SpecError {
        SpecError(reason.into())
    }
}

impl fmt::Display for SpecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl core::error::Error for SpecError {}

/// A quorum system in which members may still be names.
#[derive(Debug)]
pub(crate) enum UnresolvedSpec {
    Ready(SystemSpec),
    Named {
        cells: Vec<Vec<UnresolvedCell>>,
        phase1: GridQuorum,
        phase2: GridQuorum,
    },
    Clauses(String),
}

/// One cell of a grid as written.
#[derive(Debug)]
pub(crate) enum UnresolvedCell {
    Dead,
    Node(NodeId),
    Name(String),
}

impl UnresolvedCell {
    fn parse(text: &str) -> UnresolvedCell {
        match text.trim() {
            "" | "-" | "_" => UnresolvedCell::Dead,
            text => match text.parse() {
                Ok(number) if is_number(text) => UnresolvedCell::Node(NodeId(number)),
                _ => UnresolvedCell::Name(text.to_owned()),
            },
        }
    }
}

/// Returns whether a text consists only of digits, like a node number. Member names must not, because the text of a
/// grid would be ambiguous.
pub(crate) fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

impl UnresolvedSpec {
    /// Replaces every name with its member's node number. An unknown name is an error.
    pub(crate) fn resolve(self, members: &[Member]) -> Result<SystemSpec, SpecError> {
        let lookup = |name: &str| {
            let member = members.iter().find(|member| member.name == name);
            member.map(|member| member.node)
        };
        let (cells, phase1, phase2) = match self {
            UnresolvedSpec::Ready(spec) => return Ok(spec),
            UnresolvedSpec::Named { cells, phase1, phase2 } => (cells, phase1, phase2),
            UnresolvedSpec::Clauses(text) if is_name(&text) && lookup(&text).is_none() => {
                return Err(not_a_system(&text));
            }
            UnresolvedSpec::Clauses(text) => {
                let read = clause_text::read(&text, &lookup)?;
                return match resolve::find_invalid_clause(members, &read.spec) {
                    // Report the error here, against the original text, because the configuration keeps only node
                    // numbers.
                    Some((clause, reason)) => Err(SpecError::new(clause_text::annotate(
                        &text,
                        &read.spans[clause],
                        &reason.to_string(),
                    ))),
                    None => Ok(read.spec),
                };
            }
        };
        let mut unknown: Vec<String> = Vec::new();
        let mut resolve_cell = |cell| match cell {
            UnresolvedCell::Dead => None,
            UnresolvedCell::Node(node) => Some(node),
            UnresolvedCell::Name(name) => {
                let node = lookup(&name);
                if node.is_none() {
                    unknown.push(format!("\"{name}\""));
                }
                node
            }
        };
        let cells = cells
            .into_iter()
            .map(|row| row.into_iter().map(&mut resolve_cell).collect())
            .collect();
        if unknown.is_empty() {
            return Ok(SystemSpec::Grid { cells, phase1, phase2 });
        }
        Err(SpecError::new(format!(
            "the grid names {}, but no member has that name",
            unknown.join(", ")
        )))
    }

    fn parse(text: &str) -> Result<UnresolvedSpec, SpecError> {
        let text = text.trim();
        let (kind, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
        let rest = rest.trim();
        let spec = match kind {
            "majority" if rest.is_empty() => SystemSpec::Majority,
            "counts" => {
                let (phase1, phase2) = halves(rest)?;
                SystemSpec::Counts {
                    phase1: number(phase1)?,
                    phase2: number(phase2)?,
                }
            }
            "zones" => {
                let (phase1, phase2) = halves(rest)?;
                SystemSpec::Zones {
                    phase1: zone_count(phase1)?,
                    phase2: zone_count(phase2)?,
                }
            }
            "grid" => return parse_grid(rest),
            "" => return Err(not_a_system(text)),
            _ => return Ok(UnresolvedSpec::Clauses(text.to_owned())),
        };
        Ok(UnresolvedSpec::Ready(spec))
    }
}

fn not_a_system(text: &str) -> SpecError {
    SpecError::new(format!(
        "\"{text}\" is not a quorum system; write for example \"majority\", \"counts 4/2\", \"zones 2x1/2x2\", \
         \"grid 3x3 columns/rows\" (phase 1 / phase 2), or \"2 of (any@us, any@eu, any@ap)\" (phase 2)"
    ))
}

/// Returns whether a text is a single word, which is a system of clauses only if it names a member.
fn is_name(text: &str) -> bool {
    !is_number(text)
        && text
            .chars()
            .all(|c| c.is_alphanumeric() || matches!(c, '-' | '_' | '.'))
}

fn parse_grid(text: &str) -> Result<UnresolvedSpec, SpecError> {
    if let Some(text) = text.strip_prefix('[') {
        let Some((cells, lines)) = text.split_once(']') else {
            return Err(SpecError::new("the cells of the grid have no closing \"]\""));
        };
        let cells = cells
            .split('|')
            .map(|row| row.split_whitespace().map(UnresolvedCell::parse).collect())
            .collect();
        let (phase1, phase2) = lines_of_phases(lines)?;
        return Ok(UnresolvedSpec::Named { cells, phase1, phase2 });
    }
    let Some((layout, lines)) = text.split_once(char::is_whitespace) else {
        return Err(SpecError::new(format!(
            "\"grid {text}\" does not say which lines are quorums; write for example \"grid 3x3 columns/rows\""
        )));
    };
    let layout = match layout {
        "regions" => GridLayout::Regions,
        "zones" => GridLayout::Zones,
        size => {
            let (rows, columns) = times(size)?;
            GridLayout::Size { rows, columns }
        }
    };
    let (phase1, phase2) = lines_of_phases(lines)?;
    Ok(UnresolvedSpec::Ready(SystemSpec::GridOf { layout, phase1, phase2 }))
}

fn lines_of_phases(text: &str) -> Result<(GridQuorum, GridQuorum), SpecError> {
    let (phase1, phase2) = halves(text)?;
    Ok((line(phase1)?, line(phase2)?))
}

fn line(text: &str) -> Result<GridQuorum, SpecError> {
    match text.trim() {
        "row" | "rows" => Ok(GridQuorum::Row),
        "column" | "columns" => Ok(GridQuorum::Column),
        "each-row" => Ok(GridQuorum::EachRow),
        "each-column" => Ok(GridQuorum::EachColumn),
        other => Err(SpecError::new(format!(
            "\"{other}\" is not a kind of grid quorum; there are \"row\", \"column\", \"each-row\" and \"each-column\""
        ))),
    }
}

fn halves(text: &str) -> Result<(&str, &str), SpecError> {
    text.split_once('/')
        .ok_or_else(|| SpecError::new(format!("\"{text}\" is not of the form \"phase 1/phase 2\"")))
}

fn zone_count(text: &str) -> Result<ZoneCount, SpecError> {
    let (zones, members) = times(text)?;
    Ok(ZoneCount { zones, members })
}

fn times(text: &str) -> Result<(u32, u32), SpecError> {
    let Some((a, b)) = text.split_once('x') else {
        return Err(SpecError::new(format!(
            "\"{}\" is not of the form \"2x3\"",
            text.trim()
        )));
    };
    Ok((number(a)?, number(b)?))
}

fn number(text: &str) -> Result<u32, SpecError> {
    let text = text.trim();
    match text.parse() {
        Ok(number) if is_number(text) => Ok(number),
        _ => Err(SpecError::new(format!(
            "\"{text}\" is not a number from 1 to {}",
            u32::MAX
        ))),
    }
}

impl SystemSpec {
    /// Reads a system that may contain the names of these members.
    ///
    /// # Errors
    /// [`SpecError`] with the reason and its position in the text.
    pub fn read(text: &str, members: &[Member]) -> Result<SystemSpec, SpecError> {
        UnresolvedSpec::parse(text)?.resolve(members)
    }
}

impl FromStr for SystemSpec {
    type Err = SpecError;

    /// Parses a system that refers to members by node number. Member names can be resolved only within a proposal.
    fn from_str(text: &str) -> Result<SystemSpec, SpecError> {
        UnresolvedSpec::parse(text)?.resolve(&[])
    }
}

impl fmt::Display for GridQuorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            GridQuorum::Row => "rows",
            GridQuorum::Column => "columns",
            GridQuorum::EachRow => "each-row",
            GridQuorum::EachColumn => "each-column",
        })
    }
}

impl fmt::Display for ZoneCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}x{}", self.zones, self.members)
    }
}

impl fmt::Display for GridLayout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            GridLayout::Size { rows, columns } => write!(f, "{rows}x{columns}"),
            GridLayout::Regions => f.write_str("regions"),
            GridLayout::Zones => f.write_str("zones"),
        }
    }
}

/// This text is also the encoding on disk and on the wire, so it must not change.
impl fmt::Display for SystemSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SystemSpec::Majority => f.write_str("majority"),
            SystemSpec::Counts { phase1, phase2 } => write!(f, "counts {phase1}/{phase2}"),
            SystemSpec::Zones { phase1, phase2 } => write!(f, "zones {phase1}/{phase2}"),
            SystemSpec::GridOf { layout, phase1, phase2 } => write!(f, "grid {layout} {phase1}/{phase2}"),
            SystemSpec::Grid { cells, phase1, phase2 } => {
                f.write_str("grid [")?;
                for (row, cells) in cells.iter().enumerate() {
                    f.write_str(if row == 0 { "" } else { " | " })?;
                    for (column, cell) in cells.iter().enumerate() {
                        f.write_str(if column == 0 { "" } else { " " })?;
                        match cell {
                            Some(node) => write!(f, "{node}")?,
                            None => f.write_str("-")?,
                        }
                    }
                }
                write!(f, "] {phase1}/{phase2}")
            }
            SystemSpec::Rules { .. } | SystemSpec::Weighted { .. } => {
                f.write_str(&ClauseWriter::of(self).map(|writer| writer.text).unwrap_or_default())
            }
        }
    }
}

impl Serialize for SystemSpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for SystemSpec {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<SystemSpec, D::Error> {
        UnresolvedSpec::deserialize(deserializer)?
            .resolve(&[])
            .map_err(D::Error::custom)
    }
}

impl<'de> Deserialize<'de> for UnresolvedSpec {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<UnresolvedSpec, D::Error> {
        if deserializer.is_human_readable() {
            return deserializer.deserialize_any(SpecVisitor);
        }
        let text = String::deserialize(deserializer)?;
        let spec = UnresolvedSpec::parse(&text).map_err(D::Error::custom)?;
        if matches!(spec, UnresolvedSpec::Clauses(_)) {
            return Ok(spec);
        }
        // The parser accepts several spellings, but every release encodes these systems as `Display` writes them.
        let spec = spec.resolve(&[]).map_err(D::Error::custom)?;
        if spec.to_string() != text {
            return Err(D::Error::custom("an encoded quorum system is not in canonical form"));
        }
        Ok(UnresolvedSpec::Ready(spec))
    }
}

struct SpecVisitor;

impl<'de> Visitor<'de> for SpecVisitor {
    type Value = UnresolvedSpec;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a quorum system such as \"counts 4/2\", or a table for a grid, counts or zones")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<UnresolvedSpec, E> {
        UnresolvedSpec::parse(text).map_err(E::custom)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<UnresolvedSpec, A::Error> {
        Ok(match SpecTable::deserialize(MapAccessDeserializer::new(map))? {
            SpecTable::Counts { phase1, phase2 } => UnresolvedSpec::Ready(SystemSpec::Counts { phase1, phase2 }),
            SpecTable::Zones { phase1, phase2 } => UnresolvedSpec::Ready(SystemSpec::Zones { phase1, phase2 }),
            SpecTable::Grid { rows, phase1, phase2 } => UnresolvedSpec::Named {
                cells: rows,
                phase1,
                phase2,
            },
        })
    }
}

/// The table form.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
enum SpecTable {
    Counts {
        phase1: u32,
        phase2: u32,
    },
    Zones {
        phase1: ZoneCount,
        phase2: ZoneCount,
    },
    Grid {
        rows: Vec<Vec<UnresolvedCell>>,
        phase1: GridQuorum,
        phase2: GridQuorum,
    },
}

impl Serialize for GridQuorum {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for GridQuorum {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<GridQuorum, D::Error> {
        line(&String::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

impl<'de> Deserialize<'de> for UnresolvedCell {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<UnresolvedCell, D::Error> {
        struct CellVisitor;
        impl Visitor<'_> for CellVisitor {
            type Value = UnresolvedCell;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("the name or number of a member, or \"\" for a dead cell")
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<UnresolvedCell, E> {
                Ok(UnresolvedCell::parse(text))
            }

            fn visit_u64<E: Error>(self, node: u64) -> Result<UnresolvedCell, E> {
                Ok(UnresolvedCell::Node(NodeId(node)))
            }

            fn visit_i64<E: Error>(self, node: i64) -> Result<UnresolvedCell, E> {
                let number = u64::try_from(node);
                let number = number.map_err(|_| E::custom(format_args!("{node} is not the number of a node")))?;
                Ok(UnresolvedCell::Node(NodeId(number)))
            }
        }
        deserializer.deserialize_any(CellVisitor)
    }
}

//! Reads `testing/simulator/sketches.txt`, which has hand-written diagrams for the mutants without a scenario.

use super::{CatalogueEntry, CatalogueError};
use crate::scenario::Transcript;

const SKETCHES: &str = include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/sketches.txt"));

/// Returns the text of each sketch with the name of its mutant.
fn sketches() -> impl Iterator<Item = (&'static str, &'static str)> {
    SKETCHES
        .split("\n[")
        .skip(1)
        .filter_map(|sketch| sketch.split_once("]\n"))
}

impl CatalogueEntry {
    /// Returns the mutant's sketch, if it has one.
    ///
    /// # Errors
    /// [`CatalogueError::InvalidSketch`] if a line is malformed.
    pub fn sketch(&self) -> Result<Option<Transcript>, CatalogueError> {
        let sketch = sketches().find(|(name, _)| *name == self.name);
        let story = sketch.map(|(mutant, text)| {
            let story = text.trim_end().parse();
            story.map_err(|error| CatalogueError::InvalidSketch { mutant, error })
        });
        story.transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_sketch_belongs_to_one_mutant_without_a_scenario() {
        assert_eq!(sketches().count(), SKETCHES.matches("\n[").count());
        // These characters would end a Mermaid statement.
        assert!(!sketches().any(|(_, text)| text.contains([';', '#'])));
        for (at, (name, _)) in sketches().enumerate() {
            let entry = CatalogueEntry::named(name).unwrap_or_else(|| panic!("there is no mutant {name}"));
            assert!(entry.scenario().is_ok_and(|scene| scene.is_none()), "{name}");
            assert!(entry.sketch().is_ok_and(|story| story.is_some()), "{name}");
            assert!(
                sketches().skip(at + 1).all(|(other, _)| other != name),
                "{name} has two"
            );
        }
    }
}

//! `simulator/sketches.txt`: diagrams for mutants without a scene.

use super::Entry;
use crate::scene::Story;

const SKETCHES: &str = include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/sketches.txt"));

/// Each sketch with the name of its mutant.
fn sketches() -> impl Iterator<Item = (&'static str, &'static str)> {
    SKETCHES
        .split("\n[")
        .skip(1)
        .filter_map(|sketch| sketch.split_once("]\n"))
}

impl Entry {
    /// The sketch of its harm, if there is one.
    ///
    /// # Errors
    /// The line that cannot be read.
    pub fn sketch(&self) -> Result<Option<Story>, String> {
        let sketch = sketches().find(|(name, _)| *name == self.name);
        let story = sketch.map(|(name, text)| {
            let story = text.trim_end().parse();
            story.map_err(|error| format!("simulator/sketches.txt, {name}: {error}"))
        });
        story.transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_sketch_is_of_one_mutant_that_has_no_scene() {
        assert_eq!(sketches().count(), SKETCHES.matches("\n[").count());
        // Mermaid ends a statement there.
        assert!(!sketches().any(|(_, text)| text.contains([';', '#'])));
        for (at, (name, _)) in sketches().enumerate() {
            let entry = Entry::named(name).unwrap_or_else(|| panic!("there is no mutant {name}"));
            assert_eq!(entry.scene().map(|scene| scene.is_none()), Ok(true), "{name}");
            assert!(entry.sketch().is_ok_and(|story| story.is_some()), "{name}");
            assert!(
                sketches().skip(at + 1).all(|(other, _)| other != name),
                "{name} has two"
            );
        }
    }
}

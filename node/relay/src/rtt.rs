//! Round trips between regions, as a table.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    time::Duration,
};

use formats::text;

use super::columns::{ColumnLayout, round_trip};
use super::sheet::rows;

/// Maximum number of regions that an error suggests.
const MAX_SUGGESTIONS: usize = 3;

/// Round trips between regions. The table has an entry for every ordered pair of its regions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RttTable {
    regions: BTreeSet<String>,
    round_trips: BTreeMap<(String, String), Duration>,
}

/// An invalid table, or an unknown region.
#[derive(Debug, thiserror::Error)]
pub enum RttError {
    /// The file cannot be read.
    #[error("cannot read the round trips in {}: {reason}", path.display())]
    File {
        /// The path of the file.
        path: PathBuf,
        /// The reason for the failure.
        reason: std::io::Error,
    },
    /// A line is invalid.
    #[error("round trips, line {line}: {reason}")]
    Line {
        /// The line's number, from 1.
        line: usize,
        /// What is wrong with the line.
        reason: String,
    },
    /// The table is empty, or a pair is missing.
    #[error("round trips: {0}")]
    Incomplete(String),
    /// The region is not in the table.
    #[error("there is no region {region:?} in the table of round trips; {hint}")]
    UnknownRegion {
        /// The requested region.
        region: String,
        /// A suggestion of similar regions, or the list of all regions.
        hint: String,
    },
}

impl RttTable {
    /// Returns the built-in table of 19 AWS regions, with ping averages from 2020.
    pub fn aws() -> Self {
        Self::parse(include_str!("../../../deploy/rtt/rtt_aws.csv")).expect("a test parses the table that is built in")
    }

    /// Returns the built-in table of 20 Google Cloud regions, with ping averages from 2020.
    pub fn gcp() -> Self {
        Self::parse(include_str!("../../../deploy/rtt/rtt_gcp.csv")).expect("a test parses the table that is built in")
    }

    /// Returns the built-in table with this name (`aws` or `gcp`), or else loads the file at this path.
    pub fn named(name: &str) -> Result<Self, RttError> {
        match name {
            "aws" => Ok(Self::aws()),
            "gcp" => Ok(Self::gcp()),
            path => Self::load(Path::new(path)),
        }
    }

    /// Reads a table from a file.
    pub fn load(path: &Path) -> Result<Self, RttError> {
        let text = text::read(path).map_err(|reason| RttError::File {
            path: path.into(),
            reason,
        })?;
        Self::parse(&text)
    }

    /// Parses a CSV table with the header `from,to,median_ms` and one line for every ordered pair of regions. Times are
    /// in milliseconds.
    ///
    /// If only one direction of a pair is listed, it applies to both. The round trip within a region defaults to 0.
    /// Files from spreadsheets are accepted too. They may have other separators, quotes, a different header or none,
    /// decimal commas, and units after numbers. Extra columns are allowed if the header identifies the three required
    /// ones.
    pub fn parse(text: &str) -> Result<Self, RttError> {
        let rows = rows(text);
        let fault = |(line, reason): (usize, String)| RttError::Line { line, reason };
        let (columns, data) = ColumnLayout::detect(&rows).map_err(fault)?;
        let mut given = BTreeMap::new();
        let mut point = None;
        for row in data {
            let fault = |reason: String| fault((row.line, reason));
            let [from, to, time] = columns.pick(row).map_err(fault)?;
            let span = round_trip(time, columns.unit).map_err(fault)?;
            // Mixed decimal separators are rejected, because "1.234" means 1234 in a table with decimal commas.
            let own = time.chars().find(|letter| matches!(letter, '.' | ','));
            if let (Some(own), Some(others)) = (own, point)
                && own != others
            {
                return Err(fault(format!(
                    "{time:?} has a \"{own}\" where a line above has a \"{others}\": write all numbers in the same way"
                )));
            }
            point = point.or(own);
            let pair = (from.to_owned(), to.to_owned());
            if given.insert(pair, span).is_some_and(|before| before != span) {
                return Err(fault(format!("{from} to {to} is listed twice")));
            }
        }
        let regions: BTreeSet<String> = given.keys().flat_map(|(from, to)| [from.clone(), to.clone()]).collect();
        if regions.is_empty() {
            return Err(RttError::Incomplete("the table is empty".to_owned()));
        }
        let mut round_trips = BTreeMap::new();
        for from in &regions {
            for to in &regions {
                let pair = (from.clone(), to.clone());
                let reverse = (to.clone(), from.clone());
                let within = (from == to).then_some(Duration::ZERO);
                let found = given.get(&pair).or(given.get(&reverse)).copied().or(within);
                let missing = || RttError::Incomplete(format!("there is no line for {from} and {to}"));
                round_trips.insert(pair, found.ok_or_else(missing)?);
            }
        }
        Ok(Self { regions, round_trips })
    }

    /// Returns the round trip between two regions.
    pub fn round_trip(&self, from: &str, to: &str) -> Result<Duration, RttError> {
        for region in [from, to] {
            self.check(region)?;
        }
        let pair = (from.to_owned(), to.to_owned());
        Ok(*self.round_trips.get(&pair).expect("parsing makes the table complete"))
    }

    /// Checks that `region` is in the table. The error suggests similar names.
    pub fn check(&self, region: &str) -> Result<(), RttError> {
        if self.regions.contains(region) {
            return Ok(());
        }
        let mut near: Vec<(usize, &String)> = self
            .regions
            .iter()
            .map(|known| (strsim::levenshtein(region, known), known))
            .collect();
        near.sort();
        let limit = region.len() / 3 + 1;
        let near: Vec<&str> = near
            .iter()
            .filter(|(away, _)| *away <= limit)
            .take(MAX_SUGGESTIONS)
            .map(|(_, known)| known.as_str())
            .collect();
        let hint = if near.is_empty() {
            let all: Vec<&str> = self.regions.iter().map(String::as_str).collect();
            format!("there are: {}", all.join(", "))
        } else {
            format!("did you mean {}?", near.join(" or "))
        };
        Err(RttError::UnknownRegion {
            region: region.to_owned(),
            hint,
        })
    }

    /// Returns the regions of the table in sorted order.
    pub fn regions(&self) -> impl Iterator<Item = &str> {
        self.regions.iter().map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_built_in_tables_are_complete() {
        for (table, regions) in [(RttTable::aws(), 19), (RttTable::gcp(), 20)] {
            assert_eq!(table.regions().count(), regions);
            for from in table.regions() {
                for to in table.regions() {
                    let round_trip = table.round_trip(from, to).expect("complete");
                    assert!(
                        round_trip < Duration::from_millis(500),
                        "{from} to {to}: {round_trip:?}"
                    );
                    assert!(
                        from == to || round_trip > Duration::from_millis(1),
                        "{from} to {to}: {round_trip:?}"
                    );
                }
            }
        }
        let within = RttTable::aws().round_trip("af-south-1", "af-south-1").expect("there");
        assert_eq!(within, Duration::from_micros(79));
    }

    #[test]
    fn errors_name_their_line() {
        for (text, expected) in [
            ("from,to,median_ms\na,b,1\na,c", "line 3: \"a,c\" is not of the form"),
            ("a,b,1\n\na,c,fast", "line 3: \"fast\" is not a number"),
            ("a,b,-1", "line 1: a round trip of -1 ms"),
            ("a,b,NaN", "line 1: a round trip of NaN ms"),
            ("a,,1", "line 1: \"a,,1\" lacks"),
            ("a,b,1\na,b,2", "line 2: a to b is listed twice"),
            ("a,b,1\nb,c,2", "no line for a and c"),
            ("", "the table is empty"),
            ("from,to,median_ms\n", "the table is empty"),
            // An unquoted decimal comma in a comma-separated file must not be read as 12 ms.
            ("a,b,12,5", "line 1: there are 4 columns and no header"),
            (
                "from,to,ms\na,b,12,5",
                "line 2: there are 4 columns, and the header has 3",
            ),
            ("a;b;12,5\na;c;1.234", "line 2: \"1.234\" has a \".\" where"),
            ("a,b,slow\na,c,3\nb,c,4", "line 1: \"slow\" is not a number"),
            ("Region,us,eu\nus,0,70", "line 1: \"eu\" is not a number"),
            ("a,b,1\na,7,b", "line 2: \"7\" is not a region"),
        ] {
            let error = RttTable::parse(text).expect_err(text).to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    /// Parses tables as spreadsheets and other tools save them. In each, a to b takes 12.5 ms, a to c 20 ms and b to c
    /// 30 ms.
    #[test]
    fn all_table_formats_parse_to_the_same_table() {
        let plain = "a,b,12.5\na,c,20\nb,c,30\n";
        let expected = RttTable::parse(plain).expect("good");
        for text in [
            "from,to,milliseconds\na,b,12.5\na,c,20\nb,c,30",
            "from,to,median_ms\r\na,b,12.5\r\na,c,20\r\nb,c,30\r\n",
            "From;To;Median RTT (ms)\na;b;12,5\na;c;20,0\nb;c;30\n",
            "\"from\"\t\"to\"\t\"ms\"\n\"a\"\t\"b\"\t\"12.5\"\n\"a\"\t\"c\"\t\"20\"\n\"b\"\t\"c\"\t\"30\"\n",
            "Von,Nach,Dauer\na,b,\"12,5 ms\"\na,c,20ms\nb,c,30 ms\n",
            "no,source region,destination region,p99,median_ms\n1,a,b,99,12.5\n2,a,c,99,20\n3,b,c,99,30\n",
            "from,to,median_ms,samples\na,b,12.5,100\na,c,20,100\nb,c,30,100\n",
            "Round trips of June,,\n\nfrom,to,ms\na,b,12.5\n,,\na,c,20\nb,c,30\n",
            "from,to,seconds\na,b,0.0125\na,c,0.02\nb,c,0.03\n",
            "a,b,12.5\na,b,12.5\n a , c ,20\nb,c,30\na,a,0",
        ] {
            assert_eq!(RttTable::parse(text).expect(text), expected, "{text}");
        }
        let both = RttTable::parse("a,b,12.5\nb,a,13\na,c,20\nb,c,30\n").expect("good");
        assert_eq!(both.round_trip("b", "a").expect("there"), Duration::from_millis(13));
    }

    #[test]
    fn one_direction_applies_to_both() {
        let table = RttTable::parse("a,b,1.5\n").expect("good");
        for (from, to, micros) in [("a", "b", 1500), ("b", "a", 1500), ("a", "a", 0)] {
            assert_eq!(
                table.round_trip(from, to).expect("there"),
                Duration::from_micros(micros)
            );
        }
    }

    #[test]
    fn an_unknown_region_suggests_known_ones() {
        let table = RttTable::aws();
        let error = table
            .round_trip("us-east-1", "eu-wets-1")
            .expect_err("unknown")
            .to_string();
        assert!(error.contains("did you mean eu-west-1"), "{error}");
        let error = table.check("mars").expect_err("unknown").to_string();
        assert!(error.contains("there are: af-south-1, ap-east-1"), "{error}");
    }
}

//! The parent process of the crash test. In each cycle, it starts the child, checks the child's output against the
//! model, and kills the child.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{BufRead, BufReader, Read as _, Seek as _};
use std::ops::AddAssign;
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use storage::step::CrashPoint;

use super::model::CrashModel;
use super::single_node::{BOOT_VAR, CRASH_POINT_VAR, DIRECTORY_VAR, STAGE_VAR};
use crate::faulty_disk::FaultyDisk;

/// Where the child keeps its data.
pub(crate) enum DataLocation {
    /// A normal directory, which keeps all writes of a killed process, synced or not.
    Directory(PathBuf),
    /// A disk that drops unsynced data whenever the child exits.
    Disk(FaultyDisk),
}

/// How a child is killed.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum KillMode {
    /// Killed at a random moment: during its start, early, or under full load.
    AtMoment,
    /// The child aborts itself at a named crash point.
    AtStep,
    /// The power to the child's disk is cut after a random number of disk modifications.
    PowerCut,
}

/// The results of the cycles.
#[derive(Clone, Debug, Default)]
pub(crate) struct CrashReport {
    pub(crate) cycles: u64,
    pub(crate) kills: BTreeMap<String, u64>,
    pub(crate) acknowledged: u64,
    pub(crate) votes: u64,
    pub(crate) compared: u64,
    /// The number of starts that installed a staged snapshot.
    pub(crate) installed: u64,
    pub(crate) dropped_writes: u64,
    pub(crate) dropped_bytes: u64,
    pub(crate) torn: u64,
    pub(crate) dropped_names: u64,
}

impl AddAssign for CrashReport {
    fn add_assign(&mut self, other: CrashReport) {
        self.cycles += other.cycles;
        for (kind, count) in other.kills {
            *self.kills.entry(kind).or_default() += count;
        }
        self.acknowledged += other.acknowledged;
        self.votes += other.votes;
        self.compared += other.compared;
        self.installed += other.installed;
        self.dropped_writes += other.dropped_writes;
        self.dropped_bytes += other.dropped_bytes;
        self.torn += other.torn;
        self.dropped_names += other.dropped_names;
    }
}

impl fmt::Display for CrashReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{} cycles, {} puts acknowledged and {} votes released, {} states installed; lost: 0, contradictions: 0 (compared \
             in {} runs)",
            self.cycles, self.acknowledged, self.votes, self.installed, self.compared
        )?;
        if self.dropped_writes + self.torn + self.dropped_names > 0 {
            writeln!(
                f,
                "dropped by the disk: {} writes of {} bytes, {} torn, {} names",
                self.dropped_writes, self.dropped_bytes, self.torn, self.dropped_names
            )?;
        }
        write!(f, "crashes:")?;
        for (kind, count) in &self.kills {
            write!(f, " {kind} {count}")?;
        }
        Ok(())
    }
}

/// splitmix64.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % limit
    }
}

/// A running child and its output.
struct ChildProcess {
    child: Child,
    lines: Receiver<String>,
    /// The child's standard error, which explains an unexpected exit.
    stderr: File,
}

impl ChildProcess {
    /// Returns the error message for a child that has exited or stopped responding.
    fn exit_report(&mut self) -> String {
        let fate = match self.child.try_wait() {
            Ok(Some(status)) => format!("the child exited ({status}) before it was killed"),
            Ok(None) => format!(
                "the child is running, but has printed nothing for {} s",
                PROGRESS_TIMEOUT.as_secs()
            ),
            Err(error) => error.to_string(),
        };
        let mut stderr = String::new();
        let read = self
            .stderr
            .rewind()
            .and_then(|()| self.stderr.read_to_string(&mut stderr));
        format!("{fate}. On its standard error: {stderr:?} {read:?}")
    }
}

/// Runs the crash cycles of one store.
pub(crate) struct CrashRunner {
    place: DataLocation,
    random: Random,
    kills: Vec<KillMode>,
    model: CrashModel,
    report: CrashReport,
    /// The number of children started so far.
    children_started: u64,
}

/// SIGABRT, with which a child aborts itself at a crash point.
const SIGABRT: i32 = 6;

/// How long to wait for an event that may never happen, such as a rare crash point, before killing the child.
const RARE_EVENT_TIMEOUT: Duration = Duration::from_secs(4);

/// How long to wait for an event that must happen. The timeout is long to allow for a busy machine.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(300);

/// The number of cycles after which the store is replaced by a new one, because a growing state slows down every cycle.
const CYCLES_PER_STORE: u64 = 100;

/// The activity during which a crash point is reached.
#[derive(PartialEq, Eq)]
enum Activity {
    Creating,
    Running,
    Staging,
    Installing,
}

fn activity_of(step: CrashPoint) -> Activity {
    match step {
        CrashPoint::Made | CrashPoint::StateNamed | CrashPoint::JournalNamed => Activity::Creating,
        CrashPoint::RowsWritten | CrashPoint::Built | CrashPoint::BuiltSynced | CrashPoint::Staged => Activity::Staging,
        CrashPoint::Exchange | CrashPoint::Exchanged | CrashPoint::Installed => Activity::Installing,
        _ => Activity::Running,
    }
}

impl CrashRunner {
    pub(crate) fn new(place: DataLocation, seed: u64, kills: Vec<KillMode>) -> CrashRunner {
        CrashRunner {
            place,
            random: Random(seed),
            kills,
            model: CrashModel::default(),
            report: CrashReport::default(),
            children_started: 0,
        }
    }

    pub(crate) fn report(&self) -> CrashReport {
        let (so_far, model) = (&self.report, &self.model);
        CrashReport {
            acknowledged: so_far.acknowledged + model.acknowledged,
            votes: so_far.votes + model.votes_released,
            compared: so_far.compared + model.comparisons,
            installed: so_far.installed + model.installed,
            ..so_far.clone()
        }
    }

    /// Returns a unique number for the next child.
    fn boot(&mut self) -> u64 {
        self.children_started += 1;
        self.children_started
    }

    /// Runs this number of crash cycles, followed by a final start that only checks the store's content. Returns an
    /// error for the first result that contradicts the model.
    pub(crate) fn run(&mut self, cycles: u64) -> Result<(), String> {
        for cycle in 0..cycles {
            if cycle > 0 && cycle % CYCLES_PER_STORE == 0 {
                self.compare()?;
                self.renew();
            }
            let kill = self.kills[usize::try_from(cycle).expect("few") % self.kills.len()];
            self.model.begin();
            let death = match kill {
                KillMode::AtMoment => self.kill_at_random_moment(),
                KillMode::AtStep => self.crash_at_random_point(),
                KillMode::PowerCut => self.cut_power_at_random(),
            };
            let death = death.map_err(|what| format!("cycle {cycle}, {kill:?}: {what}"))?;
            *self.report.kills.entry(death).or_default() += 1;
            self.report.cycles += 1;
            self.drop_unsynced();
            if cycle % 100 == 99 {
                println!("{}", self.report());
            }
        }
        self.compare()
    }

    /// Starts a new store.
    fn renew(&mut self) {
        self.report = self.report();
        self.model = CrashModel::default();
        let directory = self.directory();
        std::fs::remove_dir_all(directory.join("store")).expect("it is there");
        // Sync the removal. Otherwise, files of the old store could reappear after the next power cut.
        let removed = File::open(directory).and_then(|directory| directory.sync_all());
        removed.expect("a working disk");
    }

    /// Starts a child that reports the store's content, and compares that with the model.
    fn compare(&mut self) -> Result<(), String> {
        self.model.begin();
        let compared = self.model.comparisons;
        let mut child = self.start(None, false);
        while self.model.comparisons == compared {
            if !self.read_line(&child, PROGRESS_TIMEOUT)? {
                return Err(format!(
                    "the last child, before it reported its content: {}",
                    child.exit_report()
                ));
            }
        }
        self.kill_child(&mut child).map(|_| ())
    }

    fn kill_at_random_moment(&mut self) -> Result<String, String> {
        let stage = self.random.below(4) == 0;
        let mut child = self.start(None, stage);
        let lines = match self.random.below(3) {
            0 => {
                let moment = Duration::from_micros(self.random.below(60_000));
                std::thread::sleep(moment);
                0
            }
            1 => self.random.below(20),
            // Let the child do up to a few thousand puts. A longer run would test nothing new.
            _ => self.random.below(8_000),
        };
        for _ in 0..lines {
            if !self.read_line(&child, PROGRESS_TIMEOUT)? {
                return Err(child.exit_report());
            }
        }
        self.kill_child(&mut child)?;
        Ok(if lines == 0 {
            "at-start".to_owned()
        } else {
            "in-full-run".to_owned()
        })
    }

    /// Makes the child abort at a random crash point, other than those of a store's creation. For a rarely reached
    /// point, the child aborts at the first occurrence, or at one of the first few.
    fn crash_at_random_point(&mut self) -> Result<String, String> {
        let steps: Vec<CrashPoint> = CrashPoint::ALL
            .into_iter()
            .filter(|step| activity_of(*step) != Activity::Creating)
            .collect();
        let step = steps[usize::try_from(self.random.below(steps.len() as u64)).expect("few")];
        let occurrence = 1 + match step {
            CrashPoint::Commit
            | CrashPoint::Appended
            | CrashPoint::Synced
            | CrashPoint::Released
            | CrashPoint::Persisted => self.soon_or_late(),
            CrashPoint::Apply | CrashPoint::TableWrite | CrashPoint::TableWritten => self.soon_or_late(),
            CrashPoint::Flush | CrashPoint::Flushed => self.random.below(8),
            _ => 0,
        };
        if activity_of(step) == Activity::Installing {
            self.stage()?;
        }
        self.crash_at(step, occurrence)
    }

    fn soon_or_late(&mut self) -> u64 {
        let few = self.random.below(2) == 0;
        self.random.below(if few { 4 } else { 100 })
    }

    pub(crate) fn crash_at(&mut self, step: CrashPoint, occurrence: u64) -> Result<String, String> {
        let mut child = self.start(
            Some(format!("{step:?} {occurrence}")),
            activity_of(step) == Activity::Staging,
        );
        let begun = Instant::now();
        // Creating a store always passes its crash points, so it is safe to wait for them for a long time.
        let timeout = if activity_of(step) == Activity::Creating {
            PROGRESS_TIMEOUT
        } else {
            RARE_EVENT_TIMEOUT
        };
        while begun.elapsed() < timeout && self.read_line(&child, timeout)? {}
        let aborted = self.kill_child(&mut child)?.signal() == Some(SIGABRT);
        Ok(if aborted {
            format!("{step:?}")
        } else {
            "in-full-run".to_owned()
        })
    }

    /// Runs a cycle in which the child stages a snapshot of its own state.
    fn stage(&mut self) -> Result<(), String> {
        let staged = self.model.staged;
        let mut child = self.start(None, true);
        while self.model.staged == staged {
            if !self.read_line(&child, PROGRESS_TIMEOUT)? {
                return Err(format!("before it had staged its state: {}", child.exit_report()));
            }
        }
        self.kill_child(&mut child)?;
        self.drop_unsynced();
        self.model.begin();
        Ok(())
    }

    fn cut_power_at_random(&mut self) -> Result<String, String> {
        let changes = match self.random.below(3) {
            0 => self.random.below(60),
            1 => self.random.below(600),
            _ => self.random.below(6000),
        };
        let stage = self.random.below(4) == 0;
        self.cut_power_after(changes, stage)
    }

    /// Starts a child, and cuts the disk's power after this number of disk modifications.
    pub(crate) fn cut_power_after(&mut self, changes: u64, stage: bool) -> Result<String, String> {
        self.disk().order(&format!("cut {changes}"));
        let mut child = self.start(None, stage);
        while self.read_line_until_power_cut(&child)? {}
        self.kill_child(&mut child)?;
        Ok("power-cut".to_owned())
    }

    pub(crate) fn disk(&mut self) -> &mut FaultyDisk {
        match &mut self.place {
            DataLocation::Disk(disk) => disk,
            DataLocation::Directory(_) => panic!("only a faulty disk can lose power"),
        }
    }

    /// Makes the disk drop all or a random part of its unsynced data, and restores its power.
    pub(crate) fn drop_unsynced(&mut self) {
        let way = self.random.below(4);
        let DataLocation::Disk(disk) = &mut self.place else {
            return;
        };
        if self.kills.contains(&KillMode::PowerCut) {
            disk.order("heal");
        }
        let way = match way {
            0 => "all".to_owned(),
            1 => format!("tail {}", self.children_started),
            _ => format!("scattered {}", self.children_started),
        };
        let losses = disk.order(&format!("forget {way}"));
        let count = |name| FaultyDisk::count(&losses, name);
        self.report.dropped_writes += count("writes");
        self.report.dropped_bytes += count("bytes");
        self.report.torn += count("torn");
        self.report.dropped_names += count("names");
    }

    fn directory(&self) -> PathBuf {
        match &self.place {
            DataLocation::Directory(directory) => directory.clone(),
            DataLocation::Disk(disk) => disk.directory().to_owned(),
        }
    }

    fn start(&mut self, step: Option<String>, stage: bool) -> ChildProcess {
        let boot = self.boot();
        let directory = self.directory();
        std::fs::create_dir_all(&directory).expect("a directory");
        let stderr = tempfile::tempfile().expect("a file");
        let mut command = Command::new(std::env::current_exe().expect("this test"));
        command
            .args(["--exact", "crash::child", "--nocapture"])
            .env(DIRECTORY_VAR, directory)
            .env(BOOT_VAR, boot.to_string())
            .stdout(Stdio::piped())
            .stderr(stderr.try_clone().expect("a second handle"));
        if let Some(step) = step {
            command.env(CRASH_POINT_VAR, step);
        }
        if stage {
            command.env(STAGE_VAR, "1");
        }
        let mut child = command.spawn().expect("the child starts");
        let stdout = child.stdout.take().expect("it is piped");
        let (sender, lines) = sync_channel(1 << 16);
        std::thread::spawn(move || {
            let mut stdout = BufReader::new(stdout);
            let mut line = String::new();
            // An incomplete line was interrupted by the kill, and does not count.
            while stdout.read_line(&mut line).is_ok_and(|bytes| bytes > 0) && line.ends_with('\n') {
                if sender.send(line.trim_end().to_owned()).is_err() {
                    return;
                }
                line.clear();
            }
        });
        ChildProcess { child, lines, stderr }
    }

    /// Reads the child's next output line and checks it against the model. Returns false at the end of the output or
    /// after the timeout.
    fn read_line(&mut self, child: &ChildProcess, timeout: Duration) -> Result<bool, String> {
        match child.lines.recv_timeout(timeout) {
            Ok(line) => {
                if let Some(reason) = line.strip_prefix("ended ") {
                    return Err(format!("the store was refused, or failed: {reason}"));
                }
                self.model.process_line(&line).map(|()| true)
            }
            Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => Ok(false),
        }
    }

    /// Like `read_line`, but tolerates that the child exits with an error if the power has been cut.
    fn read_line_until_power_cut(&mut self, child: &ChildProcess) -> Result<bool, String> {
        match child.lines.recv_timeout(RARE_EVENT_TIMEOUT) {
            Ok(line) if line.starts_with("ended ") => {
                let cut = FaultyDisk::count(&self.disk().order("count"), "cut") == 1;
                if cut {
                    Ok(false)
                } else {
                    Err(format!("with power on: {line}"))
                }
            }
            Ok(line) => self.model.process_line(&line).map(|()| true),
            Err(_) => Ok(false),
        }
    }

    /// Kills the child if it is still running, and processes its remaining output.
    fn kill_child(&mut self, child: &mut ChildProcess) -> Result<ExitStatus, String> {
        // The child may have exited already.
        let _ = child.child.kill();
        let status = child.child.wait().expect("it ended");
        while let Ok(line) = child.lines.recv() {
            if !line.starts_with("ended ") {
                self.model.process_line(&line)?;
            }
        }
        Ok(status)
    }
}

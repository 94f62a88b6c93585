//! One round: a cluster with clients, a time with faults, a time without, and the checks.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorum::NodeId;
use simulator::random::{Concern, Random};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

use crate::cluster::Cluster;
use crate::faults::{Drills, Lives, Migration, Network, Operator, Scene, Score, Tenant};
use crate::key_history::{KeyHistory, Violation};
use crate::plan::{Plan, TENANTS};
use crate::report::Round;
use crate::sabotage::Sabotage;
use crate::seat::State;
use crate::watch_history::{LEASED, WatchHistory};
use crate::wire::{Entry, Link};
use crate::{client, holder, lookout, status_check, watcher};

/// Time for each step of a cluster without faults: a limit that shows whether it recovers, not how fast.
const PATIENCE: Duration = Duration::from_secs(180);
/// Operations that the recovered cluster must complete.
const PROOF: u64 = 50;
const POLL: Duration = Duration::from_millis(100);

const BACK: &str = "a healed cluster works again";
const EQUAL: &str = "all members hold the same";

/// How to play a round.
pub(crate) struct Game<'a> {
    pub(crate) plan: Plan,
    pub(crate) folder: &'a Path,
    pub(crate) synod: &'a Path,
    pub(crate) storm: Duration,
    pub(crate) sabotage: Option<Sabotage>,
    /// True when the user ends the run.
    pub(crate) interrupted: watch::Receiver<bool>,
}

/// Runs the round. The error is a failure of the test itself, such as no free port.
pub(crate) async fn play(game: Game<'_>) -> Result<Round, String> {
    let begun = Instant::now();
    let history = Arc::new(KeyHistory::open(&game.folder.join("history.jsonl"))?);
    let cluster = Arc::new(Cluster::start(game.plan.clone(), game.folder, game.synod)?);
    cluster.first_leader().await?;
    cluster.create_keyspaces().await?;
    cluster.place_reads().await?;
    let score = Arc::new(Score::default());
    let (storm_over, over) = watch::channel(false);
    let (round_over, ended) = watch::channel(false);
    let looking = tokio::spawn(lookout::run(cluster.clone(), history.clone(), ended));
    let mut random = Random::new(game.plan.seed, Concern::Workload);
    let mut clients = client::start(&history, &cluster, &mut random, game.sabotage);
    let watches = Arc::new(WatchHistory::new(history.clone()));
    let (let_go, forgotten) = watch::channel(false);
    let mut random = Random::new(game.plan.seed, Concern::Leases);
    let mut holders = holder::start(&watches, &cluster, &mut random, game.sabotage, &forgotten);
    let mut random = Random::new(game.plan.seed, Concern::Watches);
    let mut watchers = watcher::start(&watches, &cluster, &mut random, game.sabotage);
    let scene = Scene {
        cluster: cluster.clone(),
        history: history.clone(),
        score: score.clone(),
        over,
    };
    let checking_status = tokio::spawn(status_check::run(cluster.clone(), history.clone()));
    drill(&game, &scene).await?;
    history.measure(true);
    let faults = start_faults(&scene, game.plan.seed, game.sabotage);
    storm(&game, &history).await;
    storm_over.send_replace(true);
    checking_status.abort();
    let interrupted = *game.interrupted.borrow();
    if !interrupted && !history.is_spoilt() {
        calm(faults, &scene).await?;
        if !history.is_spoilt() {
            history.finish();
            all_end(&history, &mut clients, "keys were not read").await;
            let_go.send_replace(true);
            all_end(&history, &mut holders, "clients did not let go of their leases").await;
        }
        if !history.is_spoilt() {
            no_leases(&scene).await;
        }
        if !history.is_spoilt()
            && let Some((revision, content)) = compare(&scene, &watches).await
        {
            watches.ends_at(revision);
            all_end(&history, &mut watchers, "not all events were told").await;
            watches.judge(&content);
        }
    }
    round_over.send_replace(true);
    for mut group in [clients, holders, watchers] {
        group.shutdown().await;
    }
    // A panic has printed its reason.
    let _ = looking.await;
    let (tally, violations) = history.close();
    Ok(Round {
        plan: game.plan,
        tally,
        violations,
        told: watches.counts(),
        faults: score.faults(),
        changes: score.changes(),
        traffic: cluster.traffic(),
        length: begun.elapsed(),
        interrupted,
    })
}

/// Runs the drills, unless another kind of check is being sabotaged.
async fn drill(game: &Game<'_>, scene: &Scene) -> Result<(), String> {
    if game.sabotage.is_some_and(|sabotage| sabotage != Sabotage::ForcedLeave) {
        return Ok(());
    }
    let drills = Drills {
        scene: scene.clone(),
        random: Random::new(game.plan.seed, Concern::Faults),
        sabotage: game.sabotage,
    };
    let mut interrupted = game.interrupted.clone();
    tokio::select! {
        done = drills.run() => done,
        Ok(_) = interrupted.wait_for(|interrupted| *interrupted) => Ok(()),
    }
}

type Injector = JoinHandle<Result<(), String>>;

fn start_faults(scene: &Scene, seed: u64, sabotage: Option<Sabotage>) -> Vec<Injector> {
    if sabotage == Some(Sabotage::Rollback) {
        return vec![tokio::spawn(roll_back(scene.clone()))];
    }
    let network = Network {
        scene: scene.clone(),
        random: Random::new(seed, Concern::Network),
    };
    let lives = Lives {
        scene: scene.clone(),
        random: Random::new(seed, Concern::Process),
    };
    let operator = Operator::new(scene.clone(), Random::new(seed, Concern::Operator));
    let mut injectors = vec![
        tokio::spawn(async move {
            network.run().await;
            Ok(())
        }),
        tokio::spawn(lives.run()),
        tokio::spawn(operator.run()),
    ];
    if scene.cluster.plan.in_keyspace {
        let mut random = Random::new(seed, Concern::Disk);
        let tenants = (0..TENANTS.len()).map(|index| Tenant::new(scene.clone(), random.fork(), index, sabotage));
        injectors.extend(tenants.map(|tenant| tokio::spawn(tenant.run())));
        injectors.push(tokio::spawn(Migration::run(scene.clone(), random.fork(), sabotage)));
    }
    injectors
}

/// Waits for the end of the faults: their time is over, a violation is found, or the user ends the run.
async fn storm(game: &Game<'_>, history: &KeyHistory) {
    let begun = Instant::now();
    while begun.elapsed() < game.storm && !history.is_spoilt() && !*game.interrupted.borrow() {
        tokio::time::sleep(POLL).await;
    }
    history.measure(false);
}

/// Ends all faults and finishes the operator's changes; then the cluster must work.
async fn calm(faults: Vec<Injector>, scene: &Scene) -> Result<(), String> {
    let lost = |what: &str| {
        let text = format!("{what} within {PATIENCE:?} after everything was healed");
        scene.history.accuse(Violation::new(BACK, text));
        Ok(())
    };
    let begun = Instant::now();
    for mut injector in faults {
        let left = PATIENCE.saturating_sub(begun.elapsed());
        match tokio::time::timeout(left, &mut injector).await {
            Ok(Ok(done)) => done?,
            Ok(Err(panic)) => return Err(format!("a task that injects faults has failed: {panic}")),
            Err(_) => {
                injector.abort();
                return lost("the changes of operator and tenants did not come to their end");
            }
        }
    }
    let before = scene.history.done();
    while scene.history.done() < before + PROOF && !scene.history.is_spoilt() {
        if begun.elapsed() > PATIENCE {
            return lost("no operations were done");
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

/// Clients finish their operations; the error names unfinished ones.
async fn all_end(history: &KeyHistory, clients: &mut JoinSet<()>, missing: &str) {
    let all = async { while clients.join_next().await.is_some() {} };
    if tokio::time::timeout(PATIENCE, all).await.is_err() {
        let text = format!("{missing} within {PATIENCE:?} after everything was healed");
        history.accuse(Violation::new(BACK, text));
    }
}

/// All keep-alives have stopped, so all leases end.
async fn no_leases(scene: &Scene) {
    let begun = Instant::now();
    loop {
        for node in scene.cluster.nodes_in(&[State::Up]) {
            let port = scene.cluster.port(node);
            if let Some(link) = Link::open(node.0, port).await
                && link.leases().await.is_ok_and(|leases| leases.is_empty())
            {
                return;
            }
        }
        if begun.elapsed() > PATIENCE {
            let text = format!("leases without keep-alives did not end within {PATIENCE:?}");
            return scene.history.accuse(Violation::new(BACK, text));
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Waits until all members are at the same slot with the same content, and compares it with the clients' answers. Returns the
/// store's revision and content.
async fn compare(scene: &Scene, watches: &WatchHistory) -> Option<(i64, Vec<(String, Entry)>)> {
    let (cluster, history) = (&scene.cluster, &scene.history);
    let begun = Instant::now();
    loop {
        let statuses = cluster.client_statuses().await;
        let up = cluster.nodes_in(&[State::Up]).len();
        let first = statuses.first().map(|status| (status.applied, 0));
        if statuses.len() == up
            && statuses
                .iter()
                .all(|status| Some((status.applied, status.lag())) == first)
        {
            let mut contents = Vec::new();
            for status in &statuses {
                let port = cluster.port(NodeId(status.node));
                if let Some(mut link) = Link::open(status.node, port).await
                    && let Ok(content) = link.everything().await
                {
                    contents.push((status.node, content));
                }
            }
            // The last lease may end between these reads: then only some members have applied its end.
            let revision = contents.first().map(|(_, (revision, _))| *revision);
            if contents.len() == up && contents.iter().all(|(_, (other, _))| Some(*other) == revision) {
                let (first, (revision, content)) = contents.swap_remove(0);
                for (node, (_, other)) in &contents {
                    let difference = content.iter().zip(other).find(|(one, another)| one != another);
                    if &content != other {
                        let text = format!("node {first} and node {node} differ, first in {difference:?}");
                        history.accuse(Violation::new(EQUAL, text));
                    }
                }
                let leased = content
                    .iter()
                    .filter_map(|(key, _)| key.strip_prefix(LEASED)?.parse().ok());
                leased.for_each(|lease| watches.finds_key(lease, true));
                history.compare(&content);
                return Some((revision, content));
            }
        }
        if begun.elapsed() > PATIENCE {
            let text = format!("members did not come to the same slot and revision within {PATIENCE:?}");
            history.accuse(Violation::new(BACK, text));
            return None;
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Sabotage of real disks: all are set back to their content of some seconds ago.
async fn roll_back(scene: Scene) -> Result<(), String> {
    let stop_all = || {
        let up = scene.cluster.nodes_in(&[State::Up]);
        for node in &up {
            scene.cluster.seat(*node).kill();
        }
        up
    };
    for back in [false, true] {
        scene.rest(Duration::from_secs(4)).await;
        for node in stop_all() {
            scene.cluster.seat(node).copy_disk(back)?;
            scene.cluster.restart(node, None)?;
        }
    }
    Ok(())
}

//! Tests the controller on simulated links with a buffered bottleneck, a fixed delay and random losses.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::*;

const MTU: u64 = 1400;

struct SimulatedLink {
    /// The bandwidth in bytes per second.
    rate: f64,
    round_trip: Duration,
    /// The new round trip after a route change at the end of the warm-up, or `None` if the route does not change.
    rerouted: Option<Duration>,
    /// The size of the bottleneck's buffer in bytes.
    buffer: f64,
    /// The number of lost packets per thousand.
    loss: u64,
}

/// The congestion controller of a flow.
enum FlowController {
    Rate(Box<RateController>),
    /// Like TCP: grows by one packet per round trip, and shrinks by 30 % after a loss.
    Additive {
        window: f64,
        reduced: Instant,
    },
}

struct Flow {
    control: FlowController,
    in_flight: u64,
    delivered: u64,
    lost: u64,
    waits: bool,
    /// The sum of all delays, for the mean.
    delays: Duration,
    /// For a flow that sends bursts: the size of a burst, and the unsent bytes of the current burst. The next burst
    /// starts when the previous one is acknowledged. `None` means that the flow has unlimited data.
    burst: Option<(u64, u64)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Send(usize),
    Acked(usize, Instant),
    Lost(usize, Instant),
}

impl Flow {
    fn new(control: FlowController) -> Flow {
        Flow {
            control,
            in_flight: 0,
            delivered: 0,
            lost: 0,
            waits: false,
            delays: Duration::ZERO,
            burst: None,
        }
    }

    fn window(&self) -> u64 {
        match &self.control {
            FlowController::Rate(rate) => rate.current_window(),
            FlowController::Additive { window, .. } => *window as u64,
        }
    }

    fn delay(&self) -> Duration {
        self.delays / (self.delivered / MTU).max(1) as u32
    }
}

/// The initial period, which is excluded from the results.
const WARM_UP: Duration = Duration::from_secs(3);

/// Runs flows with unlimited data for some seconds after the warm-up, and returns their results.
fn run(link: &SimulatedLink, controls: Vec<FlowController>, start: Instant, seconds: u64) -> Vec<Flow> {
    simulate(link, controls.into_iter().map(Flow::new).collect(), start, seconds)
}

fn simulate(link: &SimulatedLink, mut flows: Vec<Flow>, start: Instant, seconds: u64) -> Vec<Flow> {
    let mut events: BinaryHeap<Reverse<(Instant, Event)>> =
        (0..flows.len()).map(|at| Reverse((start, Event::Send(at)))).collect();
    let (mut busy, mut random) = (start, 0x2545_f491_4f6c_dd1d_u64);
    let mut warm = true;
    let packet = Duration::from_secs_f64(MTU as f64 / link.rate);
    let mut round_trip = link.round_trip;
    while let Some(Reverse((now, event))) = events.pop() {
        if now.duration_since(start) > WARM_UP + Duration::from_secs(seconds) {
            break;
        }
        if warm && now.duration_since(start) > WARM_UP {
            warm = false;
            round_trip = link.rerouted.unwrap_or(round_trip);
            flows
                .iter_mut()
                .for_each(|flow| (flow.delivered, flow.lost, flow.delays) = (0, 0, Duration::ZERO));
        }
        match event {
            Event::Send(at) => {
                let flow = &mut flows[at];
                let window = flow.window();
                let all_sent = flow.burst.is_some_and(|(_, left)| left < MTU);
                if flow.in_flight + MTU > window || all_sent {
                    flow.waits = true;
                    continue;
                }
                if let Some((_, left)) = &mut flow.burst {
                    *left -= MTU;
                }
                flow.in_flight += MTU;
                random ^= random << 13;
                random ^= random >> 7;
                random ^= random << 17;
                let waiting = busy.saturating_duration_since(now);
                if (random >> 20) % 1000 < link.loss || waiting.as_secs_f64() * link.rate > link.buffer {
                    events.push(Reverse((now + round_trip * 5 / 4 + waiting, Event::Lost(at, now))));
                } else {
                    busy = busy.max(now) + packet;
                    let few = flow.in_flight < u64::from(ACK_THRESHOLD) * MTU;
                    let ack_delay = if few { MAX_ACK_DELAY } else { Duration::ZERO };
                    events.push(Reverse((busy + round_trip + ack_delay, Event::Acked(at, now))));
                }
                // QUIC paces packets at 1.25 windows per round trip.
                let pause = (round_trip + waiting).mul_f64(MTU as f64 / (1.25 * window as f64));
                events.push(Reverse((now + pause, Event::Send(at))));
            }
            Event::Acked(at, sent) => {
                let flow = &mut flows[at];
                flow.in_flight -= MTU;
                flow.delivered += MTU;
                flow.delays += now - sent;
                let limited = flow.burst.is_some_and(|(_, left)| left < MTU);
                if let Some((all, left)) = &mut flow.burst
                    && flow.in_flight == 0
                {
                    *left = *all;
                }
                match &mut flow.control {
                    FlowController::Rate(rate) => rate.acked(now, sent, MTU, limited),
                    FlowController::Additive { window, .. } => *window += (MTU * MTU) as f64 / *window,
                }
            }
            Event::Lost(at, sent) => {
                let flow = &mut flows[at];
                flow.in_flight -= MTU;
                flow.lost += MTU;
                if let Some((_, left)) = &mut flow.burst {
                    *left += MTU;
                }
                match &mut flow.control {
                    FlowController::Rate(rate) => rate.lost(now, sent, MTU),
                    FlowController::Additive { window, reduced } if sent > *reduced => {
                        (*window, *reduced) = ((*window * 0.7).max(2.0 * MTU as f64), now);
                    }
                    FlowController::Additive { .. } => {}
                }
            }
        }
        if let Event::Acked(at, _) | Event::Lost(at, _) = event
            && std::mem::take(&mut flows[at].waits)
        {
            events.push(Reverse((now, Event::Send(at))));
        }
    }
    flows
}

fn rate_based(start: Instant) -> FlowController {
    FlowController::Rate(Box::new(RateController::new(start, 256 << 10, MTU)))
}

fn loss_based(start: Instant) -> FlowController {
    FlowController::Additive {
        window: 14_000.0,
        reduced: start,
    }
}

/// Returns a flow's fraction of the link's bandwidth, and its loss rate.
fn shares(link: &SimulatedLink, flow: &Flow, seconds: u64) -> (f64, f64) {
    let used = flow.delivered as f64 / (link.rate * seconds as f64);
    (used, flow.lost as f64 / (flow.lost + flow.delivered) as f64)
}

fn link(mbit: f64, ms: u64, buffer: f64, loss: u64) -> SimulatedLink {
    let (rate, round_trip) = (mbit * 125_000.0, Duration::from_millis(ms));
    SimulatedLink {
        rate,
        round_trip,
        rerouted: None,
        buffer: rate * round_trip.as_secs_f64() * buffer,
        loss,
    }
}

#[test]
fn random_loss_costs_little_throughput() {
    let start = Instant::now();
    for (mbit, ms, loss) in [(100.0, 70, 10), (100.0, 70, 40), (8.0, 70, 40), (100.0, 204, 40)] {
        let link = link(mbit, ms, 1.0, loss);
        let flow = &run(&link, vec![rate_based(start)], start, 20)[0];
        let (used, lost) = shares(&link, flow, 20);
        println!(
            "{mbit} Mbit/s, {ms} ms, {loss} in 1000: {used:.2} used, {lost:.3} lost, delay {:?}",
            flow.delay()
        );
        assert!(
            used > 0.8,
            "{used:.2} of {mbit} Mbit/s at {ms} ms with {loss} in a thousand lost"
        );
        assert!(lost < loss as f64 / 1000.0 + 0.03, "{lost:.3} lost");
    }
}

#[test]
fn a_long_buffer_stays_nearly_empty() {
    let start = Instant::now();
    let link = link(8.0, 70, 20.0, 0);
    let flow = &run(&link, vec![rate_based(start)], start, 30)[0];
    let (used, _) = shares(&link, flow, 30);
    println!("long: {used:.2} used, {:?}", flow.delay());
    assert!(used > 0.9, "{used:.2} used");
    assert!(
        flow.delay() < link.round_trip * 2,
        "{:?} for a round trip of 70 ms",
        flow.delay()
    );
}

#[test]
fn a_short_buffer_is_not_overrun() {
    let start = Instant::now();
    let link = link(100.0, 70, 0.1, 0);
    let flow = &run(&link, vec![rate_based(start)], start, 20)[0];
    let (used, lost) = shares(&link, flow, 20);
    println!("short: {used:.2} used, {lost:.3} lost");
    assert!(used > 0.8 && lost < 0.08, "{used:.2} used, {lost:.3} lost");
}

#[test]
fn it_shares_a_link_with_a_loss_based_flow() {
    let start = Instant::now();
    for (mbit, buffer) in [(8.0, 1.0), (8.0, 4.0), (100.0, 1.0)] {
        let link = link(mbit, 70, buffer, 0);
        let flows = run(&link, vec![rate_based(start), loss_based(start)], start, 60);
        let (own, other) = (shares(&link, &flows[0], 60).0, shares(&link, &flows[1], 60).0);
        println!("{mbit} Mbit/s, buffer {buffer}: {own:.2} beside {other:.2}");
        assert!(
            own > 0.2 && other > 0.2,
            "{own:.2} beside {other:.2} at {mbit} Mbit/s with a buffer of {buffer}"
        );
    }
}

#[test]
fn two_rate_based_flows_share_a_link() {
    let start = Instant::now();
    let link = link(100.0, 70, 1.0, 5);
    let flows = run(&link, vec![rate_based(start), rate_based(start)], start, 60);
    let (one, other) = (shares(&link, &flows[0], 60).0, shares(&link, &flows[1], 60).0);
    println!("two: {one:.2} and {other:.2}");
    assert!(one > 0.25 && other > 0.25, "{one:.2} beside {other:.2}");
}

#[test]
fn a_fast_and_far_link_is_full_within_seconds() {
    let start = Instant::now();
    let link = link(1000.0, 200, 1.0, 1);
    let flow = &run(&link, vec![rate_based(start)], start, 3)[0];
    let (used, lost) = shares(&link, flow, 3);
    println!("fast and far: {used:.2} used, {lost:.3} lost");
    assert!(used > 0.8, "{used:.2} used");
}

#[test]
fn request_response_bursts_are_sent_at_link_speed() {
    let start = Instant::now();
    for (mbit, least) in [(100.0, 0.85), (20.0, 0.85), (8.0, 0.7)] {
        let link = link(mbit, 70, 1.0, 0);
        let all = 280_000;
        let mut control = RateController::new(start, 256 << 10, MTU);
        control.slow_start = false;
        let mut flow = Flow::new(FlowController::Rate(Box::new(control)));
        flow.burst = Some((all, all));
        let flow = &simulate(&link, vec![flow], start, 20)[0];
        let ideal = all as f64 / (link.round_trip.as_secs_f64() + all as f64 / link.rate);
        let part = flow.delivered as f64 / 20.0 / ideal;
        println!(
            "{mbit} Mbit/s, bursts: {part:.2} of what is possible, {} lost",
            flow.lost / MTU
        );
        assert!(part > least, "{part:.2} of what {mbit} Mbit/s permit");
        assert!(
            flow.lost * 50 < flow.delivered,
            "{} of {} lost",
            flow.lost,
            flow.delivered
        );
    }
}

/// After slow start, the peer's acknowledgement delay alone exceeds the threshold for detecting a queue. The controller
/// must not mistake that delay for queueing.
#[test]
fn a_path_with_few_packets_has_spare_capacity_unless_there_is_a_queue() {
    let (start, round_trip) = (Instant::now(), Duration::from_millis(80));
    for (queue, has_room) in [(0, true), (50, false)] {
        let mut control = RateController::new(start, 256 << 10, MTU);
        (control.slow_start, control.min_rtt) = (false, round_trip);
        let answered = start + round_trip + Duration::from_millis(queue) + MAX_ACK_DELAY;
        control.acked(answered, start, MTU, true);
        assert_eq!(control.has_spare_capacity(), has_room, "with a queue of {queue} ms");
    }
}

/// After an interruption, the window is at its minimum, so the peer delays the acknowledgement of every packet in
/// flight. The window must still grow again.
#[test]
fn throughput_recovers_after_an_interruption() {
    let start = Instant::now();
    let link = link(8.0, 70, 1.0, 5);
    let mut control = RateController::new(start, 256 << 10, MTU);
    (control.slow_start, control.margin, control.min_rtt) = (false, 0.5, link.round_trip);
    control.on_persistent_congestion();
    let flow = &run(&link, vec![FlowController::Rate(Box::new(control))], start, 10)[0];
    let (used, _) = shares(&link, flow, 10);
    println!("interrupted: {used:.2} used");
    assert!(used > 0.8, "{used:.2} used");
}

#[test]
fn throughput_recovers_after_the_round_trip_increases() {
    let start = Instant::now();
    for (mbit, ms) in [(50.0, 200), (50.0, 110), (8.0, 200)] {
        let mut link = link(mbit, 70, 1.0, 5);
        link.rerouted = Some(Duration::from_millis(ms));
        let flow = &run(&link, vec![rate_based(start)], start, 60)[0];
        let (used, _) = shares(&link, flow, 60);
        println!("{mbit} Mbit/s, 70 to {ms} ms: {used:.2} used");
        assert!(used > 0.7, "{used:.2} used of {mbit} Mbit/s after 70 ms became {ms}");
    }
    // A flow that uses a tenth of the link and sends one burst per round trip.
    let mut link = link(100.0, 70, 1.0, 0);
    link.rerouted = Some(Duration::from_millis(200));
    let mut flow = Flow::new(rate_based(start));
    flow.burst = Some((250_000, 250_000));
    let flow = &simulate(&link, vec![flow], start, 60)[0];
    let part = flow.delivered as f64 / 60.0 / (250_000.0 / 0.22);
    assert!(part > 0.7, "{part:.2} of what is possible");
}

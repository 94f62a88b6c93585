use std::future::ready;

use futures_util::FutureExt;
use tokio::time::sleep;

use super::super::ledger::MAX_BYPASSES;
use super::*;

const MIB: usize = 1 << 20;
const LIMIT: usize = 128 * MIB;

fn budget() -> Arc<ResponseBudget> {
    let account = Arc::<MemoryAccount>::default();
    account.set_limit(LIMIT as u64);
    ResponseBudget::new(ResponseMemory::new(account), IntGauge::new("bytes", "bytes").unwrap())
}

fn try_reserve(client: &ClientBudget, bytes: usize) -> Option<Reservation> {
    let mut reservation = client.empty();
    reservation.try_grow_to(bytes).then_some(reservation)
}

/// Makes reservations until there is no more room for one.
fn fill(client: impl Fn() -> ClientBudget, bytes: usize) -> Vec<Reservation> {
    std::iter::from_fn(|| try_reserve(&client(), bytes)).collect()
}

fn respond(budget: &Arc<ResponseBudget>, mebibytes: usize) -> Arc<UnsentResponse> {
    budget
        .client(None)
        .empty()
        .into_response(vec![Bytes::from(vec![0; MIB]); mebibytes])
}

fn assert_unused(budget: &ResponseBudget) {
    let memory = &budget.memory;
    assert_eq!(
        (
            budget.gauge.get(),
            memory.account.used(),
            memory.small_bytes.load(Relaxed)
        ),
        (0, 0, 0)
    );
    assert!(!memory.has_waiters.load(Relaxed));
}

#[test]
fn one_connection_leaves_room_for_the_same_responses_of_others() {
    for bytes in [4096, MIB, 10 * MIB] {
        let budget = budget();
        let greedy = budget.client(None);
        let held = fill(|| greedy.clone(), bytes);
        assert!((LIMIT / 3..=LIMIT / 2 + bytes).contains(&(held.len() * bytes)));
        assert!(try_reserve(&budget.client(None), bytes).is_some());
        drop(held);
        assert_unused(&budget);
    }
}

#[test]
fn many_connections_leave_room_for_smaller_and_larger_responses() {
    let budget = budget();
    let held = fill(|| budget.client(None), 2 * MIB);
    for bytes in [100, MIB / 2, 10 * MIB] {
        assert!(try_reserve(&budget.client(None), bytes).is_some(), "{bytes}");
    }
    assert!(try_reserve(&held[0].client, 100).is_some());
}

#[test]
fn a_reservation_that_cannot_grow_keeps_its_size() {
    let budget = budget();
    let oversized = respond(&budget, 500);
    let mut growing = budget.client(None).empty();
    for bytes in [10, MIB, 20 * MIB] {
        assert!(growing.try_grow_to(bytes) && !growing.try_grow_to(LIMIT));
        assert_eq!(budget.gauge.get() as usize, 500 * MIB + bytes);
    }
    growing.force(LIMIT);
    assert_eq!(budget.memory.account.used() as usize, 500 * MIB + LIMIT);
    drop((oversized, growing));
    assert_unused(&budget);
}

#[tokio::test(start_paused = true)]
async fn thousands_of_reads_wait_within_the_limit() {
    let budget = budget();
    let read = |number: usize| {
        let client = budget.client(None);
        tokio::spawn(async move {
            let _held = client.reserve([1, 2, 5, 70][number % 4] * MIB).await.unwrap();
            assert!(client.budget.gauge.get() as usize <= LIMIT + 70 * MIB);
            sleep(Duration::from_millis(1)).await;
        })
    };
    for read in (0..3000).map(read).collect::<Vec<_>>() {
        read.await.unwrap();
    }
    assert_unused(&budget);
}

#[tokio::test(start_paused = true)]
async fn oversized_responses_take_turns_unless_the_limit_is_raised() {
    let budget = budget();
    let (first, client) = (respond(&budget, 200), budget.client(None));
    let mut waiting = [(); 4].map(|()| Box::pin(client.reserve(LIMIT)));
    assert!(waiting.iter_mut().all(|read| read.now_or_never().is_none()));
    let [cancelled, second, mut third, abandoned] = waiting;
    drop(cancelled);
    (0..150).for_each(|_| drop(first.next()));
    let second = second
        .now_or_never()
        .expect("the remainder of the first fits into the pool");
    assert!(third.as_mut().now_or_never().is_none());
    budget.memory.account.set_limit(10 * LIMIT as u64);
    drop((third.await.unwrap(), first, second, abandoned));
    assert_unused(&budget);
}

#[tokio::test(start_paused = true)]
async fn only_a_stalled_response_is_evicted_and_only_for_a_waiting_read() {
    let budget = budget();
    let (stalled, slow) = (respond(&budget, 200), respond(&budget, 20));
    sleep(2 * STALL_TIMEOUT).await;
    assert!(stalled.next().is_ok());
    let client = budget.client(None);
    let waiting = tokio::spawn(async move { client.reserve(LIMIT).await.is_ok() });
    while !waiting.is_finished() {
        assert!(slow.next().unwrap().is_some());
        sleep(STALL_TIMEOUT / 2).await;
    }
    assert!(waiting.await.unwrap() && stalled.next().is_err() && slow.next().is_ok());
}

#[test]
fn an_estimate_from_a_small_sample_does_not_wait_for_an_oversized_response() {
    let budget = budget();
    let (_oversized, client) = (respond(&budget, 500), budget.client(None));
    assert!(try_reserve(&client, client.cap_estimate(usize::MAX, MIB)).is_some());
    assert_eq!(client.cap_estimate(10 * MIB, MIB), 10 * MIB);
    assert_eq!(client.cap_estimate(LIMIT, LIMIT / 2), LIMIT);
}

#[test]
fn several_stalled_connections_leave_room_for_the_same_response_of_another() {
    let budget = budget();
    let stalled = [(); 5].map(|()| budget.client(None));
    let attempts = stalled.iter().cycle().take(500);
    let _held: Vec<_> = attempts.map(|client| try_reserve(client, MIB)).collect();
    assert!(try_reserve(&budget.client(None), MIB).is_some());
}

#[tokio::test(start_paused = true)]
async fn a_connection_with_unread_responses_lets_some_others_go_first() {
    let budget = budget();
    let (stalled, other) = (budget.client(None), budget.client(None));
    let mut slot = try_reserve(&other, LIMIT);
    let _held = fill(|| stalled.clone(), MIB);
    let mut longest = Box::pin(stalled.reserve(MIB));
    for round in 0..=MAX_BYPASSES {
        let mut later = Box::pin(other.reserve(LIMIT));
        assert!(longest.as_mut().now_or_never().is_none() && later.as_mut().now_or_never().is_none());
        drop(slot);
        slot = later.now_or_never().map(Result::unwrap);
        assert_eq!(slot.is_some(), round < MAX_BYPASSES);
    }
    assert!(longest.now_or_never().is_some());
}

#[tokio::test(start_paused = true)]
async fn frozen_connections_give_way_and_later_get_the_rest_of_their_ranges() {
    let budget = budget();
    let chunks = |size| -> Vec<Bytes> { b"abcdef".chunks(size).map(Bytes::from_static).collect() };
    let frozen = [(); 5].map(|()| budget.client(None));
    let responses = frozen.clone().map(|client| {
        let response = client
            .empty()
            .into_response([vec![vec![0; 20 * MIB].into()], chunks(2)].concat());
        response.allow_resuming(|| Box::new(move || ready(Some(client.empty().into_response(chunks(3)))).boxed()));
        response
    });
    (0..2).for_each(|_| drop(responses[0].next()));
    let mut queued: Vec<_> = frozen
        .iter()
        .cycle()
        .take(50)
        .map(|client| Box::pin(client.reserve(40 * MIB)))
        .collect();
    assert!(queued.iter_mut().all(|read| read.now_or_never().is_none()));
    sleep(RESUMABLE_STALL_TIMEOUT).await;
    assert!(budget.client(None).reserve(40 * MIB).now_or_never().is_some());
    assert!(responses[0].next().is_err());
    let rest = responses[0].clone().resume().await.unwrap();
    assert_eq!(
        Vec::from_iter(std::iter::from_fn(|| rest.next().unwrap())),
        ["c", "def"]
    );
    drop((queued, responses, rest));
    assert_unused(&budget);
}

/// Waits for the overflow slot as an applied write, while a client slowly reads `response`.
async fn reserve_for_write(budget: &Arc<ResponseBudget>, response: &UnsentResponse) -> (Reservation, usize) {
    let client = budget.client(None).for_applied_write(Revision(7));
    let write = tokio::spawn(async move { client.reserve(LIMIT).await.unwrap() });
    let mut chunks = 0;
    while !write.is_finished() {
        chunks += usize::from(response.next().is_ok());
        sleep(RESUMABLE_STALL_TIMEOUT / 3).await;
    }
    (write.await.unwrap(), chunks)
}

#[tokio::test(start_paused = true)]
async fn applied_writes_preempt_a_slow_range_which_still_arrives_completely() {
    let budget = budget();
    let (mut range, reader, again) = (respond(&budget, 200), budget.client(None), budget.clone());
    range.allow_resuming(|| Box::new(move || ready(Some(respond(&again, 200))).boxed()));
    let mut received = 0;
    for _ in 0..3 {
        let mut earlier_read = Box::pin(reader.reserve(LIMIT));
        assert!(earlier_read.as_mut().now_or_never().is_none());
        let (write, chunks) = reserve_for_write(&budget, &range).await;
        assert!(range.next().is_err() && earlier_read.now_or_never().is_none());
        drop(write);
        received += chunks;
        range = range.resume().await.unwrap();
    }
    assert_eq!(received + std::iter::from_fn(|| range.next().unwrap()).count(), 200);
    assert_unused(&budget);
}

#[tokio::test(start_paused = true)]
async fn an_applied_write_preempts_any_read_but_no_other_write() {
    let budget = budget();
    let read = respond(&budget, 200);
    let (first, _) = reserve_for_write(&budget, &read).await;
    assert_eq!(read.next().unwrap_err().applied_at, None);
    let first = first.into_response(vec![Bytes::from(vec![0; MIB]); 200]);
    let _second = reserve_for_write(&budget, &first).await;
    assert!(first.next().is_ok());
}

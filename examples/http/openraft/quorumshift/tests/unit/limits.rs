//! When a node refuses writes, saves a snapshot or holds a request's body.

use axum::body::{Body, to_bytes};
use futures_util::{FutureExt, StreamExt};

use crate::body::Payload;
use crate::capacity::{Capacity, Reading, Shortage};
use crate::compaction::Backlog;

const MIB: u64 = 1 << 20;
const EMPTY: Reading =
    Reading { memory: 0, has_copy: false, free_disk: u64::MAX, next_snapshot: 0 };

fn is_full_at(capacity: &Capacity, percent: u64, has_copy: bool) -> bool {
    capacity.update(Reading { memory: percent * MIB, has_copy, ..EMPTY });
    capacity.shortage() == Some(Shortage::Memory)
}

#[test]
fn node_is_full_until_it_has_clearly_more_room() {
    let capacity = Capacity::new(Some(100 * MIB));
    let verdicts = [44, 46, 44, 39].map(|percent| is_full_at(&capacity, percent, false));
    assert_eq!(verdicts, [false, true, true, false]);
}

#[test]
fn temporary_copy_counts_only_near_the_limit_but_writes_during_it_do() {
    let capacity = Capacity::new(Some(100 * MIB));
    assert!(!is_full_at(&capacity, 30, false));
    assert!(!is_full_at(&capacity, 60, true));
    assert!(is_full_at(&capacity, 90, true));
    assert!(!is_full_at(&capacity, 60, true));
    assert!(capacity.count_write(20 * MIB));
    assert!(is_full_at(&capacity, 80, true));
}

#[test]
fn disk_must_have_room_for_the_next_snapshot() {
    let capacity = Capacity::new(Some(512 * MIB));
    for (next_snapshot, shortage) in [(100 * MIB, None), (190 * MIB, Some(Shortage::Disk))] {
        capacity.update(Reading { free_disk: 200 * MIB, next_snapshot, ..EMPTY });
        assert_eq!(capacity.shortage(), shortage);
    }
}

#[test]
fn large_state_is_not_saved_again_until_the_node_has_rested() {
    let many = Backlog { bytes: 6 * MIB, entries: 30_000 };
    assert!(many.needs_snapshot(MIB, false));
    assert!(!many.needs_snapshot(1000 * MIB, false));
    assert!(many.needs_snapshot(1000 * MIB, true));
    assert!(Backlog { bytes: 32 * MIB, entries: 32 }.needs_snapshot(MIB, false));
    assert!(!Backlog { bytes: MIB, entries: 100 }.needs_snapshot(0, true));
}

#[tokio::test]
async fn large_body_waits_for_the_budget_but_a_small_one_does_not() {
    let capacity = Capacity::new(Some(32 * MIB));
    let read = |bytes: u64| Payload::read(Body::from(vec![0; bytes as usize]), &capacity);
    let (first, _second) = (read(MIB).await.unwrap(), read(MIB).await.unwrap());
    assert!(read(MIB).now_or_never().is_none());
    assert!(read(1000).now_or_never().is_some());
    drop(first);
    assert!(read(MIB).await.is_ok());
}

#[tokio::test]
async fn body_above_its_limit_is_refused_even_if_its_length_is_unknown() {
    let capacity = Capacity::new(Some(128 * MIB));
    let upload = async |mebibytes| {
        let chunks = (0..mebibytes).map(|_| Ok::<_, String>(vec![0; MIB as usize]));
        let body = Body::from_stream(futures_util::stream::iter(chunks));
        let (mut payload, _reservation) = Payload::read(body, &capacity).await.unwrap();
        to_bytes(payload.take().unwrap(), usize::MAX).await
    };
    assert!(upload(8).await.is_ok());
    assert!(upload(9).await.is_err());
    let declared = Payload::read(Body::from(vec![0; 9 * MIB as usize]), &capacity).await;
    assert_eq!(declared.err().unwrap().0, 413);
}

#[tokio::test]
async fn stream_is_sent_again_only_if_its_start_was_recorded() {
    let mut small = Payload::record(Body::from("hello"));
    let mut first = small.take().unwrap().into_data_stream();
    assert_eq!(first.next().await.unwrap().unwrap(), "hello");
    assert_eq!(to_bytes(small.take().unwrap(), usize::MAX).await.unwrap(), "hello");
    assert!(first.next().await.unwrap().is_err());

    let mut large = Payload::record(Body::from(vec![0; MIB as usize]));
    to_bytes(large.take().unwrap(), usize::MAX).await.unwrap();
    assert!(large.take().is_none());
}

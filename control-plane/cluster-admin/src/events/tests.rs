//! Tests of the stream and of the pages, against three nodes that share three logs.
use crate::{
    CallError, Cluster, EventStream, NodeChannel,
    testing::{cluster, message, reply, status},
};
use sealane_wire::v1;
use std::sync::{Arc, Mutex};
use tonic::{Code, Status};

/// The number of events that a node examines for one request.
const PAGE: u64 = 2;

/// What the nodes have replicated. Shard n has the index n - 1.
#[derive(Debug, Default)]
struct State {
    /// The times of each shard's events. Those at odd times do not match the filter.
    logs: [Vec<u64>; 3],
    /// Each shard's leader; 0: none.
    leaders: [u64; 3],
    /// The number of events that have expired in each shard.
    expired: u64,
}

type Shared = Arc<Mutex<State>>;

fn page(state: &State, node: u64, r: &v1::ListShardEventsRequest) -> Result<v1::ShardEvents, Code> {
    let index = r.shard as usize - 1;
    if state.leaders[index] != node {
        return Err(Code::Unavailable);
    }
    let log = &state.logs[index];
    let last = state.logs[index].len() as u64;
    let (start, end, sequences): (u64, u64, Vec<u64>) = if r.newest_first {
        let start = r.position.unwrap_or(last);
        let end = start.saturating_sub(PAGE);
        (start, end, (end + 1..=start).rev().collect())
    } else {
        let start = r.position.unwrap_or(state.expired);
        let end = last.min(start + PAGE);
        (start, end, (start + 1..=end).collect())
    };
    if start < state.expired {
        return Err(Code::OutOfRange);
    }
    let event = |sequence: u64| v1::Event { sequence, at_ms: log[sequence as usize - 1], ..Default::default() };
    let events = sequences.into_iter().map(event);
    Ok(v1::ShardEvents {
        events: events.filter(|e| e.at_ms.is_multiple_of(2)).collect(),
        start,
        end,
        more: if r.newest_first { end > 0 } else { end < last },
    })
}

fn node(id: u64, state: Shared) -> NodeChannel {
    NodeChannel::from_fn(move |request| {
        let state = state.clone();
        async move {
            if request.uri().path().ends_with("/ClusterStatus") {
                let leaders = state.lock().unwrap().leaders;
                let replicas = [1, 2, 3].map(|shard: u32| (shard, leaders[shard as usize - 1], 1));
                return Ok(reply(&status(id, &replicas)));
            }
            let r: v1::ListShardEventsRequest = message(request).await;
            let page = page(&state.lock().unwrap(), id, &r);
            Ok(match page {
                Ok(page) => reply(&page),
                Err(code) => Status::new(code, "no").into_http(),
            })
        }
    })
}

fn three_nodes() -> (Cluster, Shared) {
    let state = Arc::new(Mutex::new(State {
        logs: [vec![2, 8, 20], vec![1, 3, 5, 7, 9, 10, 11], vec![4, 6, 12]],
        leaders: [1, 2, 3],
        expired: 0,
    }));
    (cluster([1, 2, 3].map(|id| node(id, state.clone()))), state)
}

/// The times of the matching events of [`three_nodes`].
const TIMES: [u64; 7] = [2, 4, 6, 8, 10, 12, 20];

fn times(events: &[v1::ListedEvent]) -> Vec<u64> {
    let at_ms = |listed: &v1::ListedEvent| listed.event.as_ref().unwrap().at_ms;
    events.iter().map(at_ms).collect()
}

async fn open(cluster: &Cluster, after: &str, follow: bool) -> EventStream {
    let request = v1::ListEventsRequest { filter: None, after: after.to_owned(), follow };
    cluster.list_events(&request).await.unwrap()
}

/// Reads a stream until it ends or has returned at least `count` events. Returns them with the last
/// cursor.
async fn read(stream: &mut EventStream, count: usize) -> Result<v1::EventBatch, CallError> {
    let mut all = v1::EventBatch::default();
    while all.events.len() < count {
        let Some(batch) = stream.next_batch().await? else {
            break;
        };
        all.events.extend(batch.events);
        all.cursor = batch.cursor;
    }
    Ok(all)
}

async fn read_all(cluster: &Cluster, after: &str) -> Result<v1::EventBatch, CallError> {
    read(&mut open(cluster, after, false).await, usize::MAX).await
}

#[tokio::test(start_paused = true)]
async fn the_cursor_of_each_event_resumes_exactly_behind_it() {
    let (cluster, _) = three_nodes();
    let all = read_all(&cluster, "").await.unwrap();
    assert_eq!(times(&all.events), TIMES);
    for (index, event) in all.events.iter().enumerate() {
        let rest = read_all(&cluster, &event.cursor).await.unwrap();
        assert_eq!(times(&rest.events), TIMES[index + 1..]);
        assert_eq!(rest.cursor, all.cursor);
    }
}

#[tokio::test(start_paused = true)]
async fn a_following_stream_goes_on_without_a_shard_and_catches_up_with_its_next_leader() {
    let (cluster, state) = three_nodes();
    let mut stream = open(&cluster, "", true).await;
    assert_eq!(times(&read(&mut stream, 7).await.unwrap().events), TIMES);
    {
        let mut state = state.lock().unwrap();
        state.leaders[0] = 0;
        state.logs[0].push(22);
        state.logs[1].push(24);
    }
    assert_eq!(times(&read(&mut stream, 1).await.unwrap().events), [24]);
    state.lock().unwrap().leaders[0] = 3;
    assert_eq!(times(&read(&mut stream, 1).await.unwrap().events), [22]);
}

#[tokio::test(start_paused = true)]
async fn a_stream_fails_rather_than_leave_a_gap() {
    let (cluster, state) = three_nodes();
    let all = read_all(&cluster, "").await.unwrap();
    state.lock().unwrap().expired = 3;
    let error = read_all(&cluster, &all.events[0].cursor).await.unwrap_err();
    assert!(matches!(&error, CallError::Refused(s) if s.code() == Code::OutOfRange));
    assert_eq!(times(&read_all(&cluster, "").await.unwrap().events), [10]);
    state.lock().unwrap().leaders[1] = 0;
    for (after, follow) in [("", false), ("", true), (all.cursor.as_str(), true)] {
        let error = read(&mut open(&cluster, after, follow).await, 1).await;
        assert!(matches!(error, Err(CallError::Unreachable(_))), "{error:?}");
    }
}

async fn recent(cluster: &Cluster, token: &str, limit: u32) -> v1::RecentEvents {
    let request = v1::ListRecentEventsRequest { filter: None, limit, page_token: token.to_owned() };
    cluster.list_recent_events(&request).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn pages_list_each_event_once_and_newest_first_while_more_arrive() {
    for limit in [1, 2, 3, 7, 100] {
        let (cluster, state) = three_nodes();
        let mut listed = Vec::new();
        let mut token = String::new();
        loop {
            let page = recent(&cluster, &token, limit).await;
            assert!(page.events.len() <= limit as usize);
            listed.extend(times(&page.events));
            state.lock().unwrap().logs[1].push(100);
            token = page.next_page_token;
            if token.is_empty() {
                break;
            }
        }
        listed.reverse();
        assert_eq!(listed, TIMES, "pages of {limit}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_page_names_the_shard_that_it_lacks() {
    let (cluster, state) = three_nodes();
    state.lock().unwrap().leaders[2] = 0;
    let page = recent(&cluster, "", 0).await;
    assert_eq!(times(&page.events), [20, 10, 8, 2]);
    assert_eq!(page.gaps.unwrap().missing_shards, [3]);
}

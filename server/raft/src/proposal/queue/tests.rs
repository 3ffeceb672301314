use bytes::Bytes;
use metastore_proto::commandpb::command::Request;
use metastore_proto::requests;

use super::*;
use crate::shared_state::waiters::OutcomeReceiver;

const MAX_BYTES: usize = 16 << 20;
const MAX_COST: u64 = MAX_ENTRY_COST;

fn put(key: &'static str, value: &Bytes) -> Command {
    requests::command(Request::Put(requests::put(key, value.clone())))
}

fn push(queue: &Queue, key: &'static str, submitter: Submitter<'_>) -> OutcomeReceiver {
    let (waiter, receiver) = Waiter::new(Instant::now());
    let pushed = queue.push(put(key, &Bytes::new()), waiter, submitter);
    pushed.expect("free capacity");
    receiver
}

/// Takes a batch, and returns its keys.
fn take(queue: &Queue, max_cost: u64) -> String {
    let commands = queue
        .take_batch(max_cost)
        .into_iter()
        .flat_map(|batch| batch.commands);
    let key = |command: Command| match command.request {
        Some(Request::Put(put)) => String::from_utf8_lossy(&put.key).into_owned(),
        other => panic!("{other:?}"),
    };
    commands.map(key).collect()
}

/// Adds commands of one connection until they are rejected, and returns their number.
fn fill(queue: &Queue, flow: &ProposalFlow, value: &Bytes, since: Instant) -> usize {
    let push = || {
        queue.push(
            put("", value),
            Waiter::new(since).0,
            Submitter::Client(flow, 0),
        )
    };
    std::iter::repeat_with(push)
        .take_while(Result::is_ok)
        .count()
}

#[test]
fn limits_the_cost_of_a_batch_but_takes_at_least_one_command() {
    let queue = Queue::new(MAX_BYTES);
    let _waiting = ["1", "2", "3"].map(|key| push(&queue, key, Submitter::Member));
    assert_eq!(
        [1, 1000, 1000].map(|cost| take(&queue, cost)),
        ["1", "23", ""]
    );
}

#[test]
fn the_queue_is_bounded_in_commands_and_bytes() {
    let (flow, since) = (ProposalFlow::default(), Instant::now());
    let queue = Queue::new(MAX_BYTES);
    assert_eq!(
        fill(&queue, &flow, &"short".into(), since),
        MAX_QUEUED_COMMANDS
    );
    let (queue, value) = (Queue::new(MAX_BYTES), vec![0; 1 << 20].into());
    let expected = MAX_BYTES / put("", &value).encoded_len();
    assert_eq!(fill(&queue, &flow, &value, since), expected);
    // However the queue is emptied, it accepts the same number again.
    let limit = Duration::from_secs(1);
    queue.expire(since + limit * 2, limit, |_| ProposeError::Timeout);
    assert_eq!(fill(&queue, &flow, &value, since), expected);
    assert_eq!(take(&queue, 1), "", "none of them has a waiting caller");
    assert_eq!(fill(&queue, &flow, &value, since), expected);
}

#[test]
fn a_full_queue_has_a_bounded_reserve_for_other_connections() {
    let (queue, value) = (Queue::new(MAX_BYTES), vec![0; 1 << 20].into());
    let fill = || fill(&queue, &ProposalFlow::default(), &value, Instant::now());
    assert_eq!([(); 4].map(|()| fill()), [15, 1, 1, 0]);
    let _neighbour = push(&queue, "n", Submitter::Client(&ProposalFlow::default(), 0));
    assert_eq!(take(&queue, MAX_COST), "n");
}

#[test]
fn an_empty_queue_accepts_a_command_of_any_size() {
    let (flow, value) = (ProposalFlow::default(), vec![0; MAX_BYTES * 2].into());
    assert_eq!(
        fill(&Queue::new(MAX_BYTES), &flow, &value, Instant::now()),
        1
    );
}

#[test]
fn a_cancelled_command_is_removed_from_the_queue() {
    let queue = Queue::new(MAX_BYTES);
    drop(push(&queue, "cancelled", Submitter::Member));
    assert_eq!((take(&queue, 1000), queue.len()), (String::new(), 0));
}

#[test]
fn connections_get_equal_shares_of_the_cost() {
    let queue = Queue::new(MAX_BYTES);
    let [large, small, late] = [(); 3].map(|()| ProposalFlow::default());
    // The first command in a lane is charged nothing.
    drop(push(
        &queue,
        "",
        Submitter::Client(&ProposalFlow::default(), 31_000),
    ));
    let _large = [(); 4].map(|()| push(&queue, "L", Submitter::Client(&large, 31_000)));
    let _small = [(); 7].map(|()| push(&queue, "s", Submitter::Client(&small, 10_000)));
    assert_eq!(take(&queue, 55_000), "Lss");
    let _late = push(&queue, "n", Submitter::Client(&late, 0));
    assert_eq!(take(&queue, 115_000), "nssLsssL");
}

/// 24 connections that each keep two commands waiting.
struct BusyLane {
    queue: Queue,
    work: u64,
    flows: [ProposalFlow; 24],
    waiting: Vec<OutcomeReceiver>,
}

impl BusyLane {
    const KEYS: &str = "abcdefghijklmnopqrstuvwx";

    fn new(work: u64) -> Self {
        let mut lane = Self {
            queue: Queue::new(MAX_BYTES),
            work,
            flows: Default::default(),
            waiting: Vec::new(),
        };
        (0..48).for_each(|index| lane.refill(index % 24));
        lane
    }

    fn refill(&mut self, index: usize) {
        let submitter = Submitter::Client(&self.flows[index], self.work);
        self.waiting
            .push(push(&self.queue, &Self::KEYS[index..=index], submitter));
    }

    /// Serves a command of another connection, and returns the number of commands that were served before it.
    fn serve(&mut self, flow: &ProposalFlow, work: u64) -> usize {
        let _waiting = push(&self.queue, "!", Submitter::Client(flow, work));
        let mut ahead = 0;
        while let Some(index) = Self::KEYS.find(&take(&self.queue, 1)) {
            self.refill(index);
            ahead += 1;
        }
        ahead
    }
}

#[test]
fn a_large_command_delays_the_next_one_by_at_most_one_pass_through_the_lane() {
    for (usual, large) in [(200_000, 25_000_000), (100, 60_000)] {
        let mut lane = BusyLane::new(usual);
        let flow = ProposalFlow::default();
        for work in [large, usual, large, large, usual] {
            let ahead = lane.serve(&flow, work);
            assert!(ahead <= 48, "{ahead} commands of {usual} were ahead");
        }
    }
}

#[test]
fn commands_that_were_never_proposed_leave_no_debt() {
    let mut lane = BusyLane::new(200_000);
    let flow = ProposalFlow::default();
    drop([(); 100].map(|()| push(&lane.queue, "?", Submitter::Client(&flow, 200_000))));
    lane.queue
        .expire(Instant::now(), Duration::MAX, |_| ProposeError::Timeout);
    assert_eq!(lane.serve(&flow, 200_000), 24);
}

#[test]
fn own_commands_go_first_and_expensive_ones_take_turns_with_cheap_ones() {
    let queue = Queue::new(MAX_BYTES);
    let [flood, neighbour] = [(); 2].map(|()| ProposalFlow::default());
    let _flood = [(); 3].map(|()| push(&queue, "E", Submitter::Client(&flood, MAX_COST)));
    assert_eq!(take(&queue, MAX_COST), "E");
    let _waiting = [Submitter::Client(&neighbour, 0), Submitter::Member]
        .into_iter()
        .zip(["n", "o"])
        .map(|(submitter, key)| push(&queue, key, submitter))
        .collect::<Vec<_>>();
    assert_eq!([(); 2].map(|()| take(&queue, MAX_COST)), ["o", "n"]);
    let _next = push(&queue, "n", Submitter::Client(&neighbour, 0));
    assert_eq!([(); 3].map(|()| take(&queue, MAX_COST)), ["E", "n", "E"]);
}

#[test]
fn decisions_of_a_leader_have_separate_entries() {
    use Submitter::{Leader, Member};
    let queue = Queue::new(MAX_BYTES);
    drop(push(&queue, "cancelled", Leader(6)));
    let _waiting = [Member, Member, Leader(7), Leader(8), Member]
        .map(|submitter| push(&queue, "v", submitter));
    let batches = std::iter::from_fn(|| queue.take_batch(1000));
    let batches: Vec<_> = batches
        .map(|batch| (batch.term, batch.commands.len()))
        .collect();
    assert_eq!(batches, [(None, 2), (Some(7), 1), (Some(8), 1), (None, 1)]);
}

#[test]
fn drops_only_decisions_of_other_terms() {
    let queue = Queue::new(MAX_BYTES);
    let submitters = [
        Submitter::Leader(7),
        Submitter::Member,
        Submitter::Leader(8),
    ];
    let mut queued = submitters.map(|submitter| push(&queue, "v", submitter));
    let bytes = queue.queued.lock().bytes;
    queue.drop_other_terms(Some(8));
    assert_eq!(queue.len(), 2);
    assert_eq!(queue.queued.lock().bytes, bytes / 3 * 2);
    queue.drop_other_terms(None);
    let is_ended = |receiver: &mut OutcomeReceiver| {
        matches!(receiver.try_recv(), Ok(Err(ProposeError::TermEnded)))
    };
    assert_eq!(queued.each_mut().map(is_ended), [true, false, true]);
    let remaining = queue.take_batch(1000).expect("the command without a term");
    assert_eq!((remaining.term, remaining.commands.len()), (None, 1));
}

#[test]
fn commands_that_were_not_appended_are_returned_to_the_front() {
    let (queue, flow) = (Queue::new(MAX_BYTES), ProposalFlow::default());
    let _waiting = ["1", "2"].map(|key| push(&queue, key, Submitter::Client(&flow, 0)));
    queue.put_back(queue.take_batch(1).expect("a batch"));
    assert_eq!([(); 2].map(|()| take(&queue, 1000)), ["1", "2"]);
    assert_eq!(queue.queued.lock().bytes, 0);
}

//! Evens out the gRPC connections of the voters after one of them has started or recovered.
//!
//! Each node moves only its own excess. Clients choose their next node, and may have no other. The
//! work after each recovery is therefore bounded, and ends when moving clients has no effect.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Server;
use crate::domain::cluster::grpc_connections::CONNECTION_SHARE;
use crate::domain::operation::peer_query::ConnectionShare;

/// Interval between rounds, in which the clients of the previous round reconnect.
const ROUND_INTERVAL: Duration = Duration::from_secs(5);
/// Time for which all voters must have served. A rolling restart may not be over before.
const SETTLE_TIME: Duration = Duration::from_secs(15);
/// Time after a recovery at which rebalancing ends.
const MAX_DURATION: Duration = Duration::from_mins(10);
/// Smallest difference between two nodes that is worth a reconnect.
const MIN_DIFFERENCE: usize = 4;
/// Maximum number of connections that a node moves in one round.
const MAX_BATCH: usize = 500;
/// Number of consecutive rounds in which no peer gains a connection, after which a node gives up.
const MAX_FUTILE_ROUNDS: u32 = 3;

/// This node's progress since the last recovery of a voter.
#[derive(Debug, Default)]
struct RebalanceProgress {
    moved: usize,
    futile_rounds: u32,
    /// The number of connections of all voters in the previous round.
    total: usize,
    /// Whether clients may have connected while a voter was unavailable.
    is_needed: bool,
    /// The peers' connection counts before the previous round, if it moved any connection.
    before: Option<BTreeMap<u64, usize>>,
}

impl RebalanceProgress {
    /// Returns the number of connections that node `local` moves in this round.
    fn next_batch(&mut self, local: u64, voters: &[ConnectionShare]) -> usize {
        let Some(newest) = voters.iter().min_by_key(|it| it.serving_for) else { return 0 };
        let total: usize = voters.iter().map(|it| it.connections).sum();
        let arrived = total.saturating_sub(std::mem::replace(&mut self.total, total));
        if !(SETTLE_TIME..MAX_DURATION).contains(&newest.serving_for) {
            *self = Self { total, ..Self::default() };
            return 0;
        }
        // In a new cluster, the distribution is the clients' own choice.
        let max_age = newest.serving_for + CONNECTION_SHARE.timeout;
        self.is_needed |=
            newest.has_restarted || voters.iter().any(|it| it.oldest_connection > max_age);
        let mut peers: BTreeMap<_, _> = voters.iter().map(|it| (it.node, it.connections)).collect();
        let own = peers.remove(&local).unwrap_or_default();
        if let Some(before) = self.before.take() {
            let has_gained = peers.iter().any(|(id, count)| Some(count) > before.get(id));
            self.futile_rounds = if has_gained { 0 } else { self.futile_rounds + 1 };
        }
        let average = total.div_ceil(voters.len());
        let tolerance = average / 20;
        // While clients are still returning, the shares are not final, and a client that is moved
        // would have to wait behind them.
        if arrived > tolerance.max(MIN_DIFFERENCE) {
            return 0;
        }
        let is_overloaded =
            own > average + tolerance && peers.values().any(|count| count + MIN_DIFFERENCE <= own);
        if !self.is_needed || !is_overloaded || self.futile_rounds >= MAX_FUTILE_ROUNDS {
            return 0;
        }
        let batch = (own / 10).clamp(2, MAX_BATCH).min(own - average);
        // Behind a load balancer some clients return, so allow more moves than the excess.
        let batch = batch.min((2 * total).saturating_sub(self.moved));
        self.moved += batch;
        self.before = Some(peers);
        batch
    }
}

impl Server {
    /// Returns this node's share of the connections, or `None` if it is not ready.
    pub(crate) fn connection_share(&self) -> Option<ConnectionShare> {
        let node = &self.app.node;
        let serving_for = node.serving_for()?;
        let all = self.registered_connections();
        Some(ConnectionShare {
            node: node.id(),
            connections: all.len(),
            oldest_connection: all
                .iter()
                .map(|it| it.opened_at.elapsed())
                .max()
                .unwrap_or_default(),
            serving_for,
            has_restarted: node.naming().local_set().epoch > 1,
        })
    }
}

/// Returns the shares of all voters, or `None` if one is not ready or cannot report its share.
async fn voter_shares(server: &Server) -> Option<Vec<ConnectionShare>> {
    let node = &server.app.node;
    let shares = CONNECTION_SHARE.query_all(node, ()).await.responses;
    let voters = node.status().members.into_iter().filter(|member| member.is_voter);
    voters.map(|voter| shares.iter().flatten().find(|it| it.node == voter.id).copied()).collect()
}

pub(super) async fn run(server: Server) {
    let mut progress = RebalanceProgress::default();
    loop {
        sleep(ROUND_INTERVAL).await;
        let Some(voters) = voter_shares(&server).await else { continue };
        let count = progress.next_batch(server.app.node.id(), &voters);
        if count == 0 {
            continue;
        }
        tracing::info!(count, "rebalancing gRPC connections");
        // Take the connections from before the recovery first, so that few clients move twice.
        // Leave those in random order, because the oldest may all have only this node's address.
        let recovered = voters.iter().map(|it| it.serving_for).min().unwrap_or_default();
        let mut all = server.registered_connections();
        let now = Instant::now();
        // The Python SDK renews its subscriptions only up to 30 s after a reconnect.
        all.retain(|it| it.moving_since().is_none() && !it.is_client(&["Nacos-Python-Client"]));
        all.sort_by_key(|it| recovered.saturating_sub(now - it.opened_at));
        for connection in all.iter().take(count) {
            server.redirect_client(connection, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shares(counts: [usize; 3], round: u32, has_restarted: bool) -> [ConnectionShare; 3] {
        [0, 1, 2].map(|at| ConnectionShare {
            node: at as u64,
            connections: counts[at],
            oldest_connection: Duration::ZERO,
            serving_for: ROUND_INTERVAL * round,
            has_restarted,
        })
    }

    /// Runs 20 minutes of rounds. `target` maps a node and the number of a move to the client's
    /// next node. Returns the final counts and the number of moves.
    fn run(
        mut counts: [usize; 3],
        has_restarted: bool,
        target: fn(usize, usize) -> usize,
    ) -> ([usize; 3], usize) {
        let mut nodes = <[RebalanceProgress; 3]>::default();
        let mut moves = 0;
        for round in 0..240 {
            let shares = shares(counts, round, has_restarted);
            for (at, node) in nodes.iter_mut().enumerate() {
                let batch = node.next_batch(at as u64, &shares);
                assert!(batch <= (counts[at] / 10).max(2) && (batch == 0 || round < 40));
                for _ in 0..batch {
                    counts[at] -= 1;
                    counts[target(at, moves)] += 1;
                    moves += 1;
                }
            }
        }
        (counts, moves)
    }

    #[test]
    fn counts_converge_with_server_list_and_load_balancer() {
        let targets: [fn(usize, usize) -> usize; 2] = [|at, _| (at + 1) % 3, |_, nth| nth % 3];
        for target in targets {
            for start in [[3000, 0, 0], [1500, 1500, 0], [0, 2300, 700]] {
                let (counts, moves) = run(start, true, target);
                assert!(counts.iter().all(|count| (900..=1050).contains(count)), "{counts:?}");
                assert!(moves <= 3300, "{start:?}: {moves}");
            }
        }
    }

    #[test]
    fn node_gives_up_when_clients_have_one_address() {
        assert_eq!(run([100, 0, 0], true, |at, _| at), ([100, 0, 0], 30));
    }

    #[test]
    fn rebalancing_waits_for_a_reconnect_storm_but_not_for_ordinary_growth() {
        let mut node = RebalanceProgress::default();
        for round in 0..=10 {
            let counts = [700, 400, 400].map(|rate| rate * round as usize);
            assert_eq!(node.next_batch(0, &shares(counts, round, true)), 0, "{round}");
        }
        assert_eq!(node.next_batch(0, &shares([7050, 4050, 4050], 11, true)), MAX_BATCH);
    }

    #[test]
    fn new_cluster_moves_nothing() {
        assert_eq!(run([100, 0, 0], false, |_, _| 1).1, 0);
    }
}

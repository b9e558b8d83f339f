//! Property test: registries converge after random operations on several nodes.

use proptest::prelude::*;

use super::*;

#[derive(Debug, Clone)]
enum Step {
    Register(usize, u16),
    Deregister(usize, u16),
    Heartbeat(usize, u16),
    Pull(usize, usize),
    Advance(u64),
    Restart(usize),
}

fn step() -> impl Strategy<Value = Step> {
    let node = 0..3usize;
    let port = 80..84u16;
    prop_oneof![
        4 => (node.clone(), port.clone()).prop_map(|(node, port)| Step::Register(node, port)),
        2 => (node.clone(), port.clone()).prop_map(|(node, port)| Step::Deregister(node, port)),
        2 => (node.clone(), port).prop_map(|(node, port)| Step::Heartbeat(node, port)),
        6 => (node.clone(), node.clone()).prop_map(|(to, from)| Step::Pull(to, from)),
        2 => (1..20u64).prop_map(Step::Advance),
        1 => node.prop_map(Step::Restart),
    ]
}

proptest! {
    /// After any sequence of steps, synced nodes converge and instances without heartbeats expire.
    #[test]
    fn registries_converge_after_random_steps(steps in prop::collection::vec(step(), 0..60)) {
        let mut cluster = TestCluster::new(3);
        let mut epoch = 1;
        for step in steps {
            match step {
                Step::Register(node, port) => cluster.register(node, "s", port),
                Step::Deregister(node, port) => cluster.deregister(node, "s", port),
                Step::Heartbeat(node, port) => drop(cluster.heartbeat(node, "s", port)),
                Step::Pull(to, from) if to != from => cluster.pull(to, from),
                Step::Pull(..) => {}
                Step::Advance(seconds) => cluster.advance(seconds),
                Step::Restart(node) => {
                    epoch += 1;
                    cluster.nodes[node] = registry(node as u64 + 1, epoch);
                }
            }
        }
        cluster.pull_all();
        let now = cluster.now + Duration::from_secs(200);
        for node in &cluster.nodes {
            node.sweep_orphans(now, &ORPHAN_POLICY, &NoFaults);
        }
        prop_assert_eq!(cluster.visible_ports(0, "s"), cluster.visible_ports(1, "s"));
        prop_assert_eq!(cluster.visible_ports(1, "s"), cluster.visible_ports(2, "s"));
        cluster.now = now;
        cluster.advance(1);
        cluster.pull_all();
        for node in 0..3 {
            prop_assert_eq!(cluster.visible_ports(node, "s"), Vec::<i32>::new());
        }
        prop_assert!(cluster.now > cluster.start);
    }
}

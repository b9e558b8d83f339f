//! What this node does for services beside answering: it checks persistent instances ([`probe`]),
//! tells subscribers of changes ([`subscribe`], those of 1.x over [`udp`]), remembers the bodies of its
//! answers ([`info`]), and forgets what was said of instances that went ([`forget`]). Ephemeral
//! instances of other nodes are kept up by the raft crate (`instances`).

pub(crate) mod forget;
pub(crate) mod info;
pub(crate) mod probe;
pub(crate) mod reach;
pub(crate) mod subscribe;
pub(crate) mod udp;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::naming::ServiceKey;
use quorate_core::time::Revision;
use quorate_core::watch::KeyFeed;
use quorate_raft::node::Node;
use tokio::time::Instant;

use self::info::Bodies;
use self::reach::ProbeReach;
use self::subscribe::Subscriptions;
use self::udp::Udp;
use crate::machine::Cpu;
use crate::metrics::Metrics;
use crate::operations::naming::switches::{self, Switches};
use crate::operations::naming::{NamingError, agreed};
use crate::operations::news::News;

/// What can be chosen.
#[derive(Debug, Clone)]
pub(crate) struct NamingSettings {
    /// After a push of a service's list, changes wait for so long and go out together.
    pub(crate) merge_window: Duration,
    /// How long a write waits for its majority.
    pub(crate) deadline: Duration,
    /// Where instances are checked.
    pub(crate) reach: ProbeReach,
}

/// Shared by all who serve.
#[derive(Debug)]
pub(crate) struct Naming {
    node: Node,
    metrics: Arc<Metrics>,
    pub(crate) settings: NamingSettings,
    pub(crate) bodies: Bodies,
    pub(crate) subscriptions: Subscriptions,
    udp: Arc<Udp>,
    pub(crate) cpu: Cpu,
    /// For those who watch patterns of services.
    pub(crate) feed: KeyFeed<ServiceKey>,
    /// For pages that wait for news.
    pub(crate) news: Arc<News>,
    switches: Mutex<(Option<Revision>, Arc<Switches>)>,
    is_stopping: AtomicBool,
}

impl Naming {
    pub(crate) fn new(node: Node, metrics: Arc<Metrics>, settings: NamingSettings) -> Self {
        let news = Arc::new(News::new(node.clone()));
        // The store alone: the node holds the registry, which holds this.
        let store = Arc::clone(node.store());
        node.naming()
            .heed(Box::new(move |key, instance| agreed::metadata_of(&store, key, instance)));
        Self {
            node,
            metrics,
            settings,
            bodies: Bodies::default(),
            subscriptions: Subscriptions::default(),
            udp: Arc::default(),
            cpu: Cpu::default(),
            feed: KeyFeed::default(),
            news,
            switches: Mutex::default(),
            is_stopping: AtomicBool::new(false),
        }
    }

    /// The switches of this moment: read again only when they were written since.
    pub(crate) fn switches(&self) -> Arc<Switches> {
        let at = self.node.store().written(&switches::CELL);
        let mut held = self.switches.lock();
        if held.0 != at {
            *held = (at, Arc::new(switches::read(&self.node)));
        }
        Arc::clone(&held.1)
    }

    /// Changes a switch at this node alone, until the cluster agrees upon others.
    pub(crate) fn set_switch_here(&self, entry: &str, value: &str) -> Result<(), NamingError> {
        let mut changed = (*self.switches()).clone();
        changed.set(entry, value)?;
        self.switches.lock().1 = Arc::new(changed);
        Ok(())
    }

    fn deadline(&self) -> Instant {
        Instant::now() + self.settings.deadline
    }

    pub(crate) fn is_settled(&self) -> bool {
        self.node.is_settled()
    }

    /// Waits until lists can be believed: not long after a start.
    pub(crate) async fn settled(&self, deadline: Instant) {
        self.node.settled(deadline).await;
    }

    /// The process ends: what its connections registered is left to the other nodes, where their
    /// clients come back to it.
    pub(crate) async fn stop(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        self.node.save_instances().await;
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::SeqCst)
    }
}

/// Sets once a second what follows from the switches, and the figures.
pub(crate) async fn tend(naming: Arc<Naming>) {
    let mut ticks = tokio::time::interval(Duration::from_secs(1));
    loop {
        ticks.tick().await;
        naming.cpu.look();
        let node = &naming.node;
        node.naming().expire(naming.switches().health_check_enabled);
        let subscribers = naming.subscriptions.count();
        naming.metrics.sample_naming(&node.naming().counts(), subscribers, node.held_back());
    }
}

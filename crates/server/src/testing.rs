//! The internals that this repository's tests, benchmarks and fuzz targets call. They can change in
//! any release.

/// The server's decisions about ephemeral instances and their clients, for the simulation.
pub mod discovery {
    use quorate_core::naming::{ClientId, Instance, InstanceAddress, RegistryTime, ServiceKey};
    use quorate_raft::node::Node;

    pub use crate::api::grpc::disconnect::{
        ClosedConnection, DETECTION_TIMEOUT, IDLE, RESET_TIMEOUT,
    };
    pub use crate::api::grpc::failover::{GrpcFailover, TrackedConnection};
    pub use crate::api::grpc::overload::{RejectionFormat, THROTTLE, naming_rejection};
    pub use crate::api::http_failover::HttpFailover;
    use crate::auth::{Allowed, Write};
    use crate::domain::discovery::connection_instances;
    use crate::domain::discovery::instances::{self, RegistrationKind};

    /// Returns a key of the simulation, whose nodes have no access control.
    fn allowed(service: &ServiceKey) -> Allowed<Write, ServiceKey> {
        Allowed::unchecked(service.clone())
    }

    /// Registers an instance, and returns whether the node accepted it.
    pub fn register(node: &Node, service: &ServiceKey, client: &ClientId, it: Instance) -> bool {
        instances::register(
            node,
            &allowed(service),
            client,
            Box::new([it]),
            RegistrationKind::Single,
        )
        .is_ok()
    }

    /// Deregisters an address on a gRPC connection that has no instance of the service.
    pub fn deregister_previous(
        node: &Node,
        service: &ServiceKey,
        client: &ClientId,
        address: &InstanceAddress,
        connected_at: RegistryTime,
    ) {
        let key = allowed(service);
        connection_instances::deregister_previous(node, &key, client, address, connected_at);
    }

    /// Records a heartbeat that does not describe its instance, and returns whether it is known.
    pub fn beat(node: &Node, service: &ServiceKey, ip: &str, port: u16) -> bool {
        instances::beat(node, &allowed(service), ip, port, None, 0).is_ok_and(|it| it.is_known)
    }
}

/// One entry point for each of the server's targets in `tests/fuzz`.
pub mod fuzz {
    pub use crate::api::grpc::http2::fuzz as http2;
    pub use crate::api::http::nacos::config::listening_configs::fuzz_listening_configs as listening_configs;
    pub use crate::codec::archive::fuzz as archive;
    pub use crate::codec::form::fuzz_form as form;
    pub use crate::codec::json_export::fuzz as json_export;
    pub use crate::codec::lenient_json::fuzz as lenient_json;
    pub use crate::codec::properties::fuzz as properties;
    pub use crate::codec::sql::fuzz as sql_dump;
    pub use crate::document::fuzz::{fuzz as document, fuzz_long_keys as long_keys};
    pub use crate::document::readers::fuzz as pitfalls;
    pub use crate::domain::config::masking::view::fuzz as masked_view;
    pub use crate::domain::config::promotion::comparison::fuzz as promotion;
    pub use crate::domain::discovery::health_check::mysql::fuzz as mysql_check;

    /// Compares the HPACK decoder with an independent one on the header blocks of one connection.
    #[cfg(any(test, fuzzing))]
    pub fn hpack(blocks: &[&[u8]]) {
        let blocks: Vec<_> = blocks.iter().map(|block| block.to_vec()).collect();
        crate::api::grpc::http2::hpack_comparison::compare(&blocks);
    }
}

/// Permission matching, for the benchmarks.
pub mod permissions {
    pub use crate::auth::permissions::{Action, PermissionSet, ResourceKind, ResourcePath};
}

/// The properties parser, for the comparison with Java.
pub mod properties {
    pub use crate::codec::properties::{PropertiesError, Property, parse};
}

/// The rollout state machine, for the simulation.
pub mod rollout {
    pub use crate::domain::policy::strategy::step::{OnUnknown, RolloutStep, StepSelector};
    pub use crate::domain::policy::strategy::timing::RolloutTiming;
    pub use crate::domain::rollout::decision::{
        DecisionContext, SampleHistory, SampleSummary, SampleVerdict, StartConditions,
        StartDecision, StepDecision, WaitReason, decide_start, decide_step,
    };
    pub use crate::domain::rollout::effects::RolloutContents;
    pub use crate::domain::rollout::progress::{
        CohortSelection, PauseReason, RolloutProgress, RolloutState, Transition,
    };
}

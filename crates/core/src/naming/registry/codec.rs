//! Protobuf encoding of registry deltas (`proto/instances.proto`).

use std::sync::Arc;

use prost::Message as _;

use super::node_records::{Delta, SetId};
use super::{RecordData, Registration};
use crate::naming::instance::{Instance, InstanceAddress, InstanceId, Metadata};
use crate::naming::key::{ClientId, ServiceKey};
use crate::proto::RecordError;

/// The types generated from `proto/instances.proto`.
#[expect(unreachable_pub, reason = "generated")]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/quorate.instances.rs"));
}

impl Delta {
    /// Encodes the delta.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let records = self.records.iter().map(|record| record_to_wire(record)).collect();
        let delta = generated::Delta {
            node: self.set.node,
            epoch: self.set.epoch,
            since: self.since,
            upto: self.upto,
            version: self.version,
            purged: self.purged,
            digest: self.digest,
            clock_us: self.clock_us,
            records,
        };
        delta.encode_to_vec()
    }

    /// Decodes the output of [`Delta::encode`].
    ///
    /// # Errors
    /// Returns [`RecordError`] if the bytes are not a valid delta.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        if bytes.is_empty() {
            return Err(RecordError::Field("delta"));
        }
        let delta = generated::Delta::decode(bytes)?;
        let records = delta.records.into_iter().map(record_from_wire);
        Ok(Self {
            set: SetId { node: delta.node, epoch: delta.epoch },
            since: delta.since,
            upto: delta.upto,
            version: delta.version,
            purged: delta.purged,
            records: records.collect::<Result<_, _>>()?,
            digest: delta.digest,
            clock_us: delta.clock_us,
        })
    }
}

fn record_to_wire(record: &Registration) -> generated::Record {
    let (is_tombstone, addresses, instances) = match &record.data {
        RecordData::Live(instances) => {
            (false, Vec::new(), instances.iter().map(instance_to_wire).collect())
        }
        RecordData::Tombstone(addresses) => {
            (true, addresses.iter().map(address_to_wire).collect(), Vec::new())
        }
    };
    generated::Record {
        service: record.service.as_str().to_owned(),
        client: record.client.as_str().to_owned(),
        version: record.version,
        stamp: record.timestamp,
        is_gone: is_tombstone,
        places: addresses,
        instances,
    }
}

fn record_from_wire(record: generated::Record) -> Result<Arc<Registration>, RecordError> {
    let published = if record.is_gone {
        let addresses = record.places.into_iter().map(address_from_wire);
        RecordData::Tombstone(addresses.collect::<Result<_, _>>()?)
    } else {
        let instances = record.instances.into_iter().map(instance_from_wire);
        RecordData::Live(instances.collect::<Result<_, _>>()?)
    };
    let service = ServiceKey::from_record(&record.service);
    Ok(Arc::new(Registration {
        service: service.map_err(|_| RecordError::Field("service"))?,
        client: ClientId::for_connection(&record.client),
        version: record.version,
        timestamp: record.stamp,
        data: published,
    }))
}

/// Copies a string. `to_string` on a `Box<str>` would use the slower formatting machinery.
fn text(text: &str) -> String {
    text.to_owned()
}

fn port_from_wire(port: u32) -> Result<u16, RecordError> {
    u16::try_from(port).map_err(|_| RecordError::Field("port"))
}

fn address_to_wire(address: &InstanceAddress) -> generated::Place {
    let InstanceAddress { ip, port, cluster } = address;
    generated::Place { ip: text(ip), port: (*port).into(), cluster: text(cluster) }
}

fn address_from_wire(address: generated::Place) -> Result<InstanceAddress, RecordError> {
    let generated::Place { ip, port, cluster } = address;
    Ok(InstanceAddress { ip: ip.into(), port: port_from_wire(port)?, cluster: cluster.into() })
}

fn instance_to_wire(instance: &Instance) -> generated::Instance {
    let (id_kind, given_id) = match &instance.id {
        InstanceId::Absent => (0, String::new()),
        InstanceId::Simple => (1, String::new()),
        InstanceId::NoCluster => (2, String::new()),
        InstanceId::Given(id) => (3, text(id)),
    };
    let strings = instance.metadata.iter().flat_map(|(name, value)| [name, value]);
    generated::Instance {
        ip: text(&instance.ip),
        port: instance.port.into(),
        cluster: instance.cluster.as_deref().map(str::to_owned),
        weight: instance.weight,
        is_disabled: !instance.enabled,
        is_unhealthy: !instance.healthy,
        metadata: strings.map(str::to_owned).collect(),
        id_kind,
        given_id,
    }
}

fn instance_from_wire(instance: generated::Instance) -> Result<Instance, RecordError> {
    let id = match instance.id_kind {
        0 => InstanceId::Absent,
        1 => InstanceId::Simple,
        2 => InstanceId::NoCluster,
        3 => InstanceId::Given(instance.given_id.into()),
        _ => return Err(RecordError::Field("instance id")),
    };
    Ok(Instance {
        ip: instance.ip.into(),
        port: port_from_wire(instance.port)?,
        cluster: instance.cluster.map(Into::into),
        weight: instance.weight,
        enabled: !instance.is_disabled,
        healthy: !instance.is_unhealthy,
        metadata: Metadata::from_flat_pairs(instance.metadata)
            .ok_or(RecordError::Field("instance metadata"))?,
        id,
    })
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;
    use crate::naming::Registry;
    use crate::time::WallClock;

    /// A delta over the peer message limit could never be sent, and a starting node would request
    /// it forever.
    #[test]
    fn deltas_stay_small_with_large_instance_metadata() {
        let registry = Registry::new(1, 1, WallClock::new(|| 0));
        let service = ServiceKey::new("public", "G", "s").unwrap();
        let metadata: Metadata = [("a", &*"字".repeat(16_000))].into_iter().collect();
        for port in 0..300 {
            let instance = Instance {
                ip: "1.1.1.1".into(),
                port,
                cluster: None,
                weight: 1.0,
                enabled: true,
                healthy: true,
                metadata: metadata.clone(),
                id: InstanceId::Absent,
            };
            let client = ClientId::for_address("1.1.1.1", port);
            registry.register(&service, &client, [instance].into(), Instant::now());
        }
        let parts = registry.parts();
        assert_eq!(parts.iter().map(|part| part.records.len()).sum::<usize>(), 300);
        let longest = parts.iter().map(|part| part.encode().len()).max().unwrap();
        assert!(longest < 5 << 20, "{longest}");
    }
}

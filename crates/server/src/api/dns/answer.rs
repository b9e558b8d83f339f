//! Builds DNS responses: A, AAAA and SRV records for the instances that may receive traffic. A
//! nonexistent name (NXDOMAIN) is distinguished from a name without records of the requested type
//! (RFC 2308).

use std::collections::BTreeSet;
use std::net::IpAddr;

use hickory_proto::op::{Edns, Header, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::{A, AAAA, CNAME, SOA, SRV};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinDecoder, BinEncodable, BinEncoder};
use quorate_core::naming::filter::InstanceFilter;
use quorate_core::naming::{Instance, ServiceKey};

use super::hosts;
use super::names::{NameResolver, Resolution, StaleIndex, address_name, is_served};
use crate::api::state::App;
use crate::auth::{Allowed, Caller, Read};
use crate::domain::clients::usage::{ReadProtocol, ReadSource};
use crate::domain::discovery::services;

/// TTL of positive and negative responses, in seconds.
const TTL: u32 = 5;
/// Maximum UDP response size that avoids IP fragmentation (DNS Flag Day 2020).
const MAX_UDP_BYTES: u16 = 1232;

/// The transport of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Transport {
    /// The response is limited to the client's payload size, and has the TC flag if it is
    /// truncated.
    Udp,
    /// The response is limited to 65,535 bytes by its two-byte length prefix.
    Tcp,
}

/// Builds the response to a query. Returns `None` if the message is not a query, and [`StaleIndex`] if the
/// name index must be rebuilt first.
pub(super) async fn build_response(
    app: &App,
    caller: &Caller,
    names: &NameResolver,
    request: &[u8],
    transport: Transport,
    from: IpAddr,
) -> Option<Result<Vec<u8>, StaleIndex>> {
    let header = Header::read(&mut BinDecoder::new(request)).ok()?.metadata;
    if header.message_type != MessageType::Query {
        return None;
    }
    let read = Message::from_vec(request);
    let mut response = Message::response(header.id, header.op_code);
    response.metadata.recursion_desired = header.recursion_desired;
    response.metadata.response_code = match &read {
        Err(_) => ResponseCode::FormErr,
        Ok(request) => {
            response.edns = request.edns.as_ref().map(|_| {
                let mut edns = Edns::new();
                edns.set_max_payload(MAX_UDP_BYTES);
                edns
            });
            response.queries.clone_from(&request.queries);
            match request.queries.as_slice() {
                _ if request.version() > 0 => ResponseCode::BADVERS,
                _ if header.op_code != OpCode::Query => ResponseCode::NotImp,
                [query] => {
                    match resolve_into(app, caller, names, query, from, &mut response).await {
                        Ok(code) => code,
                        Err(old) => return Some(Err(old)),
                    }
                }
                _ => ResponseCode::FormErr,
            }
        }
    };
    let max_bytes = match (transport, &read) {
        (Transport::Tcp, _) => u16::MAX,
        (Transport::Udp, Ok(request)) => request.max_payload().min(MAX_UDP_BYTES),
        (Transport::Udp, Err(_)) => 512,
    };
    let mut bytes = Vec::with_capacity(512);
    let mut encoder = BinEncoder::new(&mut bytes);
    encoder.set_max_size(max_bytes);
    response.emit(&mut encoder).ok()?;
    Some(Ok(bytes))
}

async fn resolve_into(
    app: &App,
    caller: &Caller,
    names: &NameResolver,
    query: &Query,
    from: IpAddr,
    response: &mut Message,
) -> Result<ResponseCode, StaleIndex> {
    if query.query_class != DNSClass::IN {
        return Ok(ResponseCode::Refused);
    }
    // A starting node has incomplete data and permissions. SERVFAIL makes clients try another node.
    let has_all_data = app.node.has_started() && app.node.has_instance_lists();
    let resolution = match names.resolve(app, caller, &query.name) {
        Ok(Resolution::OutsideZone) => Resolution::OutsideZone,
        // Build no index yet, because it would still lack services after the start.
        _ if !has_all_data => return Ok(ResponseCode::ServFail),
        resolved => resolved?,
    };
    // Call `authorize` even for a name that is already known to be denied, because the call records
    // the denial.
    let is_refused = match &resolution {
        Resolution::OutsideZone => true,
        Resolution::Service(service) => caller.authorize::<Read, _>(service.clone()).is_err(),
        Resolution::Denied(name) => caller.authorize::<Read, _>(name.clone()).is_err(),
        Resolution::Zone
        | Resolution::Address(_)
        | Resolution::EmptyNonTerminal
        | Resolution::NotFound => false,
    };
    if is_refused {
        return Ok(ResponseCode::Refused);
    }
    response.metadata.authoritative = true;
    let mut exists = resolution != Resolution::NotFound;
    match resolution {
        Resolution::Address(ip) => {
            let data = address(ip, query.query_type);
            let record = |data| Record::from_rdata(query.name.clone(), TTL, data);
            response.answers.extend(data.map(record));
        }
        Resolution::Zone if query.query_type == RecordType::SOA => {
            response.answers.extend(soa(&query.name));
        }
        Resolution::Service(service) => {
            let source = ReadSource::new(ReadProtocol::Dns, None, from);
            app.usage.record_query(&service, &source, || true);
            exists = add_instance_records(app, &Allowed::unchecked(service), query, response).await;
        }
        Resolution::Zone
        | Resolution::EmptyNonTerminal
        | Resolution::NotFound
        | Resolution::OutsideZone
        | Resolution::Denied(_) => {}
    }
    if response.answers.is_empty() {
        response.authorities.extend(soa(&query.name));
    }
    Ok(if exists { ResponseCode::NoError } else { ResponseCode::NXDomain })
}

/// Adds records for the instances that may receive traffic. Returns false if the service no longer
/// exists.
async fn add_instance_records(
    app: &App,
    service: &Allowed<Read, ServiceKey>,
    query: &Query,
    response: &mut Message,
) -> bool {
    let service = services::snapshot(&app.node, service);
    let listing = InstanceFilter::default().apply(&service.instances, service.threshold());
    let given = listing.instances.iter().map(AsRef::as_ref);
    let mut usable: Vec<&Instance> = given.filter(|it| it.healthy && it.weight > 0.0).collect();
    if query.query_type == RecordType::SRV {
        rotate(&mut usable, response);
        add_srv_records(&usable, &query.name, response);
    } else if matches!(
        query.query_type,
        RecordType::A | RecordType::AAAA | RecordType::CNAME | RecordType::ANY
    ) {
        add_address_records(&usable, query, response).await;
    }
    service.exists
}

/// Rotates records by the query ID to spread the load, because many clients use only the first.
fn rotate<T>(records: &mut [T], response: &Message) {
    let offset = usize::from(response.metadata.id).checked_rem(records.len());
    records.rotate_left(offset.unwrap_or_default());
}

/// Adds the addresses of the instances. If no address of either family is known, adds a CNAME
/// record for one host name instead, which the client's resolver may be able to follow.
async fn add_address_records(instances: &[&Instance], query: &Query, response: &mut Message) {
    let mut ips = BTreeSet::new();
    let mut aliases = Vec::new();
    let mut lookups = Vec::new();
    for instance in instances {
        if let Some(ip) = instance.address() {
            ips.insert(ip);
        } else if let Some(name) = absolute_name(&instance.ip).filter(|name| *name != query.name) {
            // A lookup of a served name could be forwarded back to this server in a loop.
            lookups.extend((!is_served(&name)).then(|| instance.ip.to_string()));
            aliases.push(name);
        }
    }
    if !lookups.is_empty() {
        ips.extend(hosts::resolve(&lookups).await);
    }
    let record = |ttl, data| Record::from_rdata(query.name.clone(), ttl, data);
    if ips.is_empty() {
        rotate(&mut aliases, response);
        // The TTL is 0, because a resolver would apply a cached CNAME record to SRV queries too.
        response.answers.extend(aliases.pop().map(|name| record(0, RData::CNAME(CNAME(name)))));
        return;
    }
    let mut data: Vec<_> = ips.into_iter().filter_map(|ip| address(ip, query.query_type)).collect();
    rotate(&mut data, response);
    response.answers.extend(data.into_iter().map(|data| record(TTL, data)));
}

/// Parses a host name, with or without the final dot.
fn absolute_name(host: &str) -> Option<Name> {
    let name = Name::from_ascii(format!("{}.", host.strip_suffix('.').unwrap_or(host)));
    name.ok().filter(|name| !name.is_root())
}

/// Returns the address as A or AAAA record data, or `None` if the query asks for another record
/// type. A query of type `ANY` matches both.
fn address(ip: IpAddr, record_type: RecordType) -> Option<RData> {
    let is_any = record_type == RecordType::ANY;
    match ip {
        IpAddr::V4(ip) if is_any || record_type == RecordType::A => Some(RData::A(A(ip))),
        IpAddr::V6(ip) if is_any || record_type == RecordType::AAAA => Some(RData::AAAA(AAAA(ip))),
        IpAddr::V4(_) | IpAddr::V6(_) => None,
    }
}

/// Adds SRV records, and the addresses of their targets as additional records.
fn add_srv_records(instances: &[&Instance], name: &Name, response: &mut Message) {
    let largest = instances.iter().map(|it| it.weight).fold(1.0, f64::max);
    let mut seen = BTreeSet::new();
    for instance in instances {
        let ip = instance.address();
        let target = ip.map_or_else(|| instance.ip.to_string(), address_name);
        let Some(target) = absolute_name(&target) else { continue };
        let weight = srv_weight(instance.weight, largest);
        let data = RData::SRV(SRV::new(0, weight, instance.port, target.clone()));
        response.answers.push(Record::from_rdata(name.clone(), TTL, data));
        if let Some(ip) = ip.filter(|ip| seen.insert(*ip)) {
            let kind = if ip.is_ipv4() { RecordType::A } else { RecordType::AAAA };
            let record = |data| Record::from_rdata(target, TTL, data);
            response.additionals.extend(address(ip, kind).map(record));
        }
    }
}

/// Converts an instance's weight to an SRV weight, which is a 16-bit integer. The weight is
/// multiplied by 100 to keep fractions. The factor is smaller if `largest`, the highest weight
/// among the listed instances, would otherwise overflow.
fn srv_weight(weight: f64, largest: f64) -> u16 {
    let weight = (weight * (f64::from(u16::MAX) / largest).min(100.0)).round();
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "clamped to u16")]
    let weight = weight.clamp(1.0, f64::from(u16::MAX)) as u16;
    weight
}

/// Returns the SOA record of a name's zone. Its serial number and refresh timers are arbitrary,
/// because this server does not support zone transfers.
fn soa(queried: &Name) -> Option<Record> {
    let name = |text| Name::from_ascii(text).ok();
    let zone = queried.trim_to(1).to_lowercase();
    let data = SOA::new(zone.clone(), name("hostmaster.quorate.")?, 1, 3600, 600, 86_400, TTL);
    Some(Record::from_rdata(zone, TTL, RData::SOA(data)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn srv_weights_keep_their_proportion() {
        for (weight, largest, expected) in [
            (1.0, 1.0, 100),
            (0.5, 1.0, 50),
            (0.001, 1.0, 1),
            (10_000.0, 10_000.0, 65_535),
            (5000.0, 10_000.0, 32_768),
        ] {
            assert_eq!(srv_weight(weight, largest), expected, "{weight} of {largest}");
        }
    }
}

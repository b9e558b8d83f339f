//! Builds DNS responses: A, AAAA and SRV records for the instances that may receive traffic. A
//! nonexistent name (NXDOMAIN) is distinguished from a name without records of the requested type
//! (RFC 2308).

use std::collections::BTreeSet;
use std::net::IpAddr;

use hickory_proto::op::{Edns, Header, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::{A, AAAA, SOA, SRV};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinDecoder, BinEncodable, BinEncoder};
use quorate_core::naming::listing::Filter;
use quorate_core::naming::{Instance, ServiceKey};

use super::names::{Meaning, Names, Old, name_of};
use crate::access::{Allowed, Caller, Read};
use crate::app::App;
use crate::operations::naming::services;

/// TTL of positive and negative responses, in seconds.
const TTL: u32 = 5;
/// Maximum UDP response size that avoids IP fragmentation (DNS Flag Day 2020).
const DATAGRAM_BYTES: u16 = 1232;

/// The transport of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Transport {
    /// The response is limited to the client's payload size, and has the TC flag if it is
    /// truncated.
    Udp,
    /// The response is limited to 65,535 bytes by its two-byte length prefix.
    Tcp,
}

/// Builds the response to a query. Returns `None` if the message is not a query, and [`Old`] if the
/// name index must be rebuilt first.
pub(super) fn answer(
    asker: (&App, &Caller),
    names: &Names,
    question: &[u8],
    over: Transport,
) -> Option<Result<Vec<u8>, Old>> {
    let header = Header::read(&mut BinDecoder::new(question)).ok()?.metadata;
    if header.message_type != MessageType::Query {
        return None;
    }
    let read = Message::from_vec(question);
    let mut response = Message::response(header.id, header.op_code);
    response.metadata.recursion_desired = header.recursion_desired;
    response.metadata.response_code = match &read {
        Err(_) => ResponseCode::FormErr,
        Ok(question) => {
            response.edns = question.edns.as_ref().map(|_| {
                let mut edns = Edns::new();
                edns.set_max_payload(DATAGRAM_BYTES);
                edns
            });
            response.queries.clone_from(&question.queries);
            match question.queries.as_slice() {
                _ if question.version() > 0 => ResponseCode::BADVERS,
                _ if header.op_code != OpCode::Query => ResponseCode::NotImp,
                [asked] => match fill(asker, names, asked, &mut response) {
                    Ok(code) => code,
                    Err(old) => return Some(Err(old)),
                },
                _ => ResponseCode::FormErr,
            }
        }
    };
    let most = match (over, &read) {
        (Transport::Tcp, _) => u16::MAX,
        (Transport::Udp, Ok(question)) => question.max_payload().min(DATAGRAM_BYTES),
        (Transport::Udp, Err(_)) => 512,
    };
    let mut bytes = Vec::with_capacity(512);
    let mut encoder = BinEncoder::new(&mut bytes);
    encoder.set_max_size(most);
    response.emit(&mut encoder).ok()?;
    Some(Ok(bytes))
}

fn fill(
    (app, caller): (&App, &Caller),
    names: &Names,
    asked: &Query,
    response: &mut Message,
) -> Result<ResponseCode, Old> {
    if asked.query_class != DNSClass::IN {
        return Ok(ResponseCode::Refused);
    }
    let meaning = names.find(app, caller, &asked.name)?;
    // `may` also records the denial.
    let is_refused = match &meaning {
        Meaning::Foreign => true,
        Meaning::Service(service) => caller.may::<Read, _>(service.clone()).is_err(),
        // Permissions that have not been replicated yet are no reason for a denial.
        Meaning::Denied(_) if !app.node.has_started() => return Ok(ResponseCode::ServFail),
        Meaning::Denied(name) => caller.may::<Read, _>(name.clone()).is_err(),
        Meaning::Zone | Meaning::Address(_) | Meaning::Between | Meaning::Unknown => false,
    };
    if is_refused {
        return Ok(ResponseCode::Refused);
    }
    // A starting node has incomplete data. SERVFAIL makes clients try another node.
    if !app.naming.is_settled() || !app.node.may_serve() || !app.node.has_state() {
        return Ok(ResponseCode::ServFail);
    }
    response.metadata.authoritative = true;
    let mut is_known = meaning != Meaning::Unknown;
    match meaning {
        Meaning::Address(ip) => {
            let data = address(ip, asked.query_type);
            let record = |data| Record::from_rdata(asked.name.clone(), TTL, data);
            response.answers.extend(data.map(record));
        }
        Meaning::Zone if asked.query_type == RecordType::SOA => {
            response.answers.extend(soa(&asked.name));
        }
        Meaning::Service(service) => {
            is_known = instances(app, &Allowed::by_server(service), asked, response);
        }
        Meaning::Zone
        | Meaning::Between
        | Meaning::Unknown
        | Meaning::Foreign
        | Meaning::Denied(_) => {}
    }
    if response.answers.is_empty() {
        response.authorities.extend(soa(&asked.name));
    }
    Ok(if is_known { ResponseCode::NoError } else { ResponseCode::NXDomain })
}

/// Adds records for the instances that may receive traffic. Returns false if the service no longer
/// exists.
fn instances(
    app: &App,
    service: &Allowed<Read, ServiceKey>,
    asked: &Query,
    response: &mut Message,
) -> bool {
    let service = services::look(&app.node, service);
    let listing = Filter::default().choose(&service.instances, service.threshold());
    let given = listing.instances.iter().map(AsRef::as_ref);
    let mut usable: Vec<&Instance> = given.filter(|it| it.healthy && it.weight > 0.0).collect();
    // Rotate the list, because many clients use the first record.
    let turn = usize::from(response.metadata.id).checked_rem(usable.len());
    usable.rotate_left(turn.unwrap_or_default());
    if asked.query_type == RecordType::SRV {
        places(&usable, &asked.name, response);
        return service.exists;
    }
    let mut seen = BTreeSet::new();
    let ips = usable.iter().filter_map(|it| it.address()).filter(|ip| seen.insert(*ip));
    let data = ips.filter_map(|ip| address(ip, asked.query_type));
    let record = |data| Record::from_rdata(asked.name.clone(), TTL, data);
    response.answers.extend(data.map(record));
    service.exists
}

/// Returns the address as record data if it has the requested type. `ANY` matches both types (RFC
/// 8482).
fn address(ip: IpAddr, wanted: RecordType) -> Option<RData> {
    let is_any = wanted == RecordType::ANY;
    match ip {
        IpAddr::V4(ip) if is_any || wanted == RecordType::A => Some(RData::A(A(ip))),
        IpAddr::V6(ip) if is_any || wanted == RecordType::AAAA => Some(RData::AAAA(AAAA(ip))),
        IpAddr::V4(_) | IpAddr::V6(_) => None,
    }
}

/// Adds SRV records, and the addresses of their targets as additional records.
fn places(instances: &[&Instance], name: &Name, response: &mut Message) {
    let largest = instances.iter().map(|it| it.weight).fold(1.0, f64::max);
    let mut seen = BTreeSet::new();
    for instance in instances {
        let ip = instance.address();
        let target = ip.map_or_else(|| format!("{}.", instance.ip), name_of);
        let Ok(target) = Name::from_ascii(&target) else { continue };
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

/// Converts a weight to an SRV weight. Multiplies by 100 to keep fractions, or by less if the
/// largest weight would overflow.
fn srv_weight(weight: f64, largest: f64) -> u16 {
    let weight = (weight * (f64::from(u16::MAX) / largest).min(100.0)).round();
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "clamped to u16")]
    let weight = weight.clamp(1.0, f64::from(u16::MAX)) as u16;
    weight
}

/// Returns the SOA record of a name's zone. There are no zone transfers, so the serial and refresh
/// timers are unused.
fn soa(of: &Name) -> Option<Record> {
    let name = |text| Name::from_ascii(text).ok();
    let zone = of.trim_to(1).to_lowercase();
    let data = SOA::new(zone.clone(), name("hostmaster.quorate.")?, 1, 3600, 600, 86_400, TTL);
    Some(Record::from_rdata(zone, TTL, RData::SOA(data)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weights_keep_their_proportion() {
        for (weight, largest, want) in [
            (1.0, 1.0, 100),
            (0.5, 1.0, 50),
            (0.001, 1.0, 1),
            (10_000.0, 10_000.0, 65_535),
            (5000.0, 10_000.0, 32_768),
        ] {
            assert_eq!(srv_weight(weight, largest), want, "{weight} of {largest}");
        }
    }
}

//! The record of one config or service, and of each client that reads it.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::hash::BuildHasher as _;
use std::net::IpAddr;

use quorate_core::content::Md5;
use quorate_core::naming::ServiceKey;
use quorate_core::store::ResolvedConfig;
use serde::{Deserialize, Serialize};

use crate::auth::MAX_CLIENT_CHARS;
use crate::codec::fast_hash::FastHash;
use crate::domain::clients::client_identity::ClientIdentity;
use crate::domain::clients::signature::{ItemSignature, NameBits};

/// The name that marks a [`UsageRecord`] with a read over HTTP.
pub(crate) const HTTP_READER: &str = "\0http";

/// The protocol of a read.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum ReadProtocol {
    #[default]
    Http,
    Grpc,
    Dns,
}

impl ReadProtocol {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Grpc => "grpc",
            Self::Dns => "dns",
        }
    }
}

/// The version of a config that a read returned.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadVersion {
    pub(crate) revision: u64,
    pub(crate) md5: Md5,
}

impl From<&ResolvedConfig> for ReadVersion {
    fn from(found: &ResolvedConfig) -> Self {
        let revision = match found {
            ResolvedConfig::Formal(entry) => entry.modify_revision().0,
            ResolvedConfig::Gray(release, _) => release.modify_revision.0,
        };
        Self { revision, md5: found.md5() }
    }
}

/// The sender of a read, borrowed from its request. An unknown attribute is empty.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadSource<'a> {
    pub(crate) protocol: ReadProtocol,
    pub(crate) address: SourceAddress<'a>,
    pub(crate) application: &'a str,
    pub(crate) user: &'a str,
    pub(crate) sdk: &'a str,
    /// The gRPC connection of a service query, or of any read by a client without a name. It links
    /// the read to the client's own registrations, and tells the applications on one host apart.
    pub(crate) connection: &'a str,
    /// The cluster filter of a service query.
    pub(crate) clusters: &'a str,
}

/// A client's address, in the form that needs no allocation.
#[derive(Debug, Clone, Copy, Hash)]
pub(crate) enum SourceAddress<'a> {
    Reported(&'a str),
    Socket(IpAddr),
}

impl SourceAddress<'_> {
    /// Returns the address in its standard spelling.
    pub(super) fn canonical(self) -> String {
        match self {
            Self::Reported(address) => quorate_core::ip::canonical(address).into_owned(),
            Self::Socket(ip) => ip.to_canonical().to_string(),
        }
    }
}

impl<'a> ReadSource<'a> {
    /// Returns a source with only an address: the reported one, or else that of the socket.
    pub(crate) fn new(protocol: ReadProtocol, reported: Option<&'a str>, socket: IpAddr) -> Self {
        let reported = reported.filter(|address| !address.is_empty());
        let address = reported.map_or(SourceAddress::Socket(socket), SourceAddress::Reported);
        Self { protocol, address, application: "", user: "", sdk: "", connection: "", clusters: "" }
    }

    pub(super) fn fingerprint(&self) -> u64 {
        let Self { protocol, address, application, user, sdk, connection, clusters } = self;
        // Saved records have this hash, without the clusters.
        let sender =
            FastHash::UNSEEDED.hash_one((protocol, address, application, user, sdk, connection));
        if clusters.is_empty() { sender } else { FastHash::UNSEEDED.hash_one((sender, clusters)) }
    }
}

/// The reads of one config or service by one client. Times are Unix milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ClientRead {
    pub(crate) client: ClientIdentity,
    pub(crate) protocol: ReadProtocol,
    /// See [`ReadSource::connection`].
    pub(crate) connection: String,
    /// The services that the client had registered around the time of its last read.
    pub(crate) services: Vec<ServiceKey>,
    /// The name that another connection of the process sent, if this one sent none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) process_name: Option<Box<str>>,
    /// The revision that wrote the version last read. `None` for a missing config and a service.
    pub(crate) revision: Option<u64>,
    /// It is never saved, because a hash can reveal short content.
    #[serde(skip)]
    pub(crate) md5: Option<Md5>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) clusters: String,
    /// Whether the client had read another version before.
    pub(crate) is_update: bool,
    /// The time of the first read of `revision`.
    pub(crate) first_ms: u64,
    pub(crate) last_ms: u64,
}

impl ClientRead {
    pub(super) fn new(source: &ReadSource<'_>, version: Option<ReadVersion>, now_ms: u64) -> Self {
        let ReadSource { protocol, address, application, user, sdk, connection, clusters } =
            *source;
        let (revision, md5) = version.map(|it| (it.revision, it.md5)).unzip();
        let identity = |address: &str| ClientIdentity::new(address, application, user, sdk);
        let client = match address {
            SourceAddress::Reported(address) => identity(address),
            SourceAddress::Socket(ip) => identity(&ip.to_canonical().to_string()),
        };
        // A truncated filter would select other instances.
        let clusters =
            if clusters.len() <= MAX_CLIENT_CHARS { clusters.to_owned() } else { String::new() };
        let connection = connection.to_owned();
        let first_ms = now_ms;
        let last_ms = now_ms;
        Self {
            client,
            protocol,
            connection,
            revision,
            md5,
            clusters,
            first_ms,
            last_ms,
            ..Self::default()
        }
    }

    pub(super) fn repeat(&mut self, version: Option<ReadVersion>, now_ms: u64) {
        let (revision, md5) = version.map(|it| (it.revision, it.md5)).unzip();
        if self.revision != revision {
            self.revision = revision;
            self.first_ms = now_ms;
            self.is_update = true;
        }
        self.md5 = md5;
        self.last_ms = now_ms;
    }

    /// Adds the names by which a query can search for this read. A named connection's config read is
    /// found by its address, or through that connection.
    pub(super) fn add_names(&self, names: &mut NameBits) {
        names.add(&quorate_core::ip::canonical(&self.client.address));
        if self.protocol == ReadProtocol::Http {
            names.add(HTTP_READER);
            names.add(&self.client.user);
        }
        if self.protocol != ReadProtocol::Grpc || !self.connection.is_empty() {
            names.add(&self.client.application);
            names.add(&self.connection);
        }
        self.services.iter().for_each(|service| names.add(service.as_str()));
    }

    /// Estimates the memory use. The estimate never changes, so it leaves out what
    /// attribution adds.
    pub(super) fn bytes(&self) -> usize {
        let ClientIdentity { address, application, user, sdk } = &self.client;
        let texts = [address, application, user, sdk, &self.connection, &self.clusters];
        size_of::<Self>() + texts.iter().map(|text| text.len() + 8).sum::<usize>()
    }
}

/// The use of one config or service. Times are Unix milliseconds, and 0 means never.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct UsageRecord {
    /// The time of the last read, even if its client is not in `readers`.
    pub(super) read_ms: u64,
    pub(super) listened_ms: u64,
    /// Whether there has been a listener after `listened_ms`.
    pub(super) is_listened: bool,
    /// Whether a limit has kept a client out of `readers`, or removed one.
    pub(crate) is_cut: bool,
    /// The readers, sorted by their [`ReadSource::fingerprint`].
    pub(crate) readers: Vec<(u64, Box<ClientRead>)>,
    /// The result of [`ClientRead::add_names`] for at least the current readers.
    #[serde(skip)]
    pub(super) names: NameBits,
    /// The signature of the record's key. Unlike the key, it is stored inline.
    #[serde(skip)]
    pub(super) item: ItemSignature,
}

impl UsageRecord {
    /// Returns the time of the last use, or `u64::MAX` while there is a listener.
    pub(super) fn used_ms(&self) -> u64 {
        if self.is_listened { u64::MAX } else { self.read_ms.max(self.listened_ms) }
    }

    pub(super) fn reads(&self) -> impl Iterator<Item = &ClientRead> {
        self.readers.iter().map(|(_, read)| &**read)
    }

    pub(super) fn rebuild_names(&mut self) {
        let mut names = NameBits::default();
        self.reads().for_each(|read| read.add_names(&mut names));
        self.names = names;
    }

    pub(super) fn reader_bytes(&self) -> usize {
        self.reads().map(ClientRead::bytes).sum()
    }

    /// Returns the times of the readers' last reads, newest first.
    pub(super) fn read_times(&self) -> Vec<u64> {
        let mut times: Vec<_> = self.reads().map(|read| read.last_ms).collect();
        times.sort_unstable_by(|one, other| other.cmp(one));
        times
    }

    /// Of the selected reads that differ only in their connection, keeps the `count` most recent.
    /// Returns the bytes freed.
    pub(super) fn keep_connections(
        &mut self,
        count: usize,
        select: impl Fn(&ClientRead) -> bool,
    ) -> usize {
        let mut selected: Vec<_> = self.readers.iter().filter(|(_, read)| select(read)).collect();
        selected.sort_unstable_by_key(|(_, read)| Reverse(read.last_ms));
        let mut counts = HashMap::<_, usize>::new();
        let mut removed = BTreeSet::new();
        for (fingerprint, read) in selected {
            let newer = counts.entry((&read.client, read.protocol, &read.services)).or_default();
            removed.extend((*newer >= count).then_some(*fingerprint));
            *newer += 1;
        }
        let removed = self.readers.extract_if(.., |(fingerprint, _)| removed.contains(fingerprint));
        removed.map(|(_, read)| read.bytes()).sum()
    }

    /// Removes all but the `count` most recent readers, and returns the bytes freed.
    pub(super) fn keep_newest(&mut self, count: usize) -> usize {
        if self.readers.len() <= count {
            return 0;
        }
        self.readers
            .select_nth_unstable_by(count, |one, other| other.1.last_ms.cmp(&one.1.last_ms));
        let freed = self.readers.drain(count..).map(|(_, read)| read.bytes()).sum();
        self.readers.sort_unstable_by_key(|(fingerprint, _)| *fingerprint);
        self.readers.shrink_to_fit();
        self.rebuild_names();
        self.is_cut = true;
        freed
    }
}

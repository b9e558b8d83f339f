//! The list of all settings. Flags, environment variables, file keys, `--help`,
//! `deploy/quorate.toml` and `docs/reference/settings.md` are all generated from it.

/// Heading under which a setting is documented.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Section {
    Storage,
    Backup,
    Network,
    Cluster,
    Tls,
    Auth,
    IdentityProviders,
    Logging,
    Limits,
    Naming,
    Ai,
    Compatibility,
    Raft,
}

impl Section {
    pub const fn heading(self) -> &'static str {
        match self {
            Self::Storage => "Storage",
            Self::Backup => "Scheduled backups",
            Self::Network => "Network",
            Self::Cluster => "Cluster",
            Self::Tls => "TLS",
            Self::Auth => "Authentication and audit",
            Self::IdentityProviders => "OIDC and LDAP",
            Self::Logging => "Logging",
            Self::Limits => "Limits",
            Self::Naming => "Service discovery",
            Self::Ai => "AI registry",
            Self::Compatibility => "Nacos compatibility",
            Self::Raft => "Raft",
        }
    }
}

/// Definition of one setting.
#[derive(Debug)]
pub struct Setting {
    pub section: Section,
    /// Key in the settings file.
    pub key: &'static str,
    /// Flag, without the leading `--`.
    pub flag: &'static str,
    pub env: &'static str,
    /// Placeholder for the value in `--help`. Empty for a boolean flag.
    pub value: &'static str,
    /// Default value, which validation parses like a value that the user set. For a setting that is
    /// optional or derived from others, it is a description instead.
    pub default: &'static str,
    /// Description. The first sentence must stand alone, because `-h` shows nothing else.
    pub help: &'static str,
    /// Closest Nacos property, or an empty string.
    pub nacos: &'static str,
}

macro_rules! settings {
    ($($section:ident {$(
        $key:literal $flag:literal $env:literal $value:literal $default:literal
        $help:literal $(nacos $nacos:literal)?;
    )*})*) => {
        /// All settings, in documentation order.
        pub const SETTINGS: &[Setting] = &[$($(Setting {
            section: Section::$section, key: $key, flag: $flag, env: $env, value: $value,
            default: $default, help: $help, nacos: concat!($($nacos)?),
        },)*)*];
    };
}

settings! {
    Storage {
        "data_dir" "data-dir" "QUORATE_DATA_DIR" "DIR" "./quorate-data"
            "Data directory, created if missing. It holds the node's identity, Raft log, \
             snapshots and store. Only one process can use it at a time. Never copy it to create \
             another node."
            nacos "nacos.home";
        "encryption_key_file" "encryption-key-file" "QUORATE_ENCRYPTION_KEY_FILE" "FILE" "none"
            "File with the keys for encryption at rest, from `quorate encryption keygen`. Use the \
             same file on all nodes, outside the data directory. Changes are reloaded. A new \
             cluster encrypts with the first key; an existing one starts to encrypt after \
             `quorate encryption rotate`.";
        "data_quota_bytes" "data-quota-bytes" "QUORATE_DATA_QUOTA_BYTES" "SIZE" "auto"
            "Data size above which writes that add data are rejected, at least 1MiB. auto derives \
             it from the node's memory limit: 384MiB for 2GiB. The lowest value among the voters \
             applies.";
        "history_keep" "history-keep" "QUORATE_HISTORY_KEEP" "DURATION" "720h"
            "Retention time of old configuration versions, 1m to 87600h. The leader checks once a \
             minute, and only its value is used."
            nacos "nacos.config.retention.days";
        "history_versions" "history-versions" "QUORATE_HISTORY_VERSIONS" "COUNT" "100"
            "Maximum number of old versions per configuration, 1 to 100. Versions of its gray \
             releases count toward the limit. Only the leader's value is used.";
    }
    Backup {
        "backup_url" "backup-url" "QUORATE_BACKUP_URL" "URL" "none"
            "Destination of scheduled backups: file:///DIRECTORY or s3://BUCKET/PREFIX. The \
             directory must exist and be the same shared mount on all nodes. The leader takes the \
             backups, so use the same backup settings on every voter.";
        "backup_every" "backup-every" "QUORATE_BACKUP_EVERY" "DURATION" "1h"
            "Interval between scheduled backups, 1s to 30d.";
        "backup_keep" "backup-keep" "QUORATE_BACKUP_KEEP" "COUNT" "24"
            "Number of newest backups to retain, 1 to 10000.";
        "backup_keep_daily" "backup-keep-daily" "QUORATE_BACKUP_KEEP_DAILY" "COUNT" "30"
            "Number of days (UTC) whose last backup is also retained, 0 to 10000. Days without a \
             backup do not count.";
        "backup_allow_plaintext" "backup-allow-plaintext" "QUORATE_BACKUP_ALLOW_PLAINTEXT" "" "false"
            "Upload backups to S3 even if encryption at rest is off.";
        "backup_s3_endpoint" "backup-s3-endpoint" "QUORATE_BACKUP_S3_ENDPOINT" "URL" "none"
            "URL of the S3 service, without the bucket. Required for an s3:// backup_url.";
        "backup_s3_credentials_file" "backup-s3-credentials-file" "QUORATE_BACKUP_S3_CREDENTIALS_FILE"
            "FILE" "none"
            "File with the S3 access key, secret key and optional session token. It can be an AWS \
             credentials file, environment variable assignments or the AWS CLI's JSON. It is read \
             for each backup. An s3:// backup_url requires this file or a web identity token.";
        "backup_s3_web_identity_token_file" "backup-s3-web-identity-token-file"
            "QUORATE_BACKUP_S3_WEB_IDENTITY_TOKEN_FILE" "FILE" "none"
            "File with an OIDC token that is exchanged for temporary S3 credentials. It is read for \
             each backup. Requires backup_s3_role_arn and backup_s3_sts_endpoint.";
        "backup_s3_role_arn" "backup-s3-role-arn" "QUORATE_BACKUP_S3_ROLE_ARN" "ARN" "none"
            "Role to assume with the web identity token.";
        "backup_s3_sts_endpoint" "backup-s3-sts-endpoint" "QUORATE_BACKUP_S3_STS_ENDPOINT" "URL" "none"
            "URL of the STS service that receives the web identity token.";
        "backup_s3_server_side_encryption" "backup-s3-server-side-encryption"
            "QUORATE_BACKUP_S3_SERVER_SIDE_ENCRYPTION" "METHOD" "the bucket's default"
            "Server-side encryption to request for uploads: AES256, aws:kms or aws:kms:dsse.";
        "backup_s3_kms_key_id" "backup-s3-kms-key-id" "QUORATE_BACKUP_S3_KMS_KEY_ID" "ID"
            "the service's default key"
            "ID or ARN of the KMS key for server-side encryption.";
        "backup_s3_profile" "backup-s3-profile" "QUORATE_BACKUP_S3_PROFILE" "NAME"
            "default, or the only profile"
            "Profile in backup_s3_credentials_file.";
        "backup_s3_region" "backup-s3-region" "QUORATE_BACKUP_S3_REGION" "REGION"
            "from an AWS, OSS or COS endpoint, or us-east-1"
            "Region of the bucket.";
        "backup_s3_path_style" "backup-s3-path-style" "QUORATE_BACKUP_S3_PATH_STYLE" ""
            "true, except for Alibaba OSS and Tencent COS"
            "Put the bucket in the URL's path instead of its host name. Set it to false for \
             services that require virtual-hosted URLs.";
        "backup_s3_ca_file" "backup-s3-ca-file" "QUORATE_BACKUP_S3_CA_FILE" "FILE" "none"
            "Additional CA certificates (PEM) used to verify the S3 service. The file is read for \
             each backup.";
    }
    Network {
        "http_listen" "http-listen" "QUORATE_HTTP_LISTEN" "HOST:PORT" "127.0.0.1:8848"
            "Address of the HTTP API and the web console. On a non-loopback address, a new \
             cluster requires authentication."
            nacos "nacos.server.main.port";
        "listen_all" "listen-all" "QUORATE_LISTEN_ALL" "" "false"
            "Listen on 0.0.0.0:8848 unless http_listen is set. The container image's default \
             command enables this.";
        "grpc_listen" "grpc-listen" "QUORATE_GRPC_LISTEN" "HOST:PORT"
            "http_listen with port + 1000"
            "Address of the gRPC API. Nacos clients expect it at the HTTP port plus 1000."
            nacos "nacos.server.grpc.port.offset";
        "dns_listen" "dns-listen" "QUORATE_DNS_LISTEN" "HOST:PORT" "none"
            "Address of the read-only DNS server (UDP and TCP). It serves A, AAAA and SRV records \
             for SERVICE.GROUP.NAMESPACE.quorate without authentication. On a host with several \
             addresses, use one of them rather than 0.0.0.0. Port 53 requires \
             CAP_NET_BIND_SERVICE.";
        "advertise_http" "advertise-http" "QUORATE_ADVERTISE_HTTP" "HOST[:PORT]"
            "http_listen, with the host of advertise for a wildcard address"
            "HTTP address reported to clients in node lists.";
        "advertise_grpc" "advertise-grpc" "QUORATE_ADVERTISE_GRPC" "HOST[:PORT]"
            "grpc_listen, with the host of advertise for a wildcard address"
            "gRPC address reported to clients in node lists.";
        "http_idle_timeout" "http-idle-timeout" "QUORATE_HTTP_IDLE_TIMEOUT" "DURATION" "90s"
            "Idle timeout of HTTP connections, 1s to 1h. Keep it above your load balancer's idle \
             timeout (often 60s) to avoid sporadic 502 errors.";
        "outbound_networks" "outbound-networks" "QUORATE_OUTBOUND_NETWORKS" "NETWORK,..."
            "all but reserved"
            "Networks that webhooks and rollout gates may connect to, such as 10.0.0.0/8. The \
             default excludes link-local, cloud metadata and multicast addresses, and loopback \
             addresses if the node listens on another address. The ports of the cluster's own \
             nodes are always excluded.";
        "trusted_proxies" "trusted-proxies" "QUORATE_TRUSTED_PROXIES" "NETWORK,..." "none"
            "Networks of the reverse proxies that may report a client's address, such as \
             10.0.0.0/8. The client address is the last address in the proxy's header that is \
             outside these networks. Without this setting, the audit log and rate limits use the \
             address of the connection, and gray releases use the first address in \
             X-Forwarded-For, as Nacos does.";
        "client_address_header" "client-address-header" "QUORATE_CLIENT_ADDRESS_HEADER" "HEADER"
            "auto"
            "Header that the trusted proxies set: X-Forwarded-For, X-Real-IP, Forwarded or auto. \
             The other headers are ignored. auto reads X-Forwarded-For and falls back to \
             X-Real-IP, which is safe only if the proxies always set X-Forwarded-For.";
        "allowed_hosts" "allowed-hosts" "QUORATE_ALLOWED_HOSTS" "NAME,..." "none"
            "Host names, such as that of a reverse proxy, that a loopback listener accepts while \
             authentication is not enforced. IP addresses, names without a dot, names in \
             /etc/hosts, *.localhost, host.docker.internal and the advertised names are always \
             accepted.";
    }
    Cluster {
        "peers" "peers" "QUORATE_PEERS" "HOST:PORT,..." "none (single node)"
            "Peer addresses of the initial members, including this node. Use the same list on \
             every node, with peer ports rather than HTTP ports. The cluster bootstraps when all \
             listed nodes are reachable and empty. After that, the replicated membership takes \
             precedence."
            nacos "nacos.member.list";
        "peer_listen" "peer-listen" "QUORATE_PEER_LISTEN" "HOST:PORT"
            "http_listen with port - 1000"
            "Address for Raft traffic between nodes. A non-loopback address requires \
             cluster_secret_file. Without peers and a cluster secret, the default host is \
             127.0.0.1.";
        "advertise" "advertise" "QUORATE_ADVERTISE" "HOST[:PORT]" "peer_listen"
            "Address at which the other nodes reach this node. The port defaults to that of \
             peer_listen. Required if peer_listen is 0.0.0.0 or [::]. It must be listed in peers, \
             unless join_only is set."
            nacos "nacos.inetutils.ip-address";
        "cluster_secret_file" "cluster-secret-file" "QUORATE_CLUSTER_SECRET_FILE" "FILE" "none"
            "File with the secret that all nodes share. It authenticates every request between \
             nodes, and must have at least 16 bytes without trailing line breaks."
            nacos "nacos.core.auth.server.identity.value";
        "other_cluster_secret_file" "other-cluster-secret-file" "QUORATE_OTHER_CLUSTER_SECRET_FILE" "FILE"
            "none"
            "File with a second secret that is also accepted, for rotating the secret one node at \
             a time. The file does not have to exist.";
        "join_only" "join-only" "QUORATE_JOIN_ONLY" "" "false"
            "Join an existing cluster and never bootstrap one. The node joins the cluster of \
             peers, or waits to be added. With the value unlisted, this applies only if advertise \
             is not listed in peers.";
        "ready_without_leader" "ready-without-leader" "QUORATE_READY_WITHOUT_LEADER" "" "false"
            "Pass readiness probes while the node has data but no leader. Use it on a learner that \
             serves reads in another region. Its data can then be stale, and writes fail.";
        "hold_feature_level" "hold-feature-level" "QUORATE_HOLD_FEATURE_LEVEL" "" "false"
            "Keep the cluster's feature level after an upgrade, so that you can roll back until \
             you run `quorate cluster finish-upgrade`. One member with this setting is enough.";
        "auto_replace" "auto-replace" "QUORATE_AUTO_REPLACE" "" "true"
            "Replace a voter that lost its disk with the empty node at the same address. All \
             other voters must be healthy. Only the leader's value is used.";
        "auto_replace_after" "auto-replace-after" "QUORATE_AUTO_REPLACE_AFTER" "DURATION" "30s"
            "Time for which a voter must be unreachable before it is replaced automatically, 1s \
             to 24h.";
    }
    Tls {
        "tls" "tls" "QUORATE_TLS" "MODE" "optional with a certificate, otherwise off"
            "TLS mode of the HTTP and gRPC ports: off, optional or required. optional also \
             accepts plaintext connections. required accepts them only from localhost."
            nacos "nacos.remote.server.rpc.tls.enableTls";
        "tls_certificate_file" "tls-certificate-file" "QUORATE_TLS_CERTIFICATE_FILE" "FILE" "none"
            "Server certificate and its chain (PEM). The file is reloaded when it changes."
            nacos "nacos.remote.server.rpc.tls.certChainFile";
        "tls_key_file" "tls-key-file" "QUORATE_TLS_KEY_FILE" "FILE" "the certificate file"
            "Unencrypted private key of the server certificate (PEM)."
            nacos "nacos.remote.server.rpc.tls.certPrivateKey";
        "tls_client_ca_file" "tls-client-ca-file" "QUORATE_TLS_CLIENT_CA_FILE" "FILE" "none"
            "CA certificates (PEM) used to verify client certificates. Enables mTLS, and requires \
             tls = required.";
        "peer_certificate_file" "peer-certificate-file" "QUORATE_PEER_CERTIFICATE_FILE" "FILE"
            "none (keys are derived from the cluster secret)"
            "Certificate and chain (PEM) for mTLS between nodes. It needs the subject alternative \
             name quorate-peer and the serverAuth and clientAuth usages. The cluster secret is \
             still required. The file is reloaded when it changes.";
        "peer_key_file" "peer-key-file" "QUORATE_PEER_KEY_FILE" "FILE" "the certificate file"
            "Unencrypted private key of the peer certificate (PEM).";
        "peer_ca_file" "peer-ca-file" "QUORATE_PEER_CA_FILE" "FILE" "none"
            "CA certificates (PEM) used to verify the other nodes. Required with \
             peer_certificate_file.";
        "peer_tls" "peer-tls" "QUORATE_PEER_TLS" "MODE" "optional with a certificate"
            "Whether other nodes must present a certificate: optional or required. optional also \
             accepts nodes that have only the cluster secret, for use while you roll out \
             certificates.";
    }
    Auth {
        "auth" "auth" "QUORATE_AUTH" "MODE" "enforce, or off on loopback"
            "Access control mode of a new cluster: enforce, observe or off. observe records the \
             requests that would be denied, but allows them. This setting applies only \
             until the cluster has a mode; change the mode later with `quorate auth`."
            nacos "nacos.core.auth.enabled";
        "first_password_file" "first-password-file" "QUORATE_FIRST_PASSWORD_FILE" "FILE" "none"
            "File with the password of the first administrator, nacos. It is used only while no \
             administrator exists.";
        "token_ttl" "token-ttl" "QUORATE_TOKEN_TTL" "DURATION" "5h"
            "Lifetime of a login token, 1m to 720h. Nacos clients log in again automatically."
            nacos "nacos.core.auth.plugin.nacos.token.expire.seconds";
        "token_key_file" "token-key-file" "QUORATE_TOKEN_KEY_FILE" "FILE" "none"
            "File with the token signing key of the Nacos cluster that you migrate from. Its \
             tokens are accepted for users that exist in Quorate. Remove the setting a day after \
             the migration, because a password change does not revoke these tokens. The example \
             keys from the Nacos documentation are rejected."
            nacos "nacos.core.auth.plugin.nacos.token.secret.key";
        "audit_files" "audit-files" "QUORATE_AUDIT_FILES" "COUNT" "8"
            "Number of files to retain in each of DATA_DIR/audit and audit/changes. 0 disables them.";
        "audit_file_bytes" "audit-file-bytes" "QUORATE_AUDIT_FILE_BYTES" "SIZE" "64MiB"
            "Maximum size of one audit log file, 64KiB to 1GiB.";
    }
    IdentityProviders {
        "issuer_ca_file" "issuer-ca-file" "QUORATE_ISSUER_CA_FILE" "FILE" "none"
            "Additional CA certificates (PEM) used to verify OIDC providers and the LDAP server. \
             For OIDC, the file is reloaded when it changes. LDAP reads it at startup.";
        "issuer_secret_file" "issuer-secret-file" "QUORATE_ISSUER_SECRET_FILE" "FILE" "none"
            "File with the OIDC client secrets for single sign-on. Each line has an issuer URL, a \
             client ID and a secret. Clients without a line are public clients. Use the same file \
             on every node; it is reloaded when it changes.";
        "issuer_revalidate_interval" "issuer-revalidate-interval"
        "QUORATE_ISSUER_REVALIDATE_INTERVAL" "DURATION" "5m"
            "Interval for revalidating single sign-on users with their OIDC provider, 1s to 24h. \
             A removed user loses access within this time. Keep it below the provider's session \
             idle timeout (30 minutes in Keycloak), or sessions end at the first check.";
        "ldap_url" "ldap-url" "QUORATE_LDAP_URL" "URL" "none"
            "LDAP server for users without a local account. Use ldaps://HOST[:PORT], or ldap:// \
             for StartTLS (no TLS on loopback). Use the same LDAP settings on every node."
            nacos "nacos.core.auth.ldap.url";
        "ldap_base" "ldap-base" "QUORATE_LDAP_BASE" "DN" "none"
            "Search base for LDAP users. Required with ldap_url."
            nacos "nacos.core.auth.ldap.basedc";
        "ldap_filter" "ldap-filter" "QUORATE_LDAP_FILTER" "FILTER" "(uid={})"
            "Search filter for LDAP users, in which {} is the login name. For Active Directory, \
             use `(&(sAMAccountName={})(!(userAccountControl:1.2.840.113556.1.4.803:=2)))`."
            nacos "nacos.core.auth.ldap.filter.prefix";
        "ldap_user_attribute" "ldap-user-attribute" "QUORATE_LDAP_USER_ATTRIBUTE" "ATTRIBUTE"
            "from ldap_filter"
            "LDAP attribute that holds the user name, whichever name the user logs in with. The \
             default is uid or sAMAccountName if ldap_filter compares it with {}, and otherwise \
             the first attribute that it compares with {}.";
        "ldap_group_base" "ldap-group-base" "QUORATE_LDAP_GROUP_BASE" "DN" "same as ldap_base"
            "Search base for LDAP groups. Choose a subtree in which only administrators can \
             create groups.";
        "ldap_nested_group_depth" "ldap-nested-group-depth" "QUORATE_LDAP_NESTED_GROUP_DEPTH" "COUNT"
            "0"
            "Levels of nested LDAP groups to resolve, 0 to 16. With 0, only direct memberships \
             apply.";
        "ldap_bind" "ldap-bind" "QUORATE_LDAP_BIND" "DN" "none"
            "Account that searches for LDAP users and groups. It must be able to read lock \
             attributes such as pwdAccountLockedTime. Without it, searches are anonymous."
            nacos "nacos.core.auth.ldap.userDn";
        "ldap_password_file" "ldap-password-file" "QUORATE_LDAP_PASSWORD_FILE" "FILE" "none"
            "File with the password of ldap_bind. Changes apply without a restart."
            nacos "nacos.core.auth.ldap.password";
        "ldap_revalidate_interval" "ldap-revalidate-interval"
        "QUORATE_LDAP_REVALIDATE_INTERVAL" "DURATION" "5m"
            "Interval for revalidating LDAP users, 1s to 24h. Deleted, locked and disabled users \
             lose access within this time.";
    }
    Logging {
        "log" "log" "QUORATE_LOG" "FILTER" "info,openraft=error"
            "Log level: error, warn, info, debug, trace or off. You can also set levels by \
             target, as in warn,quorate_raft=debug. Per-request lines are logged only if you name \
             their targets: config-client-request=info or config-trace=info.";
        "log_format" "log-format" "QUORATE_LOG_FORMAT" "FORMAT" "text"
            "Log format: text or json. Logs go to standard output, one line per event.";
    }
    Limits {
        "max_held_polls" "max-held-polls" "QUORATE_MAX_HELD_POLLS" "COUNT" "0"
            "Maximum number of concurrent long polls. Further polls of the namespace that reaches it \
             get status 503, and other namespaces can add up to a quarter more. With 0, the limit \
             follows from the hard open-file limit and the memory limit.";
        "max_grpc_connections" "max-grpc-connections" "QUORATE_MAX_GRPC_CONNECTIONS" "COUNT" "0"
            "Maximum number of gRPC connections. Further connections of the namespace that reaches \
             it are closed at their first request, and other namespaces can add up to a quarter \
             more. With 0, the limit follows from the hard open-file limit and the memory limit.";
        "max_grpc_connections_per_ip" "max-grpc-connections-per-ip" "QUORATE_MAX_GRPC_CONNECTIONS_PER_IP" "COUNT"
            "0"
            "Maximum number of gRPC connections from clients that report the same IP address. \
             Further connections are closed during setup, and their clients try another node. 0 \
             is unlimited.";
        "max_requests_per_user" "max-requests-per-user" "QUORATE_MAX_REQUESTS_PER_USER" "COUNT" "0"
            "Rate limit per user on each node, in requests per second. Further requests get \
             status 429, or error code 503 over gRPC. Requests that need no permission, such as \
             health checks and logins, are not counted. Many clients may share one user. 0 is \
             unlimited.";
        "max_requests_per_address" "max-requests-per-address" "QUORATE_MAX_REQUESTS_PER_ADDRESS" "COUNT"
            "0"
            "Rate limit per client address on each node, in requests per second. It works like \
             max_requests_per_user. Clients behind a proxy may share one address. 0 is unlimited.";
        "max_keys_per_poll" "max-keys-per-poll" "QUORATE_MAX_KEYS_PER_POLL" "COUNT" "10000"
            "Maximum number of configurations in one long poll, 1 to 1000000. Larger polls are \
             rejected.";
        "form_body_max_bytes" "form-body-max-bytes" "QUORATE_FORM_BODY_MAX_BYTES" "SIZE" "32MiB"
            "Maximum size of a request body, 1KiB to 1GiB. A configuration can have 10 MiB, and \
             percent-encoding can triple its size.";
        "body_in_flight_max_bytes" "body-in-flight-max-bytes" "QUORATE_BODY_IN_FLIGHT_MAX_BYTES" "SIZE"
            "256MiB"
            "Maximum total size of the request bodies in memory. Large responses have a separate \
             budget of the same size. Beyond it, each namespace has a reserve of one eighth, and \
             then gets status 503. It must be at least form_body_max_bytes. With a memory limit \
             below 2GiB, the default is one eighth of that limit, and at least twice \
             form_body_max_bytes.";
        "proposal_deadline" "proposal-deadline" "QUORATE_PROPOSAL_DEADLINE" "DURATION" "5s"
            "Timeout for a write to reach a quorum, including any leader election, 100ms to 1m. \
             Most Nacos clients time out after 5s.";
        "poll_hold_min" "poll-hold-min" "QUORATE_POLL_HOLD_MIN" "DURATION" "10s"
            "Minimum time for which a long poll is held, whatever timeout the client requests, \
             1ms to 1m. Nacos clients expect 10s.";
        "rollout_check_interval" "rollout-check-interval" "QUORATE_ROLLOUT_CHECK_INTERVAL" "DURATION"
            "5s"
            "Interval for checking the gates of a staged rollout, 100ms to 1m. The shortest bake \
             time is 6 intervals, and gates that cannot decide pause a rollout after 60. Short \
             intervals can mistake a reconnecting client for a failed one. Use the same value on \
             every node.";
    }
    Naming {
        "probe_networks" "probe-networks" "QUORATE_PROBE_NETWORKS" "NETWORK,..." "depends on auth"
            "Networks in which persistent instances are health-checked, such as 10.0.0.0/8. Other \
             instances keep the health status that they were registered with. By default, all \
             addresses are checked. If access control is enforced and the node listens on a \
             non-loopback address, the default excludes the node's own and link-local addresses.";
        "max_metadata" "max-metadata" "QUORATE_MAX_METADATA" "COUNT" "0"
            "Maximum total length of an instance's metadata keys and values, in characters. With \
             0, the limit is 1024 over HTTP, as in Nacos, and 16384 over gRPC, which Dubbo \
             providers need."
            nacos "nacos.naming.service.metadata.length";
        "push_merge_window" "push-merge-window" "QUORATE_PUSH_MERGE_WINDOW" "DURATION" "100ms"
            "Time after a push during which further changes to the service are batched, 1ms to \
             1m. The first change is pushed immediately, whereas Nacos waits 500ms before every \
             push. A large instance list extends the time to 1ms per kB, up to 1s."
            nacos "nacos.naming.push.pushTaskDelay";
        "held_back_percent" "held-back-percent" "QUORATE_HELD_BACK_PERCENT" "PERCENT" "50"
            "Threshold that protects a service when a node fails, 0 to 100. Instances registered \
             through that node are removed after 45s unless their clients reconnect. If they \
             exceed this percentage of the service, a network fault is more likely, so they are \
             kept for 3 minutes and counted in quorate_naming_held_back. 100 disables the \
             protection.";
    }
    Ai {
        "ai_registry" "ai-registry" "QUORATE_AI_REGISTRY" "" "true"
            "Serve the registry of MCP servers and A2A agents. With false, the node does not \
             advertise it to clients, its routes return status 404, and the console hides its \
             pages. Stored servers and agents remain. Use the same value on every node.";
        "mcp_promote_releases" "mcp-promote-releases" "QUORATE_MCP_PROMOTE_RELEASES" "" "false"
            "Make every MCP server version that is released over gRPC the latest version. Use it \
             for clients that never set is_latest, such as nacos-mcp-wrapper-python. Use the same \
             value on every node.";
        "mcp_registry_listen" "mcp-registry-listen" "QUORATE_MCP_REGISTRY_LISTEN" "HOST:PORT" "none"
            "Address of the read-only MCP Registry API. It serves the MCP servers of \
             mcp_registry_namespaces without authentication, and uses the TLS settings of the \
             HTTP port."
            nacos "nacos.ai.mcp.registry.enabled";
        "mcp_registry_namespaces" "mcp-registry-namespaces" "QUORATE_MCP_REGISTRY_NAMESPACES"
            "NAMESPACE,..." "none"
            "IDs of the namespaces that the MCP Registry API publishes. Required with \
             mcp_registry_listen.";
    }
    Compatibility {
        "context_path" "context-path" "QUORATE_CONTEXT_PATH" "PATH" "/nacos"
            "Path prefix of the Nacos HTTP API, or / for none. It must match the clients' \
             contextPath. It does not apply to /quorate, /metrics and /v3/console."
            nacos "nacos.server.contextPath";
        "param_check" "param-check" "QUORATE_PARAM_CHECK" "" "true"
            "Allow only ASCII letters and digits in data IDs and groups, besides _ - . and the \
             colon. Set it to false on every node to accept other letters, such as Chinese \
             characters. All other parameter checks always apply."
            nacos "nacos.core.param.check.enabled";
        "compatibility_console" "compatibility-console" "QUORATE_COMPATIBILITY_CONSOLE" "" "true"
            "Serve the v1 and v2 console routes, such as search, beta, clone, history and \
             namespaces. With false they return status 410, as Nacos 3 does by default."
            nacos "nacos.core.api.compatibility.console.enabled";
        "compatibility_admin" "compatibility-admin" "QUORATE_COMPATIBILITY_ADMIN" "" "true"
            "Serve the v1 and v2 admin routes, such as v2 configurations, capacity and ops. With \
             false they return status 410, as Nacos 3 does by default."
            nacos "nacos.core.api.compatibility.admin.enabled";
    }
    Raft {
        "raft_heartbeat" "raft-heartbeat" "QUORATE_RAFT_HEARTBEAT" "DURATION" "100ms"
            "Interval between the leader's heartbeats, 10ms to 10s. Use the same Raft timeouts on \
             every node.";
        "raft_election_min" "raft-election-min" "QUORATE_RAFT_ELECTION_MIN" "DURATION" "400ms"
            "Minimum election timeout, greater than raft_heartbeat. A follower starts an election \
             after raft_election_max plus a random timeout between the minimum and the maximum. \
             With the defaults, a failed leader is replaced after 1.2s to 1.6s."
            nacos "nacos.core.protocol.raft.data.election_timeout_ms";
        "raft_election_max" "raft-election-max" "QUORATE_RAFT_ELECTION_MAX" "DURATION" "800ms"
            "Maximum election timeout, greater than raft_election_min. The defaults support a \
             round trip of up to 250ms between nodes; `quorate cluster status` shows it. Above \
             that, set raft_election_min to 2 times, raft_election_max to 4 times and \
             proposal_deadline to at least 15 times the round trip.";
        "snapshot_every_bytes" "snapshot-every-bytes" "QUORATE_SNAPSHOT_EVERY_BYTES" "SIZE"
            "256MiB"
            "Log growth that triggers a snapshot. A smaller value shortens startup and saves disk \
             space, but each snapshot writes all current data.";
        "snapshot_every_seconds" "snapshot-every-seconds" "QUORATE_SNAPSHOT_EVERY_SECONDS" "DURATION"
            "1h"
            "Interval between snapshots, if anything was written."
            nacos "nacos.core.protocol.raft.data.snapshot_interval_secs";
        "raft_log_keep_bytes" "raft-log-keep-bytes" "QUORATE_RAFT_LOG_KEEP_BYTES" "SIZE" "64MiB"
            "Size of the log that is retained before the latest snapshot. A follower that is \
             further behind receives the snapshot instead.";
        "raft_segment_bytes" "raft-segment-bytes" "QUORATE_RAFT_SEGMENT_BYTES" "SIZE" "64MiB"
            "Size of one Raft log segment file, 64KiB to 1GiB. Segments are preallocated, and the \
             log is deleted in whole segments.";
    }
}

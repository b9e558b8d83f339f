//! The routes for services and instances. Request metrics count them as operation `Naming`.

use super::handler_id::HandlerId;
use super::route::{
    ApiFamily, LIST, PUBLIC, READ, RouteSpec, WRITE, admin, console, read, table, write,
};
use crate::api::http::nacos::naming::{NamingOperation, NamingRoute};
use crate::auth::Area;

macro_rules! naming {
    ($(
        $method:ident $place:ident $path:literal
        $generation:ident $operation:ident, $need:expr $(, $switch:expr)?;
    )*) => {
        table! {$(
            $method $place $path $generation HandlerId::Naming(NamingRoute {
                version: ApiFamily::$generation.api_version(),
                operation: NamingOperation::$operation,
                writes: $need.is_write(),
            }), $need $(, $switch)? => Naming;
        )*}
    };
}

/// The row for unknown paths below `/v1/ns`, which have their own error format.
pub(super) static UNKNOWN: &[RouteSpec; 1] = naming! { GET Context "" V1 Unknown, PUBLIC; };

pub(super) const TABLE: &[RouteSpec] = naming! {
    GET Context "/v1/ns/api/allDomNames" V1 AllDomNames, LIST, admin("");
    GET Context "/v1/ns/api/clientBeat" V1 Beat, WRITE;
    POST Context "/v1/ns/api/clientBeat" V1 Beat, WRITE;
    PUT Context "/v1/ns/api/clientBeat" V1 Beat, WRITE;
    GET Context "/v1/ns/api/srvIPXT" V1 List, READ;
    GET Context "/v1/ns/catalog/instances" V1 Instances, READ, console("GET /v3/console/ns/instance/list");
    GET Context "/v1/ns/catalog/service" V1 CatalogService, READ, console("GET /v3/console/ns/service");
    GET Context "/v1/ns/catalog/services" V1 Services, LIST, console("GET /v3/console/ns/service/list");
    PUT Context "/v1/ns/cluster" V1 SetCluster, WRITE, console("PUT /v3/console/ns/service/cluster");
    PUT Context "/v1/ns/health" V1 SetHealth, WRITE, admin("PUT /v3/admin/health/instance");
    GET Context "/v1/ns/health/checkers" V1 Checkers, PUBLIC, admin("GET /v3/admin/health/checkers");
    PUT Context "/v1/ns/health/instance" V1 SetHealth, WRITE, admin("PUT /v3/admin/health/instance");
    GET Context "/v1/ns/health/server" V1 Greeting, PUBLIC, admin("");
    GET Context "/v1/ns/instance" V1 Detail, READ, admin("GET /v3/admin/ns/instance");
    POST Context "/v1/ns/instance" V1 Register, WRITE;
    PUT Context "/v1/ns/instance" V1 Update, WRITE, admin("PUT /v3/admin/ns/instance");
    DELETE Context "/v1/ns/instance" V1 Deregister, WRITE;
    PATCH Context "/v1/ns/instance" V1 Patch, WRITE, admin("PUT /v3/admin/ns/instance/partial");
    PUT Context "/v1/ns/instance/beat" V1 Beat, WRITE;
    GET Context "/v1/ns/instance/list" V1 List, READ;
    PUT Context "/v1/ns/instance/metadata/batch" V1 PutMetadata, WRITE, admin("PUT /v3/admin/ns/instance/metadata/batch");
    DELETE Context "/v1/ns/instance/metadata/batch" V1 RemoveMetadata, WRITE, admin("DELETE /v3/admin/ns/instance/metadata/batch");
    GET Context "/v1/ns/instance/statuses" V1 Statuses, READ, admin("");
    GET Context "/v1/ns/operator/distro/client" V1 Responsible, read(Area::State), admin("GET /v3/admin/ns/client/distro");
    GET Context "/v1/ns/operator/distro/status" V1 MemberStatus, read(Area::Members), admin("");
    PUT Context "/v1/ns/operator/log" V1 SetLog, write(Area::Operations), admin("PUT /v3/admin/ns/ops/log");
    GET Context "/v1/ns/operator/metrics" V1 Metrics, PUBLIC;
    GET Context "/v1/ns/operator/push/state" V1 PushState, read(Area::State), admin("");
    GET Context "/v1/ns/operator/servers" V1 Members, read(Area::Members), admin("");
    GET Context "/v1/ns/operator/switches" V1 Switches, read(Area::State), admin("GET /v3/admin/ns/ops/switches");
    PUT Context "/v1/ns/operator/switches" V1 SetSwitch, write(Area::Operations), admin("PUT /v3/admin/ns/ops/switches");
    GET Context "/v1/ns/ops/distro/client" V1 Responsible, read(Area::State), admin("GET /v3/admin/ns/client/distro");
    GET Context "/v1/ns/ops/distro/status" V1 MemberStatus, read(Area::Members), admin("");
    PUT Context "/v1/ns/ops/log" V1 SetLog, write(Area::Operations), admin("PUT /v3/admin/ns/ops/log");
    GET Context "/v1/ns/ops/metrics" V1 Metrics, PUBLIC;
    GET Context "/v1/ns/ops/push/state" V1 PushState, read(Area::State), admin("");
    GET Context "/v1/ns/ops/servers" V1 Members, read(Area::Members), admin("");
    GET Context "/v1/ns/ops/switches" V1 Switches, read(Area::State), admin("GET /v3/admin/ns/ops/switches");
    PUT Context "/v1/ns/ops/switches" V1 SetSwitch, write(Area::Operations), admin("PUT /v3/admin/ns/ops/switches");
    GET Context "/v1/ns/service" V1 Service, READ, admin("GET /v3/admin/ns/service");
    POST Context "/v1/ns/service" V1 CreateService, WRITE, admin("POST /v3/admin/ns/service");
    PUT Context "/v1/ns/service" V1 UpdateService, WRITE, admin("PUT /v3/admin/ns/service");
    DELETE Context "/v1/ns/service" V1 RemoveService, WRITE, admin("DELETE /v3/admin/ns/service");
    GET Context "/v1/ns/service/list" V1 Names, LIST;
    GET Context "/v1/ns/service/names" V1 AllNames, LIST, admin("");
    GET Context "/v1/ns/service/selector/types" V1 SelectorTypes, PUBLIC, admin("GET /v3/admin/ns/service/selector/types");
    GET Context "/v1/ns/service/subscribers" V1 Subscribers, READ, admin("GET /v3/admin/ns/service/subscribers");
    GET Context "/v2/ns/catalog/instances" V2 Instances, READ, console("GET /v3/console/ns/instance/list");
    GET Context "/v2/ns/client" V2 Client, read(Area::Clients), admin("GET /v3/admin/ns/client");
    GET Context "/v2/ns/client/list" V2 Clients, read(Area::Clients), admin("GET /v3/admin/ns/client/list");
    GET Context "/v2/ns/client/publish/list" V2 Published, read(Area::Clients), admin("GET /v3/admin/ns/client/publish/list");
    GET Context "/v2/ns/client/service/publisher/list" V2 PublishersOf, READ, admin("GET /v3/admin/ns/client/service/publisher/list");
    GET Context "/v2/ns/client/service/subscriber/list" V2 SubscribersOf, READ, admin("GET /v3/admin/ns/client/service/subscriber/list");
    GET Context "/v2/ns/client/subscribe/list" V2 Subscribed, read(Area::Clients), admin("GET /v3/admin/ns/client/subscribe/list");
    PUT Context "/v2/ns/health" V2 SetHealth, WRITE, admin("PUT /v3/admin/health/instance");
    PUT Context "/v2/ns/health/instance" V2 SetHealth, WRITE, admin("PUT /v3/admin/health/instance");
    GET Context "/v2/ns/instance" V2 Detail, READ, admin("GET /v3/admin/ns/instance");
    POST Context "/v2/ns/instance" V2 Register, WRITE, admin("POST /v3/client/ns/instance");
    PUT Context "/v2/ns/instance" V2 Update, WRITE, admin("PUT /v3/admin/ns/instance");
    DELETE Context "/v2/ns/instance" V2 Deregister, WRITE, admin("DELETE /v3/client/ns/instance");
    PATCH Context "/v2/ns/instance" V2 Patch, WRITE, admin("PUT /v3/admin/ns/instance/partial");
    PUT Context "/v2/ns/instance/beat" V2 Beat, WRITE, admin("POST /v3/client/ns/instance?heartBeat=true");
    GET Context "/v2/ns/instance/list" V2 List, READ, admin("GET /v3/client/ns/instance/list");
    PUT Context "/v2/ns/instance/metadata/batch" V2 PutMetadata, WRITE, admin("PUT /v3/admin/ns/instance/metadata/batch");
    DELETE Context "/v2/ns/instance/metadata/batch" V2 RemoveMetadata, WRITE, admin("DELETE /v3/admin/ns/instance/metadata/batch");
    GET Context "/v2/ns/instance/statuses/{*key}" V2 Statuses, READ, admin("");
    GET Context "/v2/ns/operator/metrics" V2 Metrics, PUBLIC, admin("GET /v3/admin/ns/ops/metrics");
    GET Context "/v2/ns/operator/switches" V2 Switches, read(Area::State), admin("GET /v3/admin/ns/ops/switches");
    PUT Context "/v2/ns/operator/switches" V2 SetSwitch, write(Area::Operations), admin("PUT /v3/admin/ns/ops/switches");
    GET Context "/v2/ns/ops/metrics" V2 Metrics, PUBLIC, admin("GET /v3/admin/ns/ops/metrics");
    GET Context "/v2/ns/ops/switches" V2 Switches, read(Area::State), admin("GET /v3/admin/ns/ops/switches");
    PUT Context "/v2/ns/ops/switches" V2 SetSwitch, write(Area::Operations), admin("PUT /v3/admin/ns/ops/switches");
    GET Context "/v2/ns/service" V2 Service, READ, admin("GET /v3/admin/ns/service");
    POST Context "/v2/ns/service" V2 CreateService, WRITE, admin("POST /v3/admin/ns/service");
    PUT Context "/v2/ns/service" V2 UpdateService, WRITE, admin("PUT /v3/admin/ns/service");
    DELETE Context "/v2/ns/service" V2 RemoveService, WRITE, admin("DELETE /v3/admin/ns/service");
    GET Context "/v2/ns/service/list" V2 Names, LIST, admin("GET /v3/admin/ns/service/list");
    GET Context "/v3/admin/ns/client" V3Admin Client, read(Area::Clients);
    GET Context "/v3/admin/ns/client/distro" V3Admin Responsible, read(Area::State);
    GET Context "/v3/admin/ns/client/list" V3Admin Clients, read(Area::Clients);
    GET Context "/v3/admin/ns/client/publish/list" V3Admin Published, read(Area::Clients);
    GET Context "/v3/admin/ns/client/service/publisher/list" V3Admin PublishersOf, READ;
    GET Context "/v3/admin/ns/client/service/subscriber/list" V3Admin SubscribersOf, READ;
    GET Context "/v3/admin/ns/client/subscribe/list" V3Admin Subscribed, read(Area::Clients);
    PUT Context "/v3/admin/ns/cluster" V3Admin SetCluster, WRITE;
    GET Context "/v3/admin/ns/health/checkers" V3Admin Checkers, PUBLIC;
    PUT Context "/v3/admin/ns/health/instance" V3Admin SetHealth, WRITE;
    GET Context "/v3/admin/ns/instance" V3Admin Detail, READ;
    POST Context "/v3/admin/ns/instance" V3Admin Register, WRITE;
    PUT Context "/v3/admin/ns/instance" V3Admin Update, WRITE;
    DELETE Context "/v3/admin/ns/instance" V3Admin Deregister, WRITE;
    GET Context "/v3/admin/ns/instance/list" V3Admin Instances, READ;
    PUT Context "/v3/admin/ns/instance/metadata/batch" V3Admin PutMetadata, WRITE;
    DELETE Context "/v3/admin/ns/instance/metadata/batch" V3Admin RemoveMetadata, WRITE;
    PUT Context "/v3/admin/ns/instance/partial" V3Admin Patch, WRITE;
    PUT Context "/v3/admin/ns/ops/log" V3Admin SetLog, write(Area::Operations);
    GET Context "/v3/admin/ns/ops/metrics" V3Admin Metrics, PUBLIC;
    GET Context "/v3/admin/ns/ops/switches" V3Admin Switches, read(Area::State);
    PUT Context "/v3/admin/ns/ops/switches" V3Admin SetSwitch, write(Area::Operations);
    GET Context "/v3/admin/ns/service" V3Admin Service, READ;
    POST Context "/v3/admin/ns/service" V3Admin CreateService, WRITE;
    PUT Context "/v3/admin/ns/service" V3Admin UpdateService, WRITE;
    DELETE Context "/v3/admin/ns/service" V3Admin RemoveService, WRITE;
    GET Context "/v3/admin/ns/service/list" V3Admin Services, LIST;
    GET Context "/v3/admin/ns/service/selector/types" V3Admin SelectorTypes, PUBLIC;
    GET Context "/v3/admin/ns/service/subscribers" V3Admin Subscribers, READ;
    POST Context "/v3/client/ns/instance" V3Client RegisterOrBeat, WRITE;
    DELETE Context "/v3/client/ns/instance" V3Client Deregister, WRITE;
    GET Context "/v3/client/ns/instance/list" V3Client Hosts, READ;
    PUT Both "/v3/console/ns/instance" V3Console Update, WRITE;
    GET Both "/v3/console/ns/instance/list" V3Console Instances, READ;
    PUT Both "/v3/console/ns/instance/partial" V3Console Patch, WRITE;
    GET Both "/v3/console/ns/service" V3Console Service, READ;
    POST Both "/v3/console/ns/service" V3Console CreateService, WRITE;
    PUT Both "/v3/console/ns/service" V3Console UpdateService, WRITE;
    DELETE Both "/v3/console/ns/service" V3Console RemoveService, WRITE;
    PUT Both "/v3/console/ns/service/cluster" V3Console SetCluster, WRITE;
    GET Both "/v3/console/ns/service/list" V3Console Services, LIST;
    GET Both "/v3/console/ns/service/selector/types" V3Console SelectorTypes, PUBLIC;
    GET Both "/v3/console/ns/service/subscribers" V3Console Subscribers, READ;
};

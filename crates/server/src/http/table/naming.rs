//! Services and instances. The last column says with which setting a route goes, and what is recommended
//! instead of it. `V2` stands also at the routes of v3's clients, which are answered in the same form.

use hyper::Method;

use super::{PathRoot, Row};
use crate::http::envelope::Dialect;
use crate::http::naming::Class::{Admin, Client, Console, Lasting};
use crate::http::naming::{NamingOperation, NamingRoute};
use crate::http::route::Route;

macro_rules! naming {
    ($($method:ident $place:ident $path:literal $dialect:ident $operation:ident $class:expr;)*) => {
        pub(super) const ROWS: &[Row] = &[$(Row {
            method: Method::$method,
            place: PathRoot::$place,
            path: $path,
            route: Route::Naming(NamingRoute {
                dialect: Dialect::$dialect,
                what: NamingOperation::$operation,
                class: $class,
            }),
        }),*];
    };
}

naming! {
    GET Context "/v1/ns/api/allDomNames" V1 AllDomNames Admin("");
    GET Context "/v1/ns/api/clientBeat" V1 Beat Client("POST /v3/client/ns/instance?heartBeat=true");
    POST Context "/v1/ns/api/clientBeat" V1 Beat Client("POST /v3/client/ns/instance?heartBeat=true");
    PUT Context "/v1/ns/api/clientBeat" V1 Beat Client("POST /v3/client/ns/instance?heartBeat=true");
    GET Context "/v1/ns/api/srvIPXT" V1 List Client("GET /v3/client/ns/instance/list");
    GET Context "/v1/ns/catalog/instances" V1 Instances Console("GET /v3/console/ns/instance/list");
    GET Context "/v1/ns/catalog/service" V1 CatalogService Console("GET /v3/console/ns/service");
    GET Context "/v1/ns/catalog/services" V1 Services Console("GET /v3/console/ns/service/list");
    PUT Context "/v1/ns/cluster" V1 SetCluster Console("PUT /v3/console/ns/service/cluster");
    PUT Context "/v1/ns/health" V1 SetHealth Admin("PUT /v3/admin/health/instance");
    GET Context "/v1/ns/health/checkers" V1 Checkers Admin("GET /v3/admin/health/checkers");
    PUT Context "/v1/ns/health/instance" V1 SetHealth Admin("PUT /v3/admin/health/instance");
    GET Context "/v1/ns/health/server" V1 Greeting Admin("");
    GET Context "/v1/ns/instance" V1 Detail Admin("GET /v3/admin/ns/instance");
    POST Context "/v1/ns/instance" V1 Register Client("POST /v3/client/ns/instance");
    PUT Context "/v1/ns/instance" V1 Update Admin("PUT /v3/admin/ns/instance");
    DELETE Context "/v1/ns/instance" V1 Deregister Client("DELETE /v3/client/ns/instance");
    PATCH Context "/v1/ns/instance" V1 Patch Admin("PUT /v3/admin/ns/instance/partial");
    PUT Context "/v1/ns/instance/beat" V1 Beat Client("POST /v3/client/ns/instance?heartBeat=true");
    GET Context "/v1/ns/instance/list" V1 List Client("GET /v3/client/ns/instance/list");
    PUT Context "/v1/ns/instance/metadata/batch" V1 PutMetadata Admin("PUT /v3/admin/ns/instance/metadata/batch");
    DELETE Context "/v1/ns/instance/metadata/batch" V1 TakeMetadata Admin("DELETE /v3/admin/ns/instance/metadata/batch");
    GET Context "/v1/ns/instance/statuses" V1 Statuses Admin("");
    GET Context "/v1/ns/operator/distro/client" V1 Responsible Admin("GET /v3/admin/ns/client/distro");
    GET Context "/v1/ns/operator/distro/status" V1 MemberStatus Admin("");
    PUT Context "/v1/ns/operator/log" V1 SetLog Admin("PUT /v3/admin/ns/ops/log");
    GET Context "/v1/ns/operator/metrics" V1 Metrics Client("GET /v3/admin/ns/ops/metrics");
    GET Context "/v1/ns/operator/push/state" V1 PushState Admin("");
    GET Context "/v1/ns/operator/servers" V1 Members Admin("");
    GET Context "/v1/ns/operator/switches" V1 Switches Admin("GET /v3/admin/ns/ops/switches");
    PUT Context "/v1/ns/operator/switches" V1 SetSwitch Admin("PUT /v3/admin/ns/ops/switches");
    GET Context "/v1/ns/ops/distro/client" V1 Responsible Admin("GET /v3/admin/ns/client/distro");
    GET Context "/v1/ns/ops/distro/status" V1 MemberStatus Admin("");
    PUT Context "/v1/ns/ops/log" V1 SetLog Admin("PUT /v3/admin/ns/ops/log");
    GET Context "/v1/ns/ops/metrics" V1 Metrics Client("GET /v3/admin/ns/ops/metrics");
    GET Context "/v1/ns/ops/push/state" V1 PushState Admin("");
    GET Context "/v1/ns/ops/servers" V1 Members Admin("");
    GET Context "/v1/ns/ops/switches" V1 Switches Admin("GET /v3/admin/ns/ops/switches");
    PUT Context "/v1/ns/ops/switches" V1 SetSwitch Admin("PUT /v3/admin/ns/ops/switches");
    GET Context "/v1/ns/service" V1 Service Admin("GET /v3/admin/ns/service");
    POST Context "/v1/ns/service" V1 CreateService Admin("POST /v3/admin/ns/service");
    PUT Context "/v1/ns/service" V1 UpdateService Admin("PUT /v3/admin/ns/service");
    DELETE Context "/v1/ns/service" V1 RemoveService Admin("DELETE /v3/admin/ns/service");
    GET Context "/v1/ns/service/list" V1 Names Client("GET /v3/admin/ns/service/list");
    GET Context "/v1/ns/service/names" V1 AllNames Admin("");
    GET Context "/v1/ns/service/selector/types" V1 SelectorTypes Admin("GET /v3/admin/ns/service/selector/types");
    GET Context "/v1/ns/service/subscribers" V1 Subscribers Admin("GET /v3/admin/ns/service/subscribers");
    GET Context "/v2/ns/catalog/instances" V2 Instances Console("GET /v3/console/ns/instance/list");
    GET Context "/v2/ns/client" V2 Client Admin("GET /v3/admin/ns/client");
    GET Context "/v2/ns/client/list" V2 Clients Admin("GET /v3/admin/ns/client/list");
    GET Context "/v2/ns/client/publish/list" V2 Published Admin("GET /v3/admin/ns/client/publish/list");
    GET Context "/v2/ns/client/service/publisher/list" V2 PublishersOf Admin("GET /v3/admin/ns/client/service/publisher/list");
    GET Context "/v2/ns/client/service/subscriber/list" V2 SubscribersOf Admin("GET /v3/admin/ns/client/service/subscriber/list");
    GET Context "/v2/ns/client/subscribe/list" V2 Subscribed Admin("GET /v3/admin/ns/client/subscribe/list");
    PUT Context "/v2/ns/health" V2 SetHealth Admin("PUT /v3/admin/health/instance");
    PUT Context "/v2/ns/health/instance" V2 SetHealth Admin("PUT /v3/admin/health/instance");
    GET Context "/v2/ns/instance" V2 Detail Admin("GET /v3/admin/ns/instance");
    POST Context "/v2/ns/instance" V2 Register Client("POST /v3/client/ns/instance");
    PUT Context "/v2/ns/instance" V2 Update Admin("PUT /v3/admin/ns/instance");
    DELETE Context "/v2/ns/instance" V2 Deregister Client("DELETE /v3/client/ns/instance");
    PATCH Context "/v2/ns/instance" V2 Patch Admin("PUT /v3/admin/ns/instance/partial");
    PUT Context "/v2/ns/instance/beat" V2 Beat Client("POST /v3/client/ns/instance?heartBeat=true");
    GET Context "/v2/ns/instance/list" V2 List Client("GET /v3/client/ns/instance/list");
    PUT Context "/v2/ns/instance/metadata/batch" V2 PutMetadata Admin("PUT /v3/admin/ns/instance/metadata/batch");
    DELETE Context "/v2/ns/instance/metadata/batch" V2 TakeMetadata Admin("DELETE /v3/admin/ns/instance/metadata/batch");
    GET Context "/v2/ns/operator/metrics" V2 Metrics Client("GET /v3/admin/ns/ops/metrics");
    GET Context "/v2/ns/operator/switches" V2 Switches Admin("GET /v3/admin/ns/ops/switches");
    PUT Context "/v2/ns/operator/switches" V2 SetSwitch Admin("PUT /v3/admin/ns/ops/switches");
    GET Context "/v2/ns/ops/metrics" V2 Metrics Client("GET /v3/admin/ns/ops/metrics");
    GET Context "/v2/ns/ops/switches" V2 Switches Admin("GET /v3/admin/ns/ops/switches");
    PUT Context "/v2/ns/ops/switches" V2 SetSwitch Admin("PUT /v3/admin/ns/ops/switches");
    GET Context "/v2/ns/service" V2 Service Admin("GET /v3/admin/ns/service");
    POST Context "/v2/ns/service" V2 CreateService Admin("POST /v3/admin/ns/service");
    PUT Context "/v2/ns/service" V2 UpdateService Admin("PUT /v3/admin/ns/service");
    DELETE Context "/v2/ns/service" V2 RemoveService Admin("DELETE /v3/admin/ns/service");
    GET Context "/v2/ns/service/list" V2 Names Client("GET /v3/admin/ns/service/list");
    GET Context "/v3/admin/ns/client" Admin Client Lasting;
    GET Context "/v3/admin/ns/client/distro" Admin Responsible Lasting;
    GET Context "/v3/admin/ns/client/list" Admin Clients Lasting;
    GET Context "/v3/admin/ns/client/publish/list" Admin Published Lasting;
    GET Context "/v3/admin/ns/client/service/publisher/list" Admin PublishersOf Lasting;
    GET Context "/v3/admin/ns/client/service/subscriber/list" Admin SubscribersOf Lasting;
    GET Context "/v3/admin/ns/client/subscribe/list" Admin Subscribed Lasting;
    PUT Context "/v3/admin/ns/cluster" Admin SetCluster Lasting;
    GET Context "/v3/admin/ns/health/checkers" Admin Checkers Lasting;
    PUT Context "/v3/admin/ns/health/instance" Admin SetHealth Lasting;
    GET Context "/v3/admin/ns/instance" Admin Detail Lasting;
    POST Context "/v3/admin/ns/instance" Admin Register Lasting;
    PUT Context "/v3/admin/ns/instance" Admin Update Lasting;
    DELETE Context "/v3/admin/ns/instance" Admin Deregister Lasting;
    GET Context "/v3/admin/ns/instance/list" Admin Instances Lasting;
    PUT Context "/v3/admin/ns/instance/metadata/batch" Admin PutMetadata Lasting;
    DELETE Context "/v3/admin/ns/instance/metadata/batch" Admin TakeMetadata Lasting;
    PUT Context "/v3/admin/ns/instance/partial" Admin Patch Lasting;
    PUT Context "/v3/admin/ns/ops/log" Admin SetLog Lasting;
    GET Context "/v3/admin/ns/ops/metrics" Admin Metrics Lasting;
    GET Context "/v3/admin/ns/ops/switches" Admin Switches Lasting;
    PUT Context "/v3/admin/ns/ops/switches" Admin SetSwitch Lasting;
    GET Context "/v3/admin/ns/service" Admin Service Lasting;
    POST Context "/v3/admin/ns/service" Admin CreateService Lasting;
    PUT Context "/v3/admin/ns/service" Admin UpdateService Lasting;
    DELETE Context "/v3/admin/ns/service" Admin RemoveService Lasting;
    GET Context "/v3/admin/ns/service/list" Admin Services Lasting;
    GET Context "/v3/admin/ns/service/selector/types" Admin SelectorTypes Lasting;
    GET Context "/v3/admin/ns/service/subscribers" Admin Subscribers Lasting;
    POST Context "/v3/client/ns/instance" V2 RegisterOrBeat Lasting;
    DELETE Context "/v3/client/ns/instance" V2 Deregister Lasting;
    GET Context "/v3/client/ns/instance/list" V2 Hosts Lasting;
    PUT Both "/v3/console/ns/instance" Console Update Lasting;
    GET Both "/v3/console/ns/instance/list" Console Instances Lasting;
    PUT Both "/v3/console/ns/instance/partial" Console Patch Lasting;
    GET Both "/v3/console/ns/service" Console Service Lasting;
    POST Both "/v3/console/ns/service" Console CreateService Lasting;
    PUT Both "/v3/console/ns/service" Console UpdateService Lasting;
    DELETE Both "/v3/console/ns/service" Console RemoveService Lasting;
    PUT Both "/v3/console/ns/service/cluster" Console SetCluster Lasting;
    GET Both "/v3/console/ns/service/list" Console Services Lasting;
    GET Both "/v3/console/ns/service/selector/types" Console SelectorTypes Lasting;
    GET Both "/v3/console/ns/service/subscribers" Console Subscribers Lasting;
}

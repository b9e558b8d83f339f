//! The admin and console routes for configs and namespaces. Request metrics count them as operation
//! `Other`.

use super::handler_id::HandlerId;
use super::route::{
    ADMINISTER, AUTHENTICATED, ApiFamily, LIST, PUBLIC, READ, RouteSpec, WRITE, admin, console,
    read, table, write,
};
use crate::api::http::nacos::admin::{ConfigOperation, ConfigRoute};
use crate::auth::Area;

macro_rules! configs {
    ($(
        $method:ident $place:ident $path:literal $([$name:literal = $value:literal])?
        $generation:ident $operation:ident, $need:expr $(, $switch:expr)?;
    )*) => {
        table! {$(
            $method $place $path $([$name = $value])? $generation HandlerId::ConfigAdmin(ConfigRoute {
                version: ApiFamily::$generation.api_version(),
                operation: ConfigOperation::$operation,
                writes: $need.is_write(),
            }), $need $(, $switch)?;
        )*}
    };
}

pub(super) const TABLE: &[RouteSpec] = configs! {
    GET Both "/v1/console/namespaces" V1 NamespaceGet, AUTHENTICATED, console("GET /v3/console/core/namespace/list");
    POST Both "/v1/console/namespaces" V1 NamespaceCreate, write(Area::Namespaces), console("POST /v3/console/core/namespace");
    PUT Both "/v1/console/namespaces" V1 NamespaceEdit, ADMINISTER, console("PUT /v3/console/core/namespace");
    DELETE Both "/v1/console/namespaces" V1 NamespaceRemove, write(Area::Namespaces), console("DELETE /v3/console/core/namespace");
    GET Context "/v1/core/ops/idInfo" V1 Ids, AUTHENTICATED, admin("GET /v3/admin/core/ops/ids");
    PUT Context "/v1/core/ops/log" V1 SetCoreLog, write(Area::Operations), admin("PUT /v3/admin/core/ops/log");
    GET Context "/v1/cs/capacity" V1 Capacity, AUTHENTICATED, admin("GET /v3/admin/cs/capacity");
    POST Context "/v1/cs/capacity" V1 SetCapacity, write(Area::Operations), admin("POST /v3/admin/cs/capacity");
    GET Context "/v1/cs/configs" ["show" = "all"] V1 Detail, READ, console("GET /v3/console/cs/config");
    GET Context "/v1/cs/configs" ["search" = "accurate"] V1 Search, LIST, console("GET /v3/console/cs/config/list");
    GET Context "/v1/cs/configs" ["search" = "blur"] V1 Search, LIST, console("GET /v3/console/cs/config/list");
    GET Context "/v1/cs/configs" ["beta" = "true"] V1 Beta, READ, console("GET /v3/console/cs/config/beta");
    GET Context "/v1/cs/configs" ["export" = "true"] V1 Export, LIST, console("GET /v3/console/cs/config/export");
    GET Context "/v1/cs/configs" ["exportV2" = "true"] V1 ExportV2, LIST, console("GET /v3/console/cs/config/export2");
    POST Context "/v1/cs/configs" ["import" = "true"] V1 Import, WRITE, console("POST /v3/console/cs/config/import");
    POST Context "/v1/cs/configs" ["clone" = "true"] V1 Clone, WRITE, console("POST /v3/console/cs/config/clone");
    DELETE Context "/v1/cs/configs" ["delType" = "ids"] V1 RemoveMany, WRITE, console("DELETE /v3/console/cs/config/batchDelete");
    DELETE Context "/v1/cs/configs" ["beta" = "true"] V1 StopBeta, WRITE, console("DELETE /v3/console/cs/config/beta");
    GET Context "/v1/cs/configs/catalog" V1 Catalog, READ, admin("GET /v3/admin/cs/config");
    GET Context "/v1/cs/configs/listener" V1 ListenersOfKey, READ, console("GET /v3/console/cs/config/listener");
    GET Context "/v1/cs/health" V1 Health, PUBLIC, admin("");
    GET Context "/v1/cs/history" V1 HistoryRecord, READ, console("GET /v3/console/cs/history");
    GET Context "/v1/cs/history/configs" V1 HistoryConfigs, LIST, console("GET /v3/console/cs/history/configs");
    GET Context "/v1/cs/history/previous" V1 HistoryPrevious, READ, console("GET /v3/console/cs/history/previous");
    GET Context "/v1/cs/listener" V1 ListenersOfIp, LIST, console("GET /v3/console/cs/config/listener/ip");
    GET Context "/v1/cs/metrics/cluster" V1 ClientMetrics, read(Area::Clients), admin("GET /v3/admin/cs/metrics/cluster");
    GET Context "/v1/cs/metrics/current" V1 LocalClientMetrics, read(Area::Clients), admin("GET /v3/admin/cs/metrics/ip");
    POST Context "/v1/cs/ops/data/removal" V1 Derby, read(Area::Operations), admin("GET /v3/admin/cs/ops/derby");
    GET Context "/v1/cs/ops/derby" V1 Derby, read(Area::Operations), admin("GET /v3/admin/cs/ops/derby");
    POST Context "/v1/cs/ops/localCache" V1 LocalCache, write(Area::Operations), admin("POST /v3/admin/cs/ops/localCache");
    PUT Context "/v1/cs/ops/log" V1 SetLog, write(Area::Operations), admin("PUT /v3/admin/cs/ops/log");
    GET Both "/v2/console/namespace" V2 NamespaceGet, AUTHENTICATED, console("GET /v3/console/core/namespace/list");
    POST Both "/v2/console/namespace" V2 NamespaceCreate, write(Area::Namespaces), console("POST /v3/console/core/namespace");
    PUT Both "/v2/console/namespace" V2 NamespaceEdit, ADMINISTER, console("PUT /v3/console/core/namespace");
    DELETE Both "/v2/console/namespace" V2 NamespaceRemove, write(Area::Namespaces), console("DELETE /v3/console/core/namespace");
    GET Both "/v2/console/namespace/list" V2 NamespaceList, AUTHENTICATED, console("GET /v3/console/core/namespace/list");
    GET Context "/v2/core/loader/cluster" V2 LoaderCluster, read(Area::Clients), admin("GET /v3/admin/core/loader/cluster");
    GET Context "/v2/core/loader/current" V2 Loader, read(Area::Clients), admin("GET /v3/admin/core/loader/current");
    GET Context "/v2/core/loader/reloadClient" V2 ReloadClient, write(Area::Clients), admin("POST /v3/admin/core/loader/reloadClient");
    GET Context "/v2/core/loader/reloadCurrent" V2 Reload, write(Area::Clients), admin("POST /v3/admin/core/loader/reloadCurrent");
    GET Context "/v2/core/loader/smartReloadCluster" V2 ReloadSmart, write(Area::Clients), admin("POST /v3/admin/core/loader/smartReloadCluster");
    GET Context "/v2/core/ops/ids" V2 Ids, AUTHENTICATED, admin("GET /v3/admin/core/ops/ids");
    PUT Context "/v2/core/ops/log" V2 SetCoreLog, write(Area::Operations), admin("PUT /v3/admin/core/ops/log");
    GET Context "/v2/cs/config" V2 Get, READ, admin("GET /v3/admin/cs/config");
    POST Context "/v2/cs/config" V2 Publish, WRITE, admin("POST /v3/admin/cs/config");
    DELETE Context "/v2/cs/config" V2 Remove, WRITE, admin("DELETE /v3/admin/cs/config");
    GET Context "/v2/cs/config/searchDetail" V2 Search, LIST, console("GET /v3/console/cs/config/searchDetail");
    GET Context "/v2/cs/history" V2 HistoryRecord, READ, admin("GET /v3/admin/cs/history");
    GET Context "/v2/cs/history/configs" V2 HistoryConfigs, LIST, admin("GET /v3/admin/cs/history/configs");
    GET Context "/v2/cs/history/detail" V2 HistoryDetail, READ;
    GET Context "/v2/cs/history/list" V2 HistoryList, READ, admin("GET /v3/admin/cs/history/list");
    GET Context "/v2/cs/history/previous" V2 HistoryPrevious, READ, admin("GET /v3/admin/cs/history/previous");
    GET Context "/v3/admin/core/loader/cluster" V3Admin LoaderCluster, read(Area::Clients);
    GET Context "/v3/admin/core/loader/current" V3Admin Loader, read(Area::Clients);
    POST Context "/v3/admin/core/loader/reloadClient" V3Admin ReloadClient, write(Area::Clients);
    POST Context "/v3/admin/core/loader/reloadCurrent" V3Admin Reload, write(Area::Clients);
    POST Context "/v3/admin/core/loader/smartReloadCluster" V3Admin ReloadSmart, write(Area::Clients);
    GET Context "/v3/admin/core/namespace" V3Admin NamespaceGet, AUTHENTICATED;
    POST Context "/v3/admin/core/namespace" V3Admin NamespaceCreate, write(Area::Namespaces);
    PUT Context "/v3/admin/core/namespace" V3Admin NamespaceEdit, ADMINISTER;
    DELETE Context "/v3/admin/core/namespace" V3Admin NamespaceRemove, write(Area::Namespaces);
    GET Context "/v3/admin/core/namespace/check" V3Admin NamespaceExists, AUTHENTICATED;
    GET Context "/v3/admin/core/namespace/list" V3Admin NamespaceList, AUTHENTICATED;
    GET Context "/v3/admin/core/ops/ids" V3Admin Ids, AUTHENTICATED;
    PUT Context "/v3/admin/core/ops/log" V3Admin SetCoreLog, write(Area::Operations);
    GET Context "/v3/admin/cs/capacity" V3Admin Capacity, AUTHENTICATED;
    POST Context "/v3/admin/cs/capacity" V3Admin SetCapacity, write(Area::Operations);
    GET Context "/v3/admin/cs/config" V3Admin Detail, READ;
    POST Context "/v3/admin/cs/config" V3Admin Publish, WRITE;
    DELETE Context "/v3/admin/cs/config" V3Admin Remove, WRITE;
    DELETE Context "/v3/admin/cs/config/batch" V3Admin RemoveMany, WRITE;
    GET Context "/v3/admin/cs/config/beta" V3Admin Beta, READ;
    DELETE Context "/v3/admin/cs/config/beta" V3Admin StopBeta, WRITE;
    POST Context "/v3/admin/cs/config/clone" V3Admin Clone, WRITE;
    GET Context "/v3/admin/cs/config/export" V3Admin ExportV2, LIST;
    POST Context "/v3/admin/cs/config/import" V3Admin Import, WRITE;
    GET Context "/v3/admin/cs/config/list" V3Admin Search, LIST;
    GET Context "/v3/admin/cs/config/listener" V3Admin ListenersOfKey, READ;
    PUT Context "/v3/admin/cs/config/metadata" V3Admin UpdateMetadata, WRITE;
    GET Context "/v3/admin/cs/history" V3Admin HistoryRecord, READ;
    GET Context "/v3/admin/cs/history/configs" V3Admin HistoryConfigs, LIST;
    GET Context "/v3/admin/cs/history/list" V3Admin HistoryList, READ;
    GET Context "/v3/admin/cs/history/previous" V3Admin HistoryPrevious, READ;
    GET Context "/v3/admin/cs/listener" V3Admin ListenersOfIp, LIST;
    GET Context "/v3/admin/cs/metrics/cluster" V3Admin ClientMetrics, read(Area::Clients);
    GET Context "/v3/admin/cs/metrics/ip" V3Admin LocalClientMetrics, read(Area::Clients);
    GET Context "/v3/admin/cs/ops/derby" V3Admin Derby, read(Area::Operations);
    POST Context "/v3/admin/cs/ops/derby/import" V3Admin Derby, read(Area::Operations);
    POST Context "/v3/admin/cs/ops/localCache" V3Admin LocalCache, write(Area::Operations);
    PUT Context "/v3/admin/cs/ops/log" V3Admin SetLog, write(Area::Operations);
    GET Both "/v3/console/core/namespace" V3Console NamespaceGet, AUTHENTICATED;
    POST Both "/v3/console/core/namespace" V3Console NamespaceCreate, write(Area::Namespaces);
    PUT Both "/v3/console/core/namespace" V3Console NamespaceEdit, ADMINISTER;
    DELETE Both "/v3/console/core/namespace" V3Console NamespaceRemove, write(Area::Namespaces);
    GET Both "/v3/console/core/namespace/exist" V3Console NamespaceExists, AUTHENTICATED;
    GET Both "/v3/console/core/namespace/list" V3Console NamespaceList, AUTHENTICATED;
    GET Both "/v3/console/cs/config" V3Console Detail, READ;
    POST Both "/v3/console/cs/config" V3Console Publish, WRITE;
    DELETE Both "/v3/console/cs/config" V3Console Remove, WRITE;
    DELETE Both "/v3/console/cs/config/batchDelete" V3Console RemoveMany, WRITE;
    GET Both "/v3/console/cs/config/beta" V3Console Beta, READ;
    DELETE Both "/v3/console/cs/config/beta" V3Console StopBeta, WRITE;
    POST Both "/v3/console/cs/config/clone" V3Console Clone, WRITE;
    GET Both "/v3/console/cs/config/export" V3Console ExportV2, LIST;
    GET Both "/v3/console/cs/config/export2" V3Console ExportV2, LIST;
    POST Both "/v3/console/cs/config/import" V3Console Import, WRITE;
    GET Both "/v3/console/cs/config/list" V3Console Search, LIST;
    GET Both "/v3/console/cs/config/listener" V3Console ListenersOfKey, READ;
    GET Both "/v3/console/cs/config/listener/ip" V3Console ListenersOfIp, LIST;
    GET Both "/v3/console/cs/config/searchDetail" V3Console Search, LIST;
    GET Both "/v3/console/cs/history" V3Console HistoryRecord, READ;
    GET Both "/v3/console/cs/history/configs" V3Console HistoryConfigs, LIST;
    GET Both "/v3/console/cs/history/list" V3Console HistoryList, READ;
    GET Both "/v3/console/cs/history/previous" V3Console HistoryPrevious, READ;
};

//! Configurations and namespaces, as administrators and consoles ask for them.

use hyper::Method;

use super::{PathRoot, Row};
use crate::http::envelope::Dialect;
use crate::http::manage::{ConfigOperation, ConfigRoute};
use crate::http::route::Route;

macro_rules! configs {
    ($($method:ident $place:ident $path:literal $dialect:ident $operation:ident;)*) => {
        pub(super) const ROWS: &[Row] = &[$(Row {
            method: Method::$method,
            place: PathRoot::$place,
            path: $path,
            route: Route::Manage(ConfigRoute {
                dialect: Dialect::$dialect,
                what: ConfigOperation::$operation,
            }),
        }),*];
    };
}

configs! {
    GET Both "/v1/console/namespaces" V1 NamespaceGet;
    POST Both "/v1/console/namespaces" V1 NamespaceCreate;
    PUT Both "/v1/console/namespaces" V1 NamespaceEdit;
    DELETE Both "/v1/console/namespaces" V1 NamespaceRemove;
    GET Context "/v1/core/ops/idInfo" V1 Ids;
    PUT Context "/v1/core/ops/log" V1 SetCoreLog;
    GET Context "/v1/cs/capacity" V1 Capacity;
    POST Context "/v1/cs/capacity" V1 SetCapacity;
    GET Context "/v1/cs/configs/catalog" V1 Catalog;
    GET Context "/v1/cs/configs/listener" V1 ListenersOfKey;
    GET Context "/v1/cs/health" V1 Health;
    GET Context "/v1/cs/history" V1 HistoryRecord;
    GET Context "/v1/cs/history/configs" V1 HistoryConfigs;
    GET Context "/v1/cs/history/previous" V1 HistoryPrevious;
    GET Context "/v1/cs/listener" V1 ListenersOfIp;
    GET Context "/v1/cs/metrics/cluster" V1 ClientMetrics;
    GET Context "/v1/cs/metrics/current" V1 ClientMetricsHere;
    POST Context "/v1/cs/ops/data/removal" V1 Derby;
    GET Context "/v1/cs/ops/derby" V1 Derby;
    POST Context "/v1/cs/ops/localCache" V1 LocalCache;
    PUT Context "/v1/cs/ops/log" V1 SetLog;
    GET Both "/v2/console/namespace" V2 NamespaceGet;
    POST Both "/v2/console/namespace" V2 NamespaceCreate;
    PUT Both "/v2/console/namespace" V2 NamespaceEdit;
    DELETE Both "/v2/console/namespace" V2 NamespaceRemove;
    GET Both "/v2/console/namespace/list" V2 NamespaceList;
    GET Context "/v2/core/loader/cluster" V2 LoaderCluster;
    GET Context "/v2/core/loader/current" V2 Loader;
    GET Context "/v2/core/loader/reloadClient" V2 ReloadClient;
    GET Context "/v2/core/loader/reloadCurrent" V2 Reload;
    GET Context "/v2/core/loader/smartReloadCluster" V2 ReloadSmart;
    GET Context "/v2/core/ops/ids" V2 Ids;
    PUT Context "/v2/core/ops/log" V2 SetCoreLog;
    GET Context "/v2/cs/config" V2 Get;
    POST Context "/v2/cs/config" V2 Publish;
    DELETE Context "/v2/cs/config" V2 Remove;
    GET Context "/v2/cs/config/searchDetail" V2 Search;
    GET Context "/v2/cs/history" V2 HistoryRecord;
    GET Context "/v2/cs/history/configs" V2 HistoryConfigs;
    GET Context "/v2/cs/history/detail" V2 HistoryDetail;
    GET Context "/v2/cs/history/list" V2 HistoryList;
    GET Context "/v2/cs/history/previous" V2 HistoryPrevious;
    GET Context "/v3/admin/core/loader/cluster" Admin LoaderCluster;
    GET Context "/v3/admin/core/loader/current" Admin Loader;
    POST Context "/v3/admin/core/loader/reloadClient" Admin ReloadClient;
    POST Context "/v3/admin/core/loader/reloadCurrent" Admin Reload;
    POST Context "/v3/admin/core/loader/smartReloadCluster" Admin ReloadSmart;
    GET Context "/v3/admin/core/namespace" Admin NamespaceGet;
    POST Context "/v3/admin/core/namespace" Admin NamespaceCreate;
    PUT Context "/v3/admin/core/namespace" Admin NamespaceEdit;
    DELETE Context "/v3/admin/core/namespace" Admin NamespaceRemove;
    GET Context "/v3/admin/core/namespace/check" Admin NamespaceExists;
    GET Context "/v3/admin/core/namespace/list" Admin NamespaceList;
    GET Context "/v3/admin/core/ops/ids" Admin Ids;
    PUT Context "/v3/admin/core/ops/log" Admin SetCoreLog;
    GET Context "/v3/admin/cs/capacity" Admin Capacity;
    POST Context "/v3/admin/cs/capacity" Admin SetCapacity;
    GET Context "/v3/admin/cs/config" Admin Detail;
    POST Context "/v3/admin/cs/config" Admin Publish;
    DELETE Context "/v3/admin/cs/config" Admin Remove;
    DELETE Context "/v3/admin/cs/config/batch" Admin RemoveMany;
    GET Context "/v3/admin/cs/config/beta" Admin Beta;
    DELETE Context "/v3/admin/cs/config/beta" Admin StopBeta;
    POST Context "/v3/admin/cs/config/clone" Admin Clone;
    GET Context "/v3/admin/cs/config/export" Admin ExportV2;
    POST Context "/v3/admin/cs/config/import" Admin Import;
    GET Context "/v3/admin/cs/config/list" Admin Search;
    GET Context "/v3/admin/cs/config/listener" Admin ListenersOfKey;
    PUT Context "/v3/admin/cs/config/metadata" Admin Describe;
    GET Context "/v3/admin/cs/history" Admin HistoryRecord;
    GET Context "/v3/admin/cs/history/configs" Admin HistoryConfigs;
    GET Context "/v3/admin/cs/history/list" Admin HistoryList;
    GET Context "/v3/admin/cs/history/previous" Admin HistoryPrevious;
    GET Context "/v3/admin/cs/listener" Admin ListenersOfIp;
    GET Context "/v3/admin/cs/metrics/cluster" Admin ClientMetrics;
    GET Context "/v3/admin/cs/metrics/ip" Admin ClientMetricsHere;
    GET Context "/v3/admin/cs/ops/derby" Admin Derby;
    POST Context "/v3/admin/cs/ops/derby/import" Admin Derby;
    POST Context "/v3/admin/cs/ops/localCache" Admin LocalCache;
    PUT Context "/v3/admin/cs/ops/log" Admin SetLog;
    GET Both "/v3/console/core/namespace" Console NamespaceGet;
    POST Both "/v3/console/core/namespace" Console NamespaceCreate;
    PUT Both "/v3/console/core/namespace" Console NamespaceEdit;
    DELETE Both "/v3/console/core/namespace" Console NamespaceRemove;
    GET Both "/v3/console/core/namespace/exist" Console NamespaceExists;
    GET Both "/v3/console/core/namespace/list" Console NamespaceList;
    GET Both "/v3/console/cs/config" Console Detail;
    POST Both "/v3/console/cs/config" Console Publish;
    DELETE Both "/v3/console/cs/config" Console Remove;
    DELETE Both "/v3/console/cs/config/batchDelete" Console RemoveMany;
    GET Both "/v3/console/cs/config/beta" Console Beta;
    DELETE Both "/v3/console/cs/config/beta" Console StopBeta;
    POST Both "/v3/console/cs/config/clone" Console Clone;
    GET Both "/v3/console/cs/config/export" Console ExportV2;
    GET Both "/v3/console/cs/config/export2" Console ExportV2;
    POST Both "/v3/console/cs/config/import" Console Import;
    GET Both "/v3/console/cs/config/list" Console Search;
    GET Both "/v3/console/cs/config/listener" Console ListenersOfKey;
    GET Both "/v3/console/cs/config/listener/ip" Console ListenersOfIp;
    GET Both "/v3/console/cs/config/searchDetail" Console Search;
    GET Both "/v3/console/cs/history" Console HistoryRecord;
    GET Both "/v3/console/cs/history/configs" Console HistoryConfigs;
    GET Both "/v3/console/cs/history/list" Console HistoryList;
    GET Both "/v3/console/cs/history/previous" Console HistoryPrevious;
}

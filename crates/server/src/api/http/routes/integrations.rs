//! The routes for endpoints, webhooks and the watch stream.

use super::handler_id::HandlerId::{Integrations, Watch};
use super::route::{LIST, RouteSpec, read, table, write};
use crate::api::http::native::integrations::IntegrationRoute;
use crate::auth::{Area, RequiredAccess};

const VIEW: RequiredAccess = read(Area::Integrations);
const MANAGE: RequiredAccess = write(Area::Integrations);

pub(super) const TABLE: &[RouteSpec] = table! {
    GET Root "/quorate/v1/endpoints" Native Integrations(IntegrationRoute::ListEndpoints), VIEW;
    GET Root "/quorate/v1/endpoints/{name}" Native Integrations(IntegrationRoute::GetEndpoint), VIEW;
    PUT Root "/quorate/v1/endpoints/{name}" Native Integrations(IntegrationRoute::SetEndpoint), MANAGE;
    DELETE Root "/quorate/v1/endpoints/{name}" Native Integrations(IntegrationRoute::DeleteEndpoint), MANAGE;
    GET Root "/quorate/v1/watch" Native Watch, LIST;
    GET Root "/quorate/v1/webhooks" Native Integrations(IntegrationRoute::ListWebhooks), VIEW;
    GET Root "/quorate/v1/webhooks/{name}" Native Integrations(IntegrationRoute::GetWebhook), VIEW;
    PUT Root "/quorate/v1/webhooks/{name}" Native Integrations(IntegrationRoute::SetWebhook), MANAGE;
    DELETE Root "/quorate/v1/webhooks/{name}" Native Integrations(IntegrationRoute::DeleteWebhook), MANAGE;
    POST Root "/quorate/v1/webhooks/{name}/resume" Native Integrations(IntegrationRoute::Resume), MANAGE;
    POST Root "/quorate/v1/webhooks/{name}/rotate" Native Integrations(IntegrationRoute::Rotate), MANAGE;
    POST Root "/quorate/v1/webhooks/{name}/skip" Native Integrations(IntegrationRoute::Skip), MANAGE;
    POST Root "/quorate/v1/webhooks/{name}/test" Native Integrations(IntegrationRoute::Test), MANAGE;
};

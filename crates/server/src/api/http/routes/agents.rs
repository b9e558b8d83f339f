//! The routes for A2A agents.

use super::handler_id::HandlerId::Agents;
use super::route::{AI_LIST, AI_READ, AI_WRITE, RouteSpec, table};
use crate::api::http::nacos::agent::AgentRoute;

pub(super) const TABLE: &[RouteSpec] = table! {
    GET Context "/v3/admin/ai/a2a" V3Admin Agents(AgentRoute::Get), AI_READ;
    POST Context "/v3/admin/ai/a2a" V3Admin Agents(AgentRoute::Create), AI_WRITE;
    PUT Context "/v3/admin/ai/a2a" V3Admin Agents(AgentRoute::Update), AI_WRITE;
    DELETE Context "/v3/admin/ai/a2a" V3Admin Agents(AgentRoute::Delete), AI_WRITE;
    GET Context "/v3/admin/ai/a2a/list" V3Admin Agents(AgentRoute::List), AI_LIST;
    GET Context "/v3/admin/ai/a2a/version/list" V3Admin Agents(AgentRoute::Versions), AI_READ;
    GET Both "/v3/console/ai/a2a" V3Console Agents(AgentRoute::Get), AI_READ;
    POST Both "/v3/console/ai/a2a" V3Console Agents(AgentRoute::Create), AI_WRITE;
    PUT Both "/v3/console/ai/a2a" V3Console Agents(AgentRoute::Update), AI_WRITE;
    DELETE Both "/v3/console/ai/a2a" V3Console Agents(AgentRoute::Delete), AI_WRITE;
    GET Both "/v3/console/ai/a2a/list" V3Console Agents(AgentRoute::List), AI_LIST;
    GET Both "/v3/console/ai/a2a/version/list" V3Console Agents(AgentRoute::Versions), AI_READ;
};

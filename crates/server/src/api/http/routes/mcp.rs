//! The routes for MCP servers.

use super::handler_id::HandlerId::Mcp;
use super::route::{AI_LIST, AI_READ, AI_WRITE, RouteSpec, table};
use crate::api::http::nacos::mcp::McpRoute::{Create, Delete, Get, List, Update};

pub(super) const TABLE: &[RouteSpec] = table! {
    GET Context "/v3/admin/ai/mcp" V3Admin Mcp(Get), AI_READ;
    POST Context "/v3/admin/ai/mcp" V3Admin Mcp(Create), AI_WRITE;
    PUT Context "/v3/admin/ai/mcp" V3Admin Mcp(Update), AI_WRITE;
    DELETE Context "/v3/admin/ai/mcp" V3Admin Mcp(Delete), AI_WRITE;
    GET Context "/v3/admin/ai/mcp/list" V3Admin Mcp(List), AI_LIST;
    GET Both "/v3/console/ai/mcp" V3Console Mcp(Get), AI_READ;
    POST Both "/v3/console/ai/mcp" V3Console Mcp(Create), AI_WRITE;
    PUT Both "/v3/console/ai/mcp" V3Console Mcp(Update), AI_WRITE;
    DELETE Both "/v3/console/ai/mcp" V3Console Mcp(Delete), AI_WRITE;
    GET Both "/v3/console/ai/mcp/list" V3Console Mcp(List), AI_LIST;
};

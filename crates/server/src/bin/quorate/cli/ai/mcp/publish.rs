//! `quorate mcp publish`: builds the specifications of a version from files, and sends them.

use std::path::Path;

use anyhow::{Context as _, Result, anyhow, ensure};
use quorate::domain::ai::catalog;
use quorate::domain::ai::mcp::server_json;
use serde_json::{Map, Value, json};

use super::NACOS_PATH;
use super::args::McpPublishArgs;
use crate::cli::ai::registry::{format_request, namespace, read_json_object, requested_rollout};
use crate::cli::args::data::parameter;
use crate::cli::context::{CommandContext, namespace_check, seen_namespaces};
use crate::client::ApiResponse;
use crate::client::resource_name::ResourceName;
use crate::terminal::output::{escape_control_chars, print_error};
use crate::terminal::text_file::label;

/// A version as the admin API takes it.
struct McpDraft {
    name: String,
    version: String,
    server: Map<String, Value>,
    tools: Option<Value>,
    resources: Option<Value>,
    endpoint: Option<Value>,
}

pub(super) async fn run(ctx: &CommandContext, args: McpPublishArgs) -> Result<String> {
    let namespace = namespace(ctx);
    let McpDraft { name, version, server, tools, resources, endpoint } = draft(&args, namespace)?;
    namespace_check::reject_near_miss(ctx, namespace).await?;
    seen_namespaces::note(namespace);
    let form = [
        ("namespaceId", Some(namespace.to_owned())),
        ("serverSpecification", Some(Value::Object(server).to_string())),
        ("toolSpecification", tools.map(|it| it.to_string())),
        ("resourceSpecification", resources.map(|it| it.to_string())),
        ("endpointSpecification", endpoint.map(|it| it.to_string())),
    ];
    let form: String = form.into_iter().map(|(name, value)| parameter(name, value)).collect();
    let form = form + &args.write.parameters();
    let update = format!("{form}latest={}&overwrite={}", args.latest, args.overwrite);
    let mut response = ctx.server.put_form(NACOS_PATH, update.clone()).await?;
    let mut is_created = false;
    if response.error_code.as_deref() == Some("not_found") {
        response = ctx.server.post_form(NACOS_PATH, form).await?;
        is_created = response.status == 200;
        if response.status == 409 {
            // Another client may have created the server in the meantime.
            let retried = ctx.server.put_form(NACOS_PATH, update).await?;
            response = if retried.status == 404 { response } else { retried };
        }
    }
    let subject = format!("version {version} of MCP server {name}");
    let rollout = requested_rollout(&response).map_err(|error| {
        anyhow!("cannot publish {subject}: {error:#}{}", advice(&response, args.overwrite))
    })?;
    let message = if is_created || args.latest {
        format!("published {subject} as the latest version\n")
    } else {
        format!("published {subject}; the latest version is unchanged\n")
    };
    let result =
        json!({"namespace": namespace, "name": name, "version": version, "isCreated": is_created});
    if let Some(id) = rollout {
        return Ok(format_request(ctx, result, id, &format!("publish {subject}")));
    }
    Ok(ctx.format_result(&result, escape_control_chars(&message)))
}

/// Names the flags that correspond to the parameters in the server's error message.
fn advice(response: &ApiResponse, is_overwriting: bool) -> &'static str {
    let body = String::from_utf8_lossy(&response.body);
    if response.status == 400 && body.contains("endpointSpecification") {
        ". A remote server needs --url or --service"
    } else if response.error_code.as_deref() == Some("already_exists") && !is_overwriting {
        ". Choose another --version, or pass --overwrite"
    } else {
        ""
    }
}

fn draft(args: &McpPublishArgs, namespace: &str) -> Result<McpDraft> {
    ensure!(args.stdin_count() < 2, "only one file can be read from standard input");
    let read = |path: &Path| read_json_object(path, args.encoding.as_deref());
    let mut server = read(&args.file)?;
    // The MCP Registry API wraps each server in an entry.
    if !server.contains_key("name")
        && let Some(Value::Object(inner)) = server.shift_remove("server")
    {
        server = inner;
    }
    // The output of `get --json` includes the tools and resources.
    let mut part = |field: &str, file: Option<&Path>| -> Result<Option<Value>> {
        let embedded = server.shift_remove(field).filter(|value| !value.is_null());
        Ok(file.map(read).transpose()?.map(Value::Object).or(embedded))
    };
    let tools = part("toolSpec", args.tools.as_deref())?;
    let resources = part("resourceSpec", args.resources.as_deref())?;
    if let (Some(path), Some(tools)) = (&args.tools, &tools) {
        check_tools(tools).with_context(|| label(path))?;
    }
    let file = label(&args.file);
    if server.contains_key("tools") {
        let text = format!(
            "{file} has the field \"tools\", which clients would ignore: pass the tools with --tools"
        );
        // The official format allows additional fields.
        ensure!(server_json::is_official(&server), text);
        print_error(&format!("warning: {text}"));
    }
    let text = |value: Option<&Value>| value.and_then(Value::as_str).map(str::to_owned);
    let name =
        text(server.get("name")).with_context(|| format!("{file} has no \"name\" string"))?;
    let version = (args.version.clone())
        .or_else(|| text(server.get("versionDetail").and_then(|detail| detail.get("version"))))
        .or_else(|| text(server.get("version")))
        .or_else(|| server_json::early_version(&server).map(str::to_owned))
        .with_context(|| format!("{file} has no \"version\" string: add one, or pass --version"))?;
    if let Some(other) = text(server.get("version")).filter(|_| args.version.is_none()) {
        ensure!(
            other == version,
            "{file} has the version {other:?}, but {version:?} in \"versionDetail\": pass --version"
        );
    }
    let endpoint = match (&args.url, &args.service) {
        (Some(url), _) => Some(fixed_endpoint(url, &mut server)?),
        (None, Some(service)) => {
            let ResourceName { namespace, group, name } =
                ResourceName::parse_service(service, namespace)?;
            let data = json!({"namespaceId": namespace, "groupName": group, "serviceName": name});
            Some(json!({"type": "REF", "data": data}))
        }
        (None, None) => None,
    };
    ensure!(
        endpoint.is_none() || text(server.get("protocol")).as_deref() != Some("stdio"),
        "a server with the protocol stdio has no endpoints: omit --url and --service"
    );
    let endpoint = complete(&mut server, endpoint, &name, &version).context(file)?;
    server.insert("version".to_owned(), json!(version));
    server.insert("versionDetail".to_owned(), json!({"version": version}));
    Ok(McpDraft { name, version, server, tools, resources, endpoint })
}

/// Derives what the flags leave open from the fields of a `server.json`, and warns about the parts
/// that clients will not receive.
fn complete(
    server: &mut Map<String, Value>,
    mut endpoint: Option<Value>,
    name: &str,
    version: &str,
) -> Result<Option<Value>> {
    let mut warnings = Vec::new();
    if endpoint.is_some() {
        warnings.extend(server_json::complete_protocol(server));
        if server.get("remotes").is_some_and(|remotes| remotes.get(0).is_some()) {
            warnings.push("--url and --service take precedence over the file's remotes".to_owned());
        }
    } else {
        let derived = server_json::complete(server, name, version)?;
        endpoint = derived.specification;
        warnings = derived.warnings;
    }
    warnings.extend(catalog::invalid_parts(server).into_iter().map(|path| {
        format!("the MCP Registry API omits {path}: it is invalid in server.json, or has a credential in a URL")
    }));
    for warning in warnings {
        print_error(&format!("warning: {warning}"));
    }
    Ok(endpoint)
}

/// Rejects the files that the server would store as a version with missing tools.
fn check_tools(tools: &Value) -> Result<()> {
    ensure!(
        tools.get("tools").is_some() || tools.get("encryptData").is_some(),
        "expected an object with a \"tools\" array; from a JSON-RPC response, pass only its \"result\""
    );
    ensure!(
        tools.get("nextCursor").is_none_or(Value::is_null),
        "the file has only one page of the tools: add the other pages and remove \"nextCursor\""
    );
    Ok(())
}

/// Returns the endpoint specification for `--url`, and stores the URL's path in `server`.
fn fixed_endpoint(text: &str, server: &mut Map<String, Value>) -> Result<Value> {
    let invalid = || {
        "invalid --url: expected http://HOST[:PORT][/PATH] or https://..., without credentials, a \
         query or a fragment"
    };
    let url = server_json::fixed_url(text).filter(|url| [url.query(), url.fragment()] == [None; 2]);
    Ok(server_json::fixed_endpoint(&url.with_context(invalid)?, server)?)
}

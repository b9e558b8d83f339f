// The dialog that creates an MCP server, releases a new version or edits a version.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type PolicyPath, rejectedField } from "../../api/ai_registry.ts";
import { isAlreadyExists } from "../../api/client.ts";
import {
  changeMcpVersion,
  diffMcpDraft,
  type McpServer,
  type McpSpecification,
  type McpWrite,
  writeMcpServer,
} from "../../api/mcp.ts";
import { Checkbox } from "../../components/checkbox.tsx";
import { namespaceFact } from "../../components/facts.tsx";
import { Field, SelectField, TextAreaField } from "../../components/field.tsx";
import { showToast } from "../../components/toast.tsx";
import { useRejection } from "../../hooks/rejection.ts";
import { formatList, t } from "../../i18n.ts";
import { asObject, asText, type JsonObject, omit } from "../../json.ts";
import { href, navigate } from "../../router.ts";
import { JsonField, useJsonInput } from "./json_field.tsx";
import { missingListError, repeatedToolError, unwrapResponse } from "./mcp_documents.ts";
import {
  EndpointFields,
  initialEndpoint,
  isEndpointValid,
  missingEndpointFields,
  toEndpointSpecification,
} from "./mcp_endpoint_fields.tsx";
import { newVersionError, versionFacts } from "./versions.tsx";
import { WriteDialog } from "./write_dialog.tsx";

const PROTOCOLS = ["mcp-streamable", "mcp-sse", "stdio", "http", "dubbo"];
/** The protocols that a gateway can offer for a backend. */
const FRONT_PROTOCOLS = ["mcp-streamable", "mcp-sse"];
const isConverted = (protocol: string): boolean => protocol === "http" || protocol === "dubbo";

/** The fields of the server specification that have their own input or action. */
const FORM_FIELDS = ["id", "name", "description", "protocol", "frontProtocol", "enabled", "localServerConfig"];

/** In a request, these stand for the latest version and for all versions. */
const RESERVED_VERSIONS = new Set(["latest", "None"]);
const TOOL_LISTS = ["tools"];
const RESOURCE_LISTS = ["resources", "resourceTemplates"];
const MAX_NAMED_TOOLS = 5;

const COMMAND_EXAMPLE = '{ "command": "npx", "args": ["-y", "weather-mcp"] }';
const TOOLS_EXAMPLE = '{ "tools": [{ "name": "forecast", "description": "…", "inputSchema": { "type": "object" } }] }';
const RESOURCES_EXAMPLE = '{ "resources": [{ "name": "cities", "uri": "weather://cities" }] }';

/** Returns the fields of the server specification that are edited as JSON. */
function otherFields(server: JsonObject): JsonObject | undefined {
  const remote = omit(asObject(server["remoteServerConfig"]), ["serviceRef", "exportPath"]);
  const others = {
    ...omit(server, [...FORM_FIELDS, "remoteServerConfig"]),
    ...(Object.keys(remote).length > 0 && { remoteServerConfig: remote }),
  };
  return Object.keys(others).length > 0 ? others : undefined;
}

interface McpFormDialogProps {
  mode?: McpWrite["mode"];
  namespace: string;
  /** The version that fills the form. Absent for a new server. */
  server?: McpServer;
  onDone?: () => void;
  onClose: () => void;
}

export function McpFormDialog({
  mode = "create",
  namespace,
  server,
  onDone,
  onClose,
}: McpFormDialogProps): JSX.Element {
  // The page keeps refetching the server while the dialog is open.
  const [base] = useState(server);
  const stored = base?.specification.server ?? {};
  const storedRemote = asObject(stored["remoteServerConfig"]);
  const storedFront = asText(stored["frontProtocol"]);
  const [typedName, setName] = useState(base?.name ?? "");
  const [typedVersion, setVersion] = useState({ create: "1.0.0", release: "", edit: base?.version ?? "" }[mode]);
  const [description, setDescription] = useState(asText(stored["description"]));
  const [protocol, setProtocol] = useState(asText(stored["protocol"]) || "mcp-streamable");
  const [frontProtocol, setFrontProtocol] = useState(FRONT_PROTOCOLS.includes(storedFront) ? storedFront : "mcp-sse");
  const initialPath = base === undefined ? "/mcp" : asText(storedRemote["exportPath"]);
  const [path, setPath] = useState(initialPath);
  const [initial] = useState(() => initialEndpoint(base, mode === "edit"));
  const [endpointForm, setEndpointForm] = useState(initial);
  const [makesLatest, setMakesLatest] = useState(mode === "release");
  const [isEnabled, setEnabled] = useState(true);
  /** The tools whose breaking changes the user has been warned about. */
  const [warnedTools, setWarnedTools] = useState<string>();
  const command = useJsonInput(stored["localServerConfig"]);
  const tools = useJsonInput(base?.specification.tools);
  const resources = useJsonInput(base?.specification.resources);
  // A new version is not deprecated because its predecessor is.
  const others = useJsonInput(otherFields(mode === "release" ? omit(stored, ["status"]) : stored));
  const rejection = useRejection({
    toolSpecification: tools.text,
    resourceSpecification: resources.text,
    serverSpecification: others.text,
  });

  const [name, version] = [typedName.trim(), typedVersion.trim()];
  const isLocal = protocol === "stdio";
  const nameError = mode !== "create" || /^[\w./-]{0,128}$/.test(name) ? undefined : t("mcpNameRule");
  const reservedError = RESERVED_VERSIONS.has(version) ? t("reservedName", { name: version }) : undefined;
  const versionError = mode === "edit" ? undefined : (reservedError ?? newVersionError(version, server?.versions));
  const isPathValid = isLocal || protocol === "dubbo" || path === initialPath || /^(\/\S*)?$/.test(path.trim());
  const pathError = isPathValid ? undefined : t("mcpPathRule");
  const toolsDocument = unwrapResponse(tools.value, TOOL_LISTS);
  const toolsError =
    tools.error ??
    missingListError(toolsDocument, TOOL_LISTS) ??
    repeatedToolError(toolsDocument, base?.specification.tools);
  const resourcesDocument = unwrapResponse(resources.value, RESOURCE_LISTS);
  const resourcesError = resources.error ?? missingListError(resourcesDocument, RESOURCE_LISTS);
  const misplaced = FORM_FIELDS.find((it) => others.value?.[it] !== undefined);
  const errors = [nameError, versionError, pathError, toolsError, resourcesError, others.error, misplaced];
  const isValid =
    errors.every((it) => it === undefined) && (isLocal ? command.error === undefined : isEndpointValid(endpointForm));

  const buildSpecification = (): McpSpecification => {
    const isSameProtocol = protocol === stored["protocol"];
    const remote = { ...asObject(others.value?.["remoteServerConfig"]), exportPath: path.trim() };
    const serviceRef = endpointForm.source === "keep" ? storedRemote["serviceRef"] : undefined;
    return {
      server: {
        ...others.value,
        id: stored["id"],
        enabled: mode === "edit" ? stored["enabled"] : isEnabled,
        description,
        protocol,
        frontProtocol: isConverted(protocol) ? frontProtocol : isSameProtocol ? stored["frontProtocol"] : protocol,
        localServerConfig: isLocal || isSameProtocol ? command.value : undefined,
        ...(!isLocal && { remoteServerConfig: { ...remote, serviceRef } }),
      },
      tools: toolsDocument,
      resources: resourcesDocument,
    };
  };
  const action = t(({ create: "create", release: "aiRelease", edit: "save" } as const)[mode]);
  const warnOfBreakingChanges = async () => {
    const changesLatest = mode === "edit" ? base?.isLatest === true : makesLatest;
    if (!changesLatest || warnedTools === tools.text) return;
    const diff = await diffMcpDraft({ namespace, name }, version, toolsDocument);
    if (diff.impact === "compatible") return;
    setWarnedTools(tools.text);
    const names = diff.tools.filter((it) => it.impact !== "compatible").map((it) => it.name);
    const listed = formatList(names.length > MAX_NAMED_TOOLS ? [...names.slice(0, MAX_NAMED_TOOLS), "…"] : names);
    throw new Error(t("mcpBreakingWrite", { names: listed, from: diff.from, action }));
  };
  const explain = (error: unknown): never => {
    const { document, path: at = "" } = rejectedField(error) ?? {};
    const isShown =
      document === "toolSpecification" || document === "resourceSpecification" || document === "serverSpecification";
    throw isShown ? rejection.reject(document, t("aiFieldInvalid", { path: at })) : error;
  };
  const save = async (policy: PolicyPath) => {
    await warnOfBreakingChanges();
    const key = { namespace, name };
    const specification = buildSpecification();
    const endpoint = isLocal ? undefined : toEndpointSpecification(endpointForm, namespace);
    if (mode === "edit") {
      const replace = (current: McpSpecification) => {
        if (JSON.stringify(current) !== JSON.stringify(base?.specification)) throw new Error(t("mcpChangedMeanwhile"));
        return specification;
      };
      await changeMcpVersion(key, version, replace, policy, endpoint).finally(onDone);
    } else {
      const write = { mode, ...key, version, specification, endpoint, makesLatest };
      await writeMcpServer(write, policy).catch((error: unknown) => {
        if (!isAlreadyExists(error)) throw error;
        throw new Error(mode === "create" ? t("aiNameExists", { name }) : t("aiVersionExists", { version }));
      });
      navigate(href("mcp-server", { ns: namespace, name, version: mode === "create" ? "" : version }));
    }
    showToast(t(mode === "edit" ? "aiVersionSaved" : "aiVersionReleased", { name, version }));
  };
  return (
    <WriteDialog
      item={{ namespace, name }}
      title={mode === "create" ? t("mcpCreate") : t(mode === "edit" ? "mcpEditTitle" : "aiNewVersionTitle", { name })}
      action={action}
      size="medium"
      facts={
        base === undefined ? [namespaceFact(namespace)] : versionFacts(base, mode === "edit" ? version : undefined)
      }
      missing={[
        name === "" && t("name"),
        version === "" && t("aiVersion"),
        ...(isLocal ? [] : missingEndpointFields(endpointForm)),
      ]}
      isReady={isValid}
      onDone={(policy) => save(policy).catch(explain)}
      onClose={onClose}
    >
      {mode !== "edit" && (
        <div class="field-row">
          {mode === "create" && (
            <Field label={t("name")} value={typedName} onInput={setName} error={nameError} isRequired isFirst />
          )}
          <Field
            label={t("aiVersion")}
            value={typedVersion}
            onInput={setVersion}
            hint={base && t("aiBasedOn", { version: base.version })}
            error={versionError}
            isRequired
            isFirst={mode === "release"}
          />
        </div>
      )}
      {mode === "release" && <Checkbox label={t("aiMakeLatest")} isChecked={makesLatest} onChange={setMakesLatest} />}
      {mode === "release" && base?.isEnabled === false && (
        <Checkbox label={t("mcpToolEnabled")} isChecked={isEnabled} onChange={setEnabled} />
      )}
      <TextAreaField label={t("description")} value={description} onInput={setDescription} rows={2} />
      <div class="field-row">
        <SelectField label={t("aiProtocol")} value={protocol} values={PROTOCOLS} onChange={setProtocol} />
        {isConverted(protocol) && (
          <SelectField
            label={t("mcpFrontProtocol")}
            value={frontProtocol}
            values={FRONT_PROTOCOLS}
            onChange={setFrontProtocol}
          />
        )}
        {!isLocal && <Field label={t("mcpPath")} value={path} onInput={setPath} error={pathError} />}
      </div>
      {isLocal ? (
        <JsonField
          label={t("mcpCommand")}
          input={command}
          hint={t("mcpCommandHint")}
          placeholder={COMMAND_EXAMPLE}
          rows={4}
        />
      ) : (
        <EndpointFields
          namespace={namespace}
          form={endpointForm}
          canKeep={initial.source === "keep"}
          onChange={setEndpointForm}
        />
      )}
      <JsonField
        label={t("mcpTools")}
        input={tools}
        hint={t("mcpToolsHint")}
        error={toolsError ?? rejection.errorOf("toolSpecification")}
        placeholder={TOOLS_EXAMPLE}
        rows={7}
      />
      <JsonField
        label={t("mcpResources")}
        input={resources}
        hint={t("mcpResourcesHint")}
        error={resourcesError ?? rejection.errorOf("resourceSpecification")}
        placeholder={RESOURCES_EXAMPLE}
        rows={3}
      />
      <JsonField
        label={t("mcpOtherFields")}
        input={others}
        hint={t("mcpOtherFieldsHint")}
        error={misplaced ? t("mcpMisplacedField", { name: misplaced }) : rejection.errorOf("serverSpecification")}
        rows={3}
      />
    </WriteDialog>
  );
}

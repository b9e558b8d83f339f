// The form fields for the endpoints of a remote MCP server.

import type { JSX } from "preact";

import type { AiKey } from "../../api/ai_registry.ts";
import { type EndpointSpecification, MCP_ENDPOINTS_GROUP, type McpServer } from "../../api/mcp.ts";
import { Alert } from "../../components/alert.tsx";
import { Field, SelectField } from "../../components/field.tsx";
import { t } from "../../i18n.ts";
import { asObject, asText } from "../../json.ts";
import { DEFAULT_GROUP } from "../../router.ts";

/** `unset` waits for the user's choice. `keep` leaves the endpoints of an edited version as they are. */
type Source = "unset" | "keep" | "direct" | "service" | "registered";

export interface EndpointForm {
  source: Source;
  scheme: string;
  address: string;
  port: string;
  group: string;
  service: string;
}

export function initialEndpoint(base: McpServer | undefined, isEdit: boolean): EndpointForm {
  const reference = asObject(asObject(base?.specification.server["remoteServerConfig"])["serviceRef"]);
  const [group, service] = [asText(reference["groupName"]), asText(reference["serviceName"])];
  const fixed = base?.fixedAddresses ?? [];
  const first = fixed[0] ?? base?.backends[0];
  const form = {
    scheme: asText(reference["transportProtocol"]) || "http",
    address: first?.address ?? "",
    port: first?.port ?? "",
    group: DEFAULT_GROUP,
    service: "",
  };
  if (service === "") return { ...form, source: "direct" };
  const isOwn = group === MCP_ENDPOINTS_GROUP && service === `${base?.name}::${base?.version}`;
  if (!isOwn) return { ...form, group, service, source: isEdit ? "keep" : "service" };
  if (isEdit) return { ...form, source: "keep" };
  // One request can set only one fixed address.
  if (fixed.length > 1) return { ...form, source: "unset" };
  return { ...form, source: fixed.length === 1 ? "direct" : "registered" };
}

const isPort = (text: string): boolean => /^\d+$/.test(text) && Number(text) >= 1 && Number(text) <= 65_535;
const isHost = (text: string): boolean => /^[\w.:-]+$/.test(text) && !/^[^:]*:[^:]*$/.test(text);

export function isEndpointComplete({ source, address, port, group, service }: EndpointForm): boolean {
  if (source === "direct") return isHost(address.trim()) && isPort(port.trim());
  return source === "service" ? group.trim() !== "" && service.trim() !== "" : source !== "unset";
}

export function toEndpointSpecification(
  form: EndpointForm,
  { namespace, name }: AiKey,
  version: string,
): EndpointSpecification | undefined {
  const transportProtocol = form.scheme;
  const reference = (groupName: string, serviceName: string): EndpointSpecification => ({
    type: "REF",
    data: { namespaceId: namespace, groupName, serviceName, transportProtocol },
  });
  switch (form.source) {
    case "direct":
      return { type: "DIRECT", data: { address: form.address.trim(), port: form.port.trim(), transportProtocol } };
    case "service":
      return reference(form.group.trim(), form.service.trim());
    case "registered":
      return reference(MCP_ENDPOINTS_GROUP, `${name}::${version}`);
    case "keep":
    case "unset":
      return undefined;
  }
}

interface EndpointFieldsProps {
  form: EndpointForm;
  canKeep: boolean;
  onChange: (form: EndpointForm) => void;
}

export function EndpointFields({ form, canKeep, onChange }: EndpointFieldsProps): JSX.Element {
  const { source, address, port } = form;
  const set = (field: keyof EndpointForm) => (value: string) => onChange({ ...form, [field]: value });
  const sources = [...(canKeep ? ["keep"] : []), "direct", "service", "registered"];
  return (
    <>
      <div class="field-row">
        <SelectField
          label={t("mcpSource")}
          value={source}
          values={sources}
          named={(it) => t(`mcpSource_${it as Source}`)}
          onChange={set("source")}
        />
        {source !== "keep" && source !== "unset" && (
          <SelectField label={t("mcpScheme")} value={form.scheme} values={["http", "https"]} onChange={set("scheme")} />
        )}
      </div>
      {source === "unset" && <Alert tone="warn">{t("mcpSourceNotCopied")}</Alert>}
      {source === "direct" && (
        <div class="field-row">
          <Field
            label={t("mcpHost")}
            value={address}
            onInput={set("address")}
            error={address === "" || isHost(address.trim()) ? undefined : t("mcpHostRule")}
            isRequired
          />
          <Field
            label={t("mcpPort")}
            value={port}
            onInput={set("port")}
            error={port === "" || isPort(port.trim()) ? undefined : t("invalidCheckPort")}
            isRequired
          />
        </div>
      )}
      {source === "service" && (
        <div class="field-row">
          <Field label={t("serviceName")} value={form.service} onInput={set("service")} isRequired />
          <Field label={t("group")} value={form.group} onInput={set("group")} isRequired />
        </div>
      )}
    </>
  );
}

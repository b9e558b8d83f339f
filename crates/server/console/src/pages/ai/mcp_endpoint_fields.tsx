// The form fields for the endpoints of a remote MCP server.

import type { JSX } from "preact";

import { type EndpointSpecification, hasOwnService, type McpServer } from "../../api/mcp.ts";
import { findServices } from "../../api/services.ts";
import { Alert } from "../../components/alert.tsx";
import { Field, SelectField } from "../../components/field.tsx";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { asObject, asText } from "../../json.ts";
import { can } from "../../permissions.ts";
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
  if (base === undefined || service === "") return { ...form, source: "direct" };
  if (!hasOwnService(base)) return { ...form, group, service, source: isEdit ? "keep" : "service" };
  if (isEdit) return { ...form, source: "keep" };
  // One request can set only one fixed address.
  if (fixed.length > 1) return { ...form, source: "unset" };
  return { ...form, source: fixed.length === 1 ? "direct" : "registered" };
}

const isPort = (text: string): boolean => /^\d+$/.test(text) && Number(text) >= 1 && Number(text) <= 65_535;
const isHost = (text: string): boolean => /^[\w.:-]{1,128}$/.test(text) && !/^[^:]*:[^:]*$/.test(text);
const isGroup = (text: string): boolean => /^[\p{L}\p{N}_.:-]{1,128}$/u.test(text);
const isService = (text: string): boolean => /^\S{1,512}$/.test(text) && !text.includes("@@");

/** The text fields of each source. */
const TEXT_FIELDS = [
  { source: "direct", name: "address", label: "mcpHost", isValid: isHost, rule: "mcpHostRule" },
  { source: "direct", name: "port", label: "mcpPort", isValid: isPort, rule: "invalidCheckPort" },
  { source: "service", name: "service", label: "serviceName", isValid: isService, rule: "mcpServiceRule" },
  { source: "service", name: "group", label: "group", isValid: isGroup, rule: "mcpGroupRule" },
] as const;

const textFields = (form: EndpointForm) =>
  TEXT_FIELDS.filter((it) => it.source === form.source).map(({ name, label, isValid, rule }) => {
    const text = form[name].trim();
    return { name, label: t(label), isEmpty: text === "", error: text === "" || isValid(text) ? undefined : t(rule) };
  });

export const isEndpointValid = (form: EndpointForm): boolean => textFields(form).every((it) => it.error === undefined);

export const missingEndpointFields = (form: EndpointForm): (string | false)[] => [
  form.source === "unset" && t("mcpSource"),
  ...textFields(form).map((it) => it.isEmpty && it.label),
];

export function toEndpointSpecification(form: EndpointForm, namespaceId: string): EndpointSpecification | undefined {
  const transportProtocol = form.scheme;
  switch (form.source) {
    case "direct":
      return { type: "DIRECT", data: { address: form.address.trim(), port: form.port.trim(), transportProtocol } };
    case "service":
      return {
        type: "REF",
        data: { namespaceId, groupName: form.group.trim(), serviceName: form.service.trim(), transportProtocol },
      };
    case "registered":
      return { type: "REGISTERED", data: { transportProtocol } };
    case "keep":
    case "unset":
      return undefined;
  }
}

const MAX_SIMILAR_SERVICES = 100;

/** Returns whether the form names a service that is known not to exist. It may still register later. */
async function isUnregistered(namespace: string, form: EndpointForm, signal: AbortSignal): Promise<boolean> {
  const name = form.service.trim();
  if (form.source !== "service" || name === "" || !can("r", { namespace, kind: "services" })) return false;
  const { items, total } = await findServices({ namespace, name }, 0, MAX_SIMILAR_SERVICES, signal);
  return total === items.length && !items.some((it) => it.name === name && it.group === form.group.trim());
}

interface EndpointFieldsProps {
  namespace: string;
  form: EndpointForm;
  canKeep: boolean;
  onChange: (form: EndpointForm) => void;
}

export function EndpointFields({ namespace, form, canKeep, onChange }: EndpointFieldsProps): JSX.Element {
  const { source, group, service } = form;
  const unregistered = useQuery((signal) => isUnregistered(namespace, form, signal), [source, group, service]);
  const fields = textFields(form);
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
      {fields.length > 0 && (
        <div class="field-row">
          {fields.map(({ name, label, error }) => (
            <Field
              key={name}
              label={label}
              value={form[name]}
              onInput={set(name)}
              hint={name === "service" && unregistered.data === true ? t("mcpServiceUnknown") : undefined}
              error={error}
              isRequired
            />
          ))}
        </div>
      )}
    </>
  );
}

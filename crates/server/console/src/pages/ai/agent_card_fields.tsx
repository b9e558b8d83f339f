// The form fields for the common parts of an agent card. An edit changes one field and keeps all others.

import type { JSX } from "preact";

import { Checkbox } from "../../components/checkbox.tsx";
import { Field, SelectField, TextAreaField } from "../../components/field.tsx";
import { ItemsField, LinesField } from "../../components/list_fields.tsx";
import { t } from "../../i18n.ts";
import { asArray, asObject, asObjects, asText, type JsonObject } from "../../json.ts";
import { hasCredentials } from "./credentials.ts";

export const NEW_INTERFACE: JsonObject = { url: "", protocolBinding: "JSONRPC", protocolVersion: "1.0" };
const NEW_SKILL: JsonObject = { id: "", name: "", description: "", tags: [] };
const TRANSPORTS = ["JSONRPC", "GRPC", "HTTP+JSON"];
const CAPABILITIES = ["streaming", "pushNotifications"] as const;

/** Returns whether the fields would display a credential. */
export const showsCredentials = (card: JsonObject): boolean =>
  hasCredentials([card["description"], card["supportedInterfaces"], card["skills"]]);

/** A pasted card of A2A 0.3 has its main interface at the top level. */
const isLegacy = (card: JsonObject): boolean => "url" in card && asArray(card["supportedInterfaces"]).length === 0;

/** Returns the addresses that the server reads from a card. */
export const cardInterfaces = (card: JsonObject): JsonObject[] =>
  isLegacy(card) ? [card, ...asObjects(card["additionalInterfaces"])] : asObjects(card["supportedInterfaces"]);

/** Returns why clients could not use an address. An address that is already stored is accepted. */
export function urlError(address: JsonObject, stored: JsonObject[]): string | undefined {
  const url = asText(address["url"]);
  if (url === "" || stored.some((it) => it["url"] === url)) return undefined;
  const transport = address["protocolBinding"] ?? address["transport"] ?? address["preferredTransport"];
  // A gRPC target needs no scheme.
  const complete = transport === "GRPC" && !url.includes("://") ? `https://${url}` : url;
  return /^[a-z][\w+.-]*:\/\/\S+$/i.test(complete) && URL.canParse(complete) ? undefined : t("agentUrlRule");
}

/** Returns the labels of the required fields that a card leaves empty. */
export function missingCardFields(card: JsonObject): (string | false)[] {
  const lacks = (items: JsonObject[], ...names: string[]) =>
    items.some((item) => names.every((name) => asText(item[name]).trim() === ""));
  const interfaces = cardInterfaces(card);
  return [
    (interfaces.length === 0 || lacks(interfaces, "url")) && "URL",
    lacks([card], "url", "protocolVersion") && lacks(interfaces, "protocolVersion") && t("agentProtocolVersion"),
    lacks(asObjects(card["skills"]), "id", "name") && t("agentSkillId"),
  ];
}

interface PartProps {
  value: JsonObject;
  onChange: (value: JsonObject) => void;
}

/** Returns functions that connect an input to a field of the object. */
function bind({ value, onChange }: PartProps) {
  const set = (name: string) => (edited: unknown) => onChange({ ...value, [name]: edited });
  return {
    set,
    text: (name: string) => ({ value: asText(value[name]), onInput: set(name) }),
    lines: (name: string) => ({ lines: asArray(value[name]).map(asText), onChange: set(name) }),
    items: (name: string) => ({ items: asObjects(value[name]), onChange: set(name) }),
  };
}

interface CardProps extends PartProps {
  /** The addresses of the version that fills the form. */
  stored: JsonObject[];
}

function InterfaceFields({ transportField, stored, ...props }: CardProps & { transportField: string }): JSX.Element {
  const { set, text } = bind(props);
  return (
    <>
      <Field
        label="URL"
        placeholder="https://agent.example.com/a2a"
        {...text("url")}
        error={urlError(props.value, stored)}
        isRequired
      />
      <div class="field-row">
        <SelectField
          label={t("agentTransport")}
          value={asText(props.value[transportField])}
          values={TRANSPORTS}
          onChange={set(transportField)}
        />
        <Field label={t("agentProtocolVersion")} {...text("protocolVersion")} />
      </div>
    </>
  );
}

function SkillFields(props: PartProps): JSX.Element {
  const { text, lines } = bind(props);
  return (
    <>
      <div class="field-row">
        <Field label={t("agentSkillId")} {...text("id")} />
        <Field label={t("agentSkillName")} {...text("name")} />
      </div>
      <TextAreaField label={t("agentSkillDescription")} rows={2} {...text("description")} />
      <div class="field-row">
        <LinesField label={t("tags")} {...lines("tags")} />
        <LinesField label={t("agentExamples")} {...lines("examples")} />
      </div>
    </>
  );
}

export function AgentCardFields(props: CardProps): JSX.Element {
  const { set, text, lines, items } = bind(props);
  const capabilities = asObject(props.value["capabilities"]);
  return (
    <>
      <TextAreaField label={t("description")} rows={2} {...text("description")} />
      {isLegacy(props.value) ? (
        <InterfaceFields {...props} transportField="preferredTransport" />
      ) : (
        <ItemsField
          label={t("agentStoredAddresses")}
          addLabel={t("agentAddressAdd")}
          newItem={NEW_INTERFACE}
          {...items("supportedInterfaces")}
        >
          {(value, onChange) => (
            <InterfaceFields value={value} stored={props.stored} onChange={onChange} transportField="protocolBinding" />
          )}
        </ItemsField>
      )}
      <div class="checkbox-group" role="group" aria-label={t("agentCapabilities")}>
        {CAPABILITIES.map((it) => (
          <Checkbox
            key={it}
            label={t(`agentCapability_${it}`)}
            isChecked={capabilities[it] === true}
            onChange={(isOn) => set("capabilities")({ ...capabilities, [it]: isOn })}
          />
        ))}
      </div>
      <div class="field-row">
        <LinesField label={t("agentInputTypes")} {...lines("defaultInputModes")} />
        <LinesField label={t("agentOutputTypes")} {...lines("defaultOutputModes")} />
      </div>
      <ItemsField label={t("agentSkills")} addLabel={t("agentSkillAdd")} newItem={NEW_SKILL} {...items("skills")}>
        {(value, onChange) => <SkillFields value={value} onChange={onChange} />}
      </ItemsField>
    </>
  );
}

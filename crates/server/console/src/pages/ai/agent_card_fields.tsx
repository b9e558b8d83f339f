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

function InterfaceFields({ transportField, ...props }: PartProps & { transportField: string }): JSX.Element {
  const { set, text } = bind(props);
  return (
    <>
      <Field label="URL" placeholder="https://agent.example.com/a2a" {...text("url")} isRequired />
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

export function AgentCardFields(props: PartProps): JSX.Element {
  const { set, text, lines, items } = bind(props);
  const capabilities = asObject(props.value["capabilities"]);
  // A pasted card of A2A 0.3 has its main interface at the top level.
  const isLegacy = "url" in props.value && asArray(props.value["supportedInterfaces"]).length === 0;
  return (
    <>
      <TextAreaField label={t("description")} rows={2} {...text("description")} />
      {isLegacy ? (
        <InterfaceFields {...props} transportField="preferredTransport" />
      ) : (
        <ItemsField
          label={t("agentStoredAddresses")}
          addLabel={t("agentAddressAdd")}
          newItem={NEW_INTERFACE}
          {...items("supportedInterfaces")}
        >
          {(value, onChange) => <InterfaceFields value={value} onChange={onChange} transportField="protocolBinding" />}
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

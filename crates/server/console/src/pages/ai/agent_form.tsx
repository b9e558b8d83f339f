// The dialog that creates an agent or releases a new version from an agent card.

import type { JSX } from "preact";
import { useRef, useState } from "preact/hooks";

import { type PolicyPath, rejectedField } from "../../api/ai_registry.ts";
import {
  type Agent,
  createAgent,
  releaseAgentVersion,
  REGISTRATION_TYPES,
  toRegistrationType,
} from "../../api/agents.ts";
import { isAlreadyExists } from "../../api/client.ts";
import { Checkbox } from "../../components/checkbox.tsx";
import { namespaceFact } from "../../components/facts.tsx";
import { Field, SelectField } from "../../components/field.tsx";
import { showToast } from "../../components/toast.tsx";
import { useRejection } from "../../hooks/rejection.ts";
import { t } from "../../i18n.ts";
import { asObjects, asText, formatJson, type JsonObject, omit } from "../../json.ts";
import { href, navigate } from "../../router.ts";
import {
  AgentCardFields,
  cardInterfaces,
  missingCardFields,
  NEW_INTERFACE,
  showsCredentials,
  urlError,
} from "./agent_card_fields.tsx";
import { JsonField, useJsonInput } from "./json_field.tsx";
import { newVersionError, versionFacts } from "./versions.tsx";
import { WriteDialog } from "./write_dialog.tsx";

const TEMPLATE = {
  description: "",
  supportedInterfaces: [NEW_INTERFACE],
  capabilities: { streaming: false },
  defaultInputModes: ["text/plain"],
  defaultOutputModes: ["text/plain"],
  skills: [],
};

/** The A2A 0.3 fields that the server derives from `supportedInterfaces`, and so would ignore edits of. */
const DERIVED_FIELDS = ["url", "preferredTransport", "protocolVersion", "additionalInterfaces"];

/** Returns the part of a card that a new version starts from. A signature covers the old version only. */
const editableCard = (card: JsonObject): JsonObject => ({
  ...omit(card, ["name", "version", "signatures", ...DERIVED_FIELDS]),
  supportedInterfaces: asObjects(card["supportedInterfaces"]).map((it) => omit(it, ["transport"])),
});

interface AgentFormDialogProps {
  namespace: string;
  /** The version that fills the form. Absent for a new agent. */
  agent?: Agent;
  onClose: () => void;
}

export function AgentFormDialog({ namespace, agent, onClose }: AgentFormDialogProps): JSX.Element {
  // The page keeps refetching the agent while the dialog is open.
  const [base] = useState(agent);
  const [typedName, setName] = useState("");
  const [typedVersion, setVersion] = useState("");
  const [registrationType, setRegistrationType] = useState(base?.registrationType ?? "URL");
  const [makesLatest, setMakesLatest] = useState(true);
  const input = useJsonInput(base === undefined ? TEMPLATE : editableCard(base.card));
  // While the JSON is invalid, the fields stay in place and are disabled.
  const lastValid = useRef<JsonObject>({});
  lastValid.current = input.value ?? lastValid.current;

  // A pasted card brings its own name and version.
  const pasted = { name: asText(input.value?.["name"]), version: asText(input.value?.["version"]) };
  const name = base?.name ?? (typedName.trim() || pasted.name);
  const version = typedVersion.trim() || pasted.version;
  const mismatch = (["name", "version"] as const).find((it) => ![{ name, version }[it], ""].includes(pasted[it]));
  const nameError = /^\P{Cc}{0,64}$/u.test(name) ? undefined : t("agentNameRule");
  const versionError = version.includes(":") ? t("agentVersionRule") : newVersionError(version, agent?.versions);
  const stored = cardInterfaces(base?.card ?? {});
  const invalidUrl = cardInterfaces(lastValid.current).find((it) => urlError(it, stored) !== undefined);
  const isValid = [input.error, mismatch, nameError, versionError, invalidUrl].every((it) => it === undefined);
  const rejection = useRejection({ card: input.text });
  const cardError = mismatch
    ? t("agentCardMismatch", { field: mismatch, value: pasted[mismatch], expected: { name, version }[mismatch] })
    : invalidUrl && t("aiFieldInvalid", { path: "url" });

  const save = async (policy: PolicyPath) => {
    const write = { namespace, card: { ...input.value, name, version }, registrationType };
    await (base === undefined ? createAgent(write, policy) : releaseAgentVersion(write, makesLatest, policy)).catch(
      (error: unknown) => {
        const rejected = rejectedField(error);
        if (rejected !== undefined) throw rejection.reject("card", t("aiFieldInvalid", rejected));
        if (!isAlreadyExists(error)) throw error;
        throw new Error(base === undefined ? t("aiNameExists", { name }) : t("aiVersionExists", { version }));
      },
    );
    navigate(href("agent", { ns: namespace, name, version: base && version }));
    showToast(t("aiVersionReleased", { name, version }));
  };
  return (
    <WriteDialog
      item={{ namespace, name }}
      title={base === undefined ? t("agentCreate") : t("aiNewVersionTitle", { name })}
      action={t(base === undefined ? "create" : "aiRelease")}
      size="medium"
      facts={base === undefined ? [namespaceFact(namespace)] : versionFacts(base)}
      missing={[
        name === "" && t("name"),
        version === "" && t("aiVersion"),
        ...(input.text.trim() === "" ? [t("agentCard")] : missingCardFields(lastValid.current)),
      ]}
      isReady={isValid}
      onDone={save}
      onClose={onClose}
    >
      <div class="field-row">
        {base === undefined && (
          <Field
            label={t("name")}
            value={typedName}
            onInput={setName}
            placeholder={pasted.name}
            error={nameError}
            isFirst
          />
        )}
        <Field
          label={t("aiVersion")}
          value={typedVersion}
          onInput={setVersion}
          placeholder={pasted.version}
          hint={base && t("aiBasedOn", { version: base.version })}
          error={versionError}
          isFirst={base !== undefined}
        />
        <SelectField
          label={t("agentType")}
          value={registrationType}
          values={REGISTRATION_TYPES}
          named={(it) => t(`agentType_${toRegistrationType(it)}`)}
          onChange={(it) => setRegistrationType(toRegistrationType(it))}
        />
      </div>
      <p class="muted">{t(`agentTypeHint_${registrationType}`)}</p>
      {base !== undefined && <Checkbox label={t("aiMakeLatest")} isChecked={makesLatest} onChange={setMakesLatest} />}
      {!(input.isHidden && base && showsCredentials(base.card)) && (
        <fieldset class="stack" disabled={input.error !== undefined}>
          <AgentCardFields
            value={lastValid.current}
            stored={stored}
            onChange={(card) => input.setText(formatJson(card))}
          />
        </fieldset>
      )}
      <JsonField
        label={t("agentCard")}
        input={input}
        hint={t("agentCardHint")}
        error={cardError ?? rejection.errorOf("card")}
        rows={6}
      />
    </WriteDialog>
  );
}

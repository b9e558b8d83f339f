// The switch and the dialog for a namespace's secret masking, which is on while `QUORATE/secrets.json` exists.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { isConflict } from "../../api/client.ts";
import { type Config, type ConfigKey, findAllConfigs, getConfig, RULES_GROUP } from "../../api/configs.ts";
import { Alert } from "../../components/alert.tsx";
import { Checkbox } from "../../components/checkbox.tsx";
import { ConfirmDialog, Dialog } from "../../components/dialog.tsx";
import { namespaceFact } from "../../components/facts.tsx";
import { LinesField } from "../../components/list_fields.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { namespaceName } from "../../components/namespace.tsx";
import { EMPTY_VERSION } from "../../drafts.ts";
import { isEventFor, useQuery, useServerEvents } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { asArray, asText, formatJson, isObject, type JsonObject } from "../../json.ts";
import { canAnywhere, me } from "../../permissions.ts";
import { hasQuorum } from "../../status.ts";
import { PublishOptions } from "../config/publish_options.tsx";
import { usePublishPlan } from "../config/publish_plan.ts";
import { showOutcome } from "../config/undo.tsx";

const RULES = { group: RULES_GROUP, id: "secrets.json" };
const LISTS = ["keys", "configs", "exceptKeys"] as const;

const rulesKey = (namespace: string): ConfigKey => ({ namespace, ...RULES });

/** Returns the IDs of the namespaces whose masking rules the user can list. */
export function useMaskedNamespaces(): string[] | undefined {
  const query = useQuery(
    async (signal) => (canAnywhere("m", "configs") ? findAllConfigs({ name: RULES.id, kind: "rules" }, signal) : []),
    [],
  );
  useServerEvents(
    query.refetch,
    ({ configs, again }) => again.length > 0 || configs.some((it) => isEventFor(it, rulesKey(it.namespace))),
  );
  // The list matches parts of names.
  return query.data?.filter((it) => it.group === RULES.group && it.id === RULES.id).map((it) => it.namespace);
}

interface MaskingProps {
  namespace: string;
  isOn: boolean;
}

/** Shows the stored state. Toggling it only opens the dialog, because the change can need approval. */
export function MaskingSwitch({ namespace, isOn, onToggle }: MaskingProps & { onToggle: () => void }): JSX.Element {
  // Other users may be unable to see that masking is on.
  if (!me.value?.permissions[namespace]?.isAdministered) return <>{isOn ? t("maskingOn") : "–"}</>;
  const toggle = (event: Event) => {
    event.preventDefault();
    onToggle();
  };
  return (
    <label class="masking-switch nowrap">
      <input
        type="checkbox"
        role="switch"
        aria-label={t("maskingOf", { namespace: namespaceName(namespace) })}
        aria-checked={isOn}
        checked={isOn}
        disabled={!hasQuorum.value}
        onClick={toggle}
      />
      {t(isOn ? "maskingOn" : "maskingOff")}
    </label>
  );
}

function parseRules(content: string): JsonObject | undefined {
  try {
    const rules: unknown = JSON.parse(content);
    return isObject(rules) ? rules : undefined;
  } catch {
    return undefined;
  }
}

interface MaskingDialogProps extends MaskingProps {
  onClose: () => void;
}

function MaskingForm({
  namespace,
  live,
  onClose,
  ...props
}: MaskingDialogProps & { live: Config | undefined }): JSX.Element {
  const key = rulesKey(namespace);
  const stored = parseRules(live?.content ?? "{}");
  const [isOn, setOn] = useState(props.isOn);
  const [rules, setRules] = useState(stored ?? {});
  const names = { namespace: namespaceName(namespace) };
  const linesOf = (list: string) => asArray(rules[list]).map(asText);
  const lacksGroup = isOn && linesOf("configs").some((it) => !it.startsWith("*") && !it.includes("/"));
  const turnsOff = !isOn && live !== undefined;
  const isChanged = turnsOff || (isOn && (live === undefined || formatJson(rules) !== formatJson(stored)));
  const content = `${formatJson(rules)}\n`;
  const desired = { ...(live ?? EMPTY_VERSION), type: "json", content, encryptedDataKey: "" };
  const write = turnsOff ? { key, live, desired: undefined } : { key, live, desired };
  const writes = () => ((isOn ? lacksGroup : !turnsOff) ? [] : [write]);
  const plan = usePublishPlan([key], { offers: "request", writes, edition: `${isOn} ${content}` });
  const save = async () => {
    if (!isChanged) return;
    const outcome = await plan.submit([write], "").catch((cause: unknown) => {
      throw isConflict(cause) ? new Error(t("maskingConflict"), { cause }) : cause;
    });
    showOutcome(t("maskingSaved", names), outcome);
  };
  return (
    <ConfirmDialog
      title={t("maskingOf", names)}
      action={(isChanged && plan.action) || t("save")}
      facts={[namespaceFact(namespace)]}
      size="medium"
      isDangerous={turnsOff || plan.isEmergency}
      isReady={plan.isReady && !lacksGroup}
      onDone={save}
      onClose={onClose}
    >
      <Checkbox label={t("maskingEnable")} isChecked={isOn} onChange={setOn} />
      <p class="muted">{t("maskingText")}</p>
      {turnsOff && <Alert tone="warn">{t("maskingOffWarning")}</Alert>}
      {isOn && stored === undefined && <Alert tone="warn">{t("maskingInvalid")}</Alert>}
      {isOn &&
        LISTS.map((list) => (
          <LinesField
            key={list}
            label={t(`maskingList_${list}`)}
            hint={t(`maskingHint_${list}`)}
            error={list === "configs" && lacksGroup ? t("maskingHint_configs") : undefined}
            lines={linesOf(list)}
            onChange={(lines) => setRules({ ...rules, [list]: lines.length > 0 ? lines : undefined })}
          />
        ))}
      <PublishOptions plan={plan} />
    </ConfirmDialog>
  );
}

export function MaskingDialog(props: MaskingDialogProps): JSX.Element {
  const query = useQuery(async (signal) => ({ live: await getConfig(rulesKey(props.namespace), signal) }), []);
  if (query.data !== undefined) return <MaskingForm {...props} live={query.data.live} />;
  return (
    <Dialog title={t("masking")} size="medium" onClose={props.onClose}>
      <LoadState query={query}>{() => null}</LoadState>
    </Dialog>
  );
}

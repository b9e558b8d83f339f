// Edits a policy as a form or as JSON, checks it on the server, and publishes it after a review.

import type { JSX } from "preact";
import { useRef, useState } from "preact/hooks";

import { errorMessage, isConflict } from "../../api/client.ts";
import type { Config } from "../../api/configs.ts";
import { checkPolicy, parsePolicy, type PolicyCheck, type PolicyDocument, policyKey } from "../../api/policy.ts";
import { Alert } from "../../components/alert.tsx";
import { CodeEditor } from "../../components/code.tsx";
import { ConfirmDialog } from "../../components/dialog.tsx";
import { namespaceFact } from "../../components/facts.tsx";
import { namespaceName } from "../../components/namespace.tsx";
import { Card, Page } from "../../components/page.tsx";
import { showToast } from "../../components/toast.tsx";
import { WriteButton } from "../../components/write_controls.tsx";
import { EMPTY_VERSION } from "../../drafts.ts";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { useUnsavedEdits } from "../../unsaved_edits.ts";
import { VersionDiff } from "../config/metadata_diff.tsx";
import { isValidNote, NoteField } from "../config/note_field.tsx";
import { PublishOptions } from "../config/publish_options.tsx";
import { openRollout, usePublishPlan } from "../config/publish_plan.ts";
import { CheckResult } from "./check_result.tsx";
import { StrategyEditor } from "./strategy_editor.tsx";
import { FreezesCard, isRuleField, RulesCard } from "./tables.tsx";

const STARTER: PolicyDocument = { rules: [{ group: "*", approvals: 1, freeze: true }], exemptDubbo: true };
const DEBOUNCE_MS = 300;

const toText = (policy: PolicyDocument): string => `${JSON.stringify(policy, undefined, 2)}\n`;

interface EditorProps {
  namespace: string;
  /** The version that the edits are based on. */
  base: Config | undefined;
  onClose: () => void;
}

function ReviewDialog(
  props: EditorProps & { content: string; check: PolicyCheck; onPublished: () => void },
): JSX.Element {
  const { namespace, base, content, check, onPublished, onClose } = props;
  const key = policyKey(namespace);
  const [note, setNote] = useState("");
  const endFreeze = check.endsFreeze || undefined;
  const desired = { ...(base ?? EMPTY_VERSION), type: "json", content, encryptedDataKey: "" };
  const writes = () => [{ key, live: base, desired }];
  const plan = usePublishPlan([key], { offers: "request", endFreeze, writes });
  const names = { namespace: namespaceName(namespace) };
  const submit = async () => {
    const { rollout } = await plan.submit(writes(), note).catch((cause: unknown) => {
      throw isConflict(cause) ? new Error(t("policyConflict"), { cause }) : cause;
    });
    if (rollout !== undefined) return openRollout(rollout);
    showToast(t("policyPublished", names));
    onPublished();
  };
  return (
    <ConfirmDialog
      title={t("policyPublishTitle", names)}
      action={plan.action ?? t("publish")}
      facts={[namespaceFact(namespace)]}
      size="large"
      isDangerous={plan.isEmergency}
      isReady={plan.isReady && isValidNote(note)}
      onDone={submit}
      onClose={onClose}
    >
      <VersionDiff id={key.id} names={[t("currentVersion"), t("versionToPublish")]} before={base} after={desired} />
      {parsePolicy(content)?.rules?.some((it) => it.approvals) && <p>{t("policyNeedsReviewers")}</p>}
      {check.endsFreeze && <Alert tone="warn">{t("policyEndsFreeze")}</Alert>}
      <PublishOptions plan={plan} />
      <NoteField note={note} onInput={setNote} />
    </ConfirmDialog>
  );
}

export function PolicyEditor({ namespace, onClose, ...props }: EditorProps): JSX.Element {
  // Publishing fails if the policy has changed since the editor was opened.
  const [base] = useState(props.base);
  const initial = base?.content ?? toText(STARTER);
  const [content, setContent] = useState(initial);
  useUnsavedEdits(content !== initial, onClose);
  const latest = useRef(content);
  const [isReviewing, setReviewing] = useState(false);
  const edit = (text: string) => setContent((latest.current = text));
  const query = useQuery(
    async (signal) => {
      await new Promise((resolve) => setTimeout(resolve, DEBOUNCE_MS));
      return { content, check: await checkPolicy(namespace, content, signal) };
    },
    [content],
  );
  // Keep the previous result on screen while the next one loads.
  const shown = useRef<PolicyCheck | undefined>(undefined);
  shown.current = query.data?.check ?? shown.current;
  const check = query.data?.content === content ? query.data.check : undefined;
  const policy = parsePolicy(content);
  const error = shown.current?.error;
  const ruleError = policy && error && isRuleField(error) ? error : undefined;
  const denial =
    content === base?.content ? t("policyUnchanged") : check?.error === null ? undefined : t("policyNotValidYet");
  const actions = (
    <>
      <button type="button" class="button" onClick={onClose}>
        {t("cancel")}
      </button>
      <WriteButton
        label={t("reviewDraft")}
        variant="primary"
        deniedReason={denial}
        onClick={() => setReviewing(true)}
      />
    </>
  );
  return (
    <Page
      title={t("policyEditTitle", { namespace: namespaceName(namespace) })}
      description={t("policyDescription")}
      actions={actions}
    >
      <div class="policy-editor">
        <div class="rollout-column">
          {policy && <RulesCard policy={policy} invalid={ruleError} onChange={(it) => edit(toText(it))} />}
          {query.error !== undefined && <Alert tone="warn">{errorMessage(query.error)}</Alert>}
          {shown.current && !ruleError && <CheckResult {...shown.current} />}
          {policy !== undefined && <StrategyEditor policy={policy} onChange={(it) => edit(toText(it))} />}
          {policy !== undefined && <FreezesCard policy={policy} onChange={(it) => edit(toText(it))} />}
        </div>
        <Card title="QUORATE/policy.json" description={t("policyJsonText")} isFlush>
          <div class="panel">
            <CodeEditor
              text={content}
              now={() => latest.current}
              format="json"
              problem={undefined}
              label={t("editorLabel", { name: "policy.json" })}
              onChange={edit}
            />
          </div>
        </Card>
      </div>
      {isReviewing && check !== undefined && (
        <ReviewDialog
          namespace={namespace}
          base={base}
          content={content}
          check={check}
          onPublished={onClose}
          onClose={() => setReviewing(false)}
        />
      )}
    </Page>
  );
}

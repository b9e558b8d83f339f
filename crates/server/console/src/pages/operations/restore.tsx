// The page that previews a namespace's configs as they were at an earlier time, and restores them.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type ApiError, hasErrorCode } from "../../api/client.ts";
import { planRestore, type RestoreChange, type RestorePlan } from "../../api/restore.ts";
import { Alert } from "../../components/alert.tsx";
import { Badge } from "../../components/badge.tsx";
import { Checkbox } from "../../components/checkbox.tsx";
import { Field, SelectField } from "../../components/field.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { Omissions } from "../../components/omissions.tsx";
import { namespaceName } from "../../components/namespace.tsx";
import { Card, Page } from "../../components/page.tsx";
import { EmptyState } from "../../components/states.tsx";
import { TimeField } from "../../components/time.tsx";
import { WriteButton } from "../../components/write_controls.tsx";
import { useQuery } from "../../hooks/query.ts";
import { formatDateTime, t } from "../../i18n.ts";
import { fromLocalInput, isFuture, toLocalInput } from "../../local_time.ts";
import { can } from "../../permissions.ts";
import { href, namespace, queryParam, updateQuery } from "../../router.ts";
import { configHref } from "../config/links.ts";
import { ServerDiff } from "../config/masked_diff.tsx";
import { MAX_RENDERED_ROWS } from "../config/planned_changes.tsx";
import { RestoreDialog } from "./restore_dialog.tsx";

const HOUR_MS = 3_600_000;
const TONES = { create: "good", update: "neutral", remove: "bad" } as const;

type Target = { time: number } | { revision: number };

function targetFromUrl(): Target | undefined {
  const [time, revision] = [queryParam("time"), queryParam("revision")];
  if (/^\d{1,15}$/.test(revision)) return { revision: Number(revision) };
  return /^\d{1,15}$/.test(time) ? { time: Number(time) } : undefined;
}

const targetName = (target: Target): string =>
  "time" in target ? formatDateTime(target.time) : t("revisionNumber", { revision: String(target.revision) });

function TargetForm({ target, onPreview }: { target: Target | undefined; onPreview: () => void }): JSX.Element {
  const [kind, setKind] = useState(target && "revision" in target ? "revision" : "time");
  const [time, setTime] = useState(() =>
    toLocalInput(target && "time" in target ? target.time : Date.now() - HOUR_MS, true),
  );
  const [revision, setRevision] = useState(queryParam("revision"));
  // The input has no milliseconds, which the earliest available time needs.
  const isUnchanged = target && "time" in target && fromLocalInput(time) === target.time - (target.time % 1000);
  const ms = isUnchanged ? target.time : fromLocalInput(time);
  const timeError = ms === undefined || ms < 0 || isFuture(ms) ? t("restoreTimeInvalid") : undefined;
  const submit = (event: Event) => {
    event.preventDefault();
    updateQuery(kind === "time" ? { time: String(ms), revision: "" } : { time: "", revision: revision.trim() });
    onPreview();
  };
  return (
    <form class="restore-form" onSubmit={submit}>
      <SelectField
        label={t("restoreTarget")}
        value={kind}
        values={["time", "revision"]}
        named={(it) => t(it === "time" ? "changeTime" : "changeRevision")}
        onChange={setKind}
      />
      {kind === "time" ? (
        <TimeField label={t("changeTime")} value={time} hasSeconds error={timeError} onInput={setTime} />
      ) : (
        <Field label={t("changeRevision")} value={revision} hint={t("restoreRevisionHint")} onInput={setRevision} />
      )}
      <button
        type="submit"
        class="button"
        disabled={kind === "time" ? timeError !== undefined : !/^\d{1,15}$/.test(revision.trim())}
      >
        {t("restorePreview")}
      </button>
      <Checkbox
        label={t("restorePrune")}
        isChecked={queryParam("prune") !== ""}
        onChange={(it) => updateQuery({ prune: it ? "1" : "" })}
      />
    </form>
  );
}

function Changes({ changes, name }: { changes: RestoreChange[]; name: string }): JSX.Element {
  const [selected, setSelected] = useState("");
  const idOf = ({ group, dataId }: RestoreChange) => `${group} ${dataId}`;
  const open = changes.find((it) => idOf(it) === selected) ?? changes[0];
  return (
    <div class="history panel restore-changes">
      <ol>
        {changes.slice(0, MAX_RENDERED_ROWS).map((it) => (
          <li key={idOf(it)}>
            <button type="button" aria-pressed={it === open} onClick={() => setSelected(idOf(it))}>
              <span class="inline">
                <strong class="mono">{it.dataId}</strong>
                <Badge tone={TONES[it.operation]}>{t(`restore_${it.operation}`)}</Badge>
              </span>
              <span class="muted">{it.group}</span>
            </button>
          </li>
        ))}
        {changes.length > MAX_RENDERED_ROWS && <li class="muted">{t("firstOnes", { n: MAX_RENDERED_ROWS })}</li>}
      </ol>
      {open !== undefined && (
        <div class="version" key={idOf(open)}>
          <ServerDiff
            request={{
              key: { namespace: open.namespace, group: open.group, id: open.dataId },
              from: "current",
              to: open.historyId === null ? "absent" : `history:${open.historyId}`,
            }}
            names={[t("currentVersion"), name]}
            generation={open.expectedRevision}
          />
        </div>
      )}
    </div>
  );
}

function UnknownConfigs({ unknown }: Pick<RestorePlan, "unknown">): JSX.Element {
  return (
    <Alert tone="warn" title={t("restoreUnknownTitle", { n: unknown.length })}>
      {t("restoreUnknownText")} <code>quorate config restore --from</code>
      <ul class="names">
        {unknown.slice(0, MAX_RENDERED_ROWS).map(({ dataId: id, reason, ...key }) => (
          <li key={`${key.group} ${id}`}>
            <a class="mono" href={configHref({ ...key, id }, { tab: "history" })}>
              {id}
            </a>{" "}
            {key.group} · {t(`restoreUnknown_${reason}`)}
          </li>
        ))}
      </ul>
    </Alert>
  );
}

function Preview({ preview, target }: { preview: RestorePlan; target: Target }): JSX.Element {
  const { changes, unknown, createdLater, unchanged, revision, isComplete, omitsUnreadable, omissions } = preview;
  return (
    <>
      {!isComplete && <Alert tone="warn">{t("restoreIncomplete")}</Alert>}
      {omitsUnreadable && <Alert tone="warn">{t("restoreOmitsUnreadable")}</Alert>}
      {omissions.length > 0 && (
        <Alert tone="warn">
          <Omissions all={omissions} max={50} />
        </Alert>
      )}
      {unknown.length > 0 && <UnknownConfigs unknown={unknown} />}
      <p class="muted" role="status">
        {t("restoreSummary", { revision: String(revision), n: changes.length, unchanged, kept: createdLater.length })}
      </p>
      {changes.length === 0 ? (
        <EmptyState icon="success" text={t("restoreNothing")} />
      ) : (
        <Changes changes={changes} name={targetName(target)} />
      )}
    </>
  );
}

/** Explains why the server rejected a target. A retry would not help. */
function InvalidTarget({ error: { message, details } }: { error: ApiError }): JSX.Element {
  const offer = details["kind"] === "before_history" && (
    <button type="button" class="button small" onClick={() => updateQuery({ time: details["first"] })}>
      {t("restoreEarliest")}
    </button>
  );
  return (
    <Alert tone="warn" actions={offer}>
      {message}
    </Alert>
  );
}

export function RestorePage(): JSX.Element {
  const id = namespace.value;
  const target = targetFromUrl();
  const request = target && { namespace: id, prune: queryParam("prune") !== "", ...target };
  const query = useQuery(async (signal) => request && planRestore(request, signal), [JSON.stringify(request)]);
  const [isConfirming, setConfirming] = useState(false);
  const preview = query.data;
  const mayWrite = can("w", { namespace: id, kind: "configs" });
  return (
    <Page
      title={t("restorePageTitle", { namespace: namespaceName(id) })}
      breadcrumb={[{ label: t("navNamespaces"), to: href("namespaces") }]}
      description={t("restoreDescription")}
      actions={
        mayWrite &&
        Boolean(preview?.changes.length) && (
          <WriteButton label={t("restoreAction")} variant="primary" onClick={() => setConfirming(true)} />
        )
      }
    >
      <Card title={t("restoreToTime")}>
        <TargetForm key={queryParam("time")} target={target} onPreview={query.refetch} />
      </Card>
      {target === undefined ? (
        <EmptyState icon="history" text={t("restorePrompt")} />
      ) : hasErrorCode(query.error, "invalid_request") ? (
        <InvalidTarget error={query.error} />
      ) : (
        <LoadState query={query}>{(it) => it && <Preview preview={it} target={target} />}</LoadState>
      )}
      {isConfirming && preview && target && (
        <RestoreDialog
          namespace={id}
          target={targetName(target)}
          preview={preview}
          onChanged={query.refetch}
          onClose={() => setConfirming(false)}
        />
      )}
    </Page>
  );
}

// The Integrations page: webhooks with their lag and last error, and the endpoints that webhooks and gates call.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import {
  type Endpoint,
  explainDeliveryError,
  getIntegrations,
  type Integrations,
  resumeWebhook,
  testWebhook,
  type Webhook,
} from "../../api/integrations.ts";
import { Badge, Status } from "../../components/badge.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { Card, Page } from "../../components/page.tsx";
import { type RowAction, RowActions } from "../../components/row_actions.tsx";
import { EmptyState } from "../../components/states.tsx";
import { RelativeTime } from "../../components/time.tsx";
import { showError, showToast } from "../../components/toast.tsx";
import { writeAction, WriteButton } from "../../components/write_controls.tsx";
import { usePolling, useQuery } from "../../hooks/query.ts";
import { formatDuration, type MessageKey, t } from "../../i18n.ts";
import { can } from "../../permissions.ts";
import { DeleteDialog, EndpointDialog, RotateSecretDialog, SkipDialog, WebhookDialog } from "./dialogs.tsx";

const POLL_INTERVAL_MS = 3000;
const TONES = {
  active: "good",
  unmatched: "warn",
  undelivered: "warn",
  failing: "bad",
  disabled: "warn",
  suspended: "warn",
} as const;

/** For the server, a webhook is active as long as it has nothing to retry. */
function displayedState({ state, hasNoNamespace, lastError }: Webhook): keyof typeof TONES {
  if (state !== "active") return state;
  if (hasNoNamespace) return "unmatched";
  return lastError === null ? "active" : "undelivered";
}

interface SectionProps {
  all: Integrations;
  open: (dialog: JSX.Element) => void;
  /** Closes the dialog and reloads the lists. */
  onClose: () => void;
}

const mayWrite = (): boolean => can("w", { area: "integrations" });

function Actions({ name, actions }: { name: string; actions: RowAction[] }): JSX.Element {
  return <td class="actions">{mayWrite() && <RowActions name={name} actions={actions.map(writeAction)} />}</td>;
}

function Head({ columns }: { columns: MessageKey[] }): JSX.Element {
  return (
    <thead>
      <tr>
        {[...columns, "actions" as const].map((it) => (
          <th key={it}>{t(it)}</th>
        ))}
      </tr>
    </thead>
  );
}

async function sendTest(name: string): Promise<void> {
  const reason = await testWebhook(name);
  if (reason !== undefined) throw new Error(t("webhookTestFailed", { name, reason }));
  showToast(t("webhookTestDelivered", { name }));
}

function WebhookRow({ item, all, open, onClose }: SectionProps & { item: Webhook }): JSX.Element {
  const { name, state, lagSeconds, lastDeliveryTime, lastError } = item;
  const filter = [item.namespace, item.group, item.dataId];
  const shownState = displayedState(item);
  const allowed = all.endpoints.find((it) => it.name === item.endpoint)?.namespaces ?? "";
  const isStopped = state === "disabled" || state === "suspended";
  const actions: RowAction[] = [
    {
      label: t("rolloutAction_resume"),
      onSelect: () => void resumeWebhook(name).then(onClose, showError),
      isHidden: !isStopped,
    },
    { label: t("webhookTest"), onSelect: () => void sendTest(name).catch(showError) },
    { label: t("edit"), onSelect: () => open(<WebhookDialog item={item} all={all} onClose={onClose} />) },
    {
      label: t("webhookRotate"),
      onSelect: () => open(<RotateSecretDialog item={item} onClose={onClose} />),
      // A chat service issues its bot's secret, which the edit dialog replaces.
      isHidden: item.format !== "standard",
    },
    {
      label: t("webhookSkip"),
      onSelect: () => open(<SkipDialog item={item} onClose={onClose} />),
      isHidden: state === "active",
    },
    {
      label: t("remove"),
      onSelect: () => open(<DeleteDialog kind="webhooks" item={item} onClose={onClose} />),
      isDanger: true,
    },
  ];
  return (
    <tr>
      <td>
        <span class="row-name">{name}</span>
        <span class="cell-note">
          → {item.endpoint}
          {item.format !== "standard" && ` · ${t(`webhookFormat_${item.format}`)}`}
        </span>
      </td>
      <td>
        {item.types.length === 0 ? t("webhookAllEvents") : <span class="mono">{item.types.join(", ")}</span>}
        {filter.some((it) => it !== "*") && <span class="cell-note mono">{filter.join(" / ")}</span>}
      </td>
      <td class="grow">
        <Status tone={TONES[shownState]}>{t(`webhookState_${shownState}`)}</Status>
        {item.isSecretUnreadable && <Badge tone="bad">{t("secretUnreadable")}</Badge>}
        {item.hasNoNamespace && (
          <span class="cell-note">{t("webhookNoNamespace", { filter: item.namespace, allowed })}</span>
        )}
        {lastError !== null && (
          <span class="cell-note" title={lastError}>
            {explainDeliveryError(lastError, item.lastErrorCause)}
          </span>
        )}
      </td>
      <td class="nowrap" data-label={t("webhookLag")}>
        {lagSeconds === 0 ? t("webhookNoLag") : formatDuration(1000 * lagSeconds)}
      </td>
      <td class="muted" data-label={t("webhookLastDelivery")}>
        {lastDeliveryTime === null ? "–" : <RelativeTime ms={lastDeliveryTime} />}
      </td>
      <Actions name={name} actions={actions} />
    </tr>
  );
}

function Webhooks(props: SectionProps): JSX.Element {
  const { all, open, onClose } = props;
  const add = mayWrite() && (
    <WriteButton
      label={t("webhookAdd")}
      icon="plus"
      deniedReason={all.endpoints.length === 0 ? t("webhookNeedsEndpoint") : undefined}
      onClick={() => open(<WebhookDialog all={all} onClose={onClose} />)}
    />
  );
  return (
    <Card title={t("webhooks")} description={t("webhooksText")} actions={add} isFlush>
      {all.webhooks.length === 0 ? (
        <EmptyState icon="webhook" text={t(all.endpoints.length === 0 ? "webhookNeedsEndpoint" : "noWebhooks")} />
      ) : (
        <table>
          <Head columns={["name", "webhookEvents", "state", "webhookLag", "webhookLastDelivery"]} />
          <tbody>
            {all.webhooks.map((it) => (
              <WebhookRow key={it.name} item={it} {...props} />
            ))}
          </tbody>
        </table>
      )}
    </Card>
  );
}

function EndpointRow({ item, all, open, onClose }: SectionProps & { item: Endpoint }): JSX.Element {
  const actions: RowAction[] = [
    { label: t("edit"), onSelect: () => open(<EndpointDialog item={item} all={all} onClose={onClose} />) },
    {
      label: t("remove"),
      onSelect: () => open(<DeleteDialog kind="endpoints" item={item} onClose={onClose} />),
      deniedReason: all.webhooks.some((it) => it.endpoint === item.name) ? t("endpointInUse") : undefined,
      isDanger: true,
    },
  ];
  return (
    <tr>
      <td class="row-name">{item.name}</td>
      <td class="grow mono">
        {item.url}
        {item.headerNames.length > 0 && <span class="cell-note">{item.headerNames.join(", ")}</span>}
      </td>
      <td class="mono" data-label={t("namespaces")}>
        {item.namespaces}
      </td>
      <td data-label={t("endpointAuthorization")}>
        {item.isSecretUnreadable ? (
          <Badge tone="bad">{t("secretUnreadable")}</Badge>
        ) : item.hasAuthorization ? (
          t("endpointHeaderStored")
        ) : (
          "–"
        )}
      </td>
      <Actions name={item.name} actions={actions} />
    </tr>
  );
}

function Endpoints(props: SectionProps): JSX.Element {
  const { all, open, onClose } = props;
  const add = mayWrite() && (
    <WriteButton
      label={t("endpointAdd")}
      icon="plus"
      onClick={() => open(<EndpointDialog all={all} onClose={onClose} />)}
    />
  );
  return (
    <Card title={t("endpoints")} description={t("endpointsText")} actions={add} isFlush>
      {all.endpoints.length === 0 ? (
        <EmptyState icon="cluster" text={t("noEndpoints")} />
      ) : (
        <table>
          <Head columns={["name", "address", "namespaces", "endpointAuthorization"]} />
          <tbody>
            {all.endpoints.map((it) => (
              <EndpointRow key={it.name} item={it} {...props} />
            ))}
          </tbody>
        </table>
      )}
    </Card>
  );
}

export function IntegrationsPage(): JSX.Element {
  const query = useQuery(getIntegrations, []);
  usePolling(POLL_INTERVAL_MS, query);
  const [dialog, setDialog] = useState<JSX.Element | undefined>(undefined);
  const onClose = () => {
    setDialog(undefined);
    query.refetch();
  };
  return (
    <Page title={t("navIntegrations")} description={t("integrationsDescription")}>
      <LoadState query={query}>
        {(all) => (
          <>
            <Webhooks all={all} open={setDialog} onClose={onClose} />
            <Endpoints all={all} open={setDialog} onClose={onClose} />
          </>
        )}
      </LoadState>
      {dialog}
    </Page>
  );
}

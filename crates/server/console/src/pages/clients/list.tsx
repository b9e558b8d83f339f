// The applications of all nodes, those with problems or crashes first.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type Application, type Client, type ClientList, type ClientQuery, isRevocation } from "../../api/clients.ts";
import { isAboutService, type Problem, type ProblemReport } from "../../api/problems.ts";
import { ApplicationLink } from "../../components/application.tsx";
import { Status } from "../../components/badge.tsx";
import { Filters } from "../../components/filters.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { NamespaceLabels } from "../../components/namespace.tsx";
import { Page } from "../../components/page.tsx";
import { EmptyState } from "../../components/states.tsx";
import { Table } from "../../components/table.tsx";
import type { Query } from "../../hooks/query.ts";
import { formatNumber, t } from "../../i18n.ts";
import { listHref, queryParam, scope, updateQuery } from "../../router.ts";
import { QueryCheckbox, ScopeCheckbox } from "../config/query_checkbox.tsx";
import { problemText } from "../overview/problem_text.tsx";
import { useProblems } from "../overview/problems.tsx";
import { expiryText } from "./credentials.ts";
import { findingCause } from "./findings.ts";
import { ClientResults, PAGE_SIZE, Pager } from "./results.tsx";

const COLUMNS = ["application", "namespace", "navClients", "clientSdk", "state"] as const;

/** An application, and the problems that Overview lists for it. */
interface Verdict {
  application: Application;
  /** Number of clients with a problem of their own. */
  ailingClients: number;
  serviceProblems: Problem[];
}

function verdictOf(application: Application, problems: Problem[]): Verdict {
  const { services, withOwnProblems } = application;
  const serviceProblems = problems.filter((problem) => services.some((it) => isAboutService(problem, it)));
  return { application, ailingClients: withOwnProblems, serviceProblems };
}

const hasProblems = ({ ailingClients, serviceProblems }: Verdict): boolean =>
  ailingClients + serviceProblems.length > 0;

const rank = (it: Verdict): number => (hasProblems(it) ? 0 : it.application.crashes + it.application.withOutdatedConfigs > 0 ? 1 : 2);

function Row({ verdict, members }: { verdict: Verdict; members: Client[] }): JSX.Element {
  const { application, ailingClients, serviceProblems } = verdict;
  const { name, nameSource, namespaces, clients, connected, withProblems, crashes, sdks } = application;
  const { withOldPassword, withOutdatedConfigs, expiringCredential } = application;
  const [worst] = serviceProblems;
  const findings = members.flatMap((it) => it.findings);
  const revocation = findings.find(isRevocation);
  const finding = revocation ?? findings.find((it) => it.kind !== "down") ?? findings[0];
  // The finding expires after a few minutes, but the application is locked out until a client connects again.
  const isRevoked = revocation !== undefined || (connected === 0 && members.some((it) => isRevocation(it.end)));
  const isQuiet = connected > 0 && withProblems + crashes + withOutdatedConfigs === 0;
  return (
    <tr>
      <td>
        <ApplicationLink name={name} source={nameSource} />
      </td>
      <td>
        <NamespaceLabels ids={namespaces} />
      </td>
      <td data-label={t("navClients")}>{formatNumber(clients)}</td>
      <td class="muted">{sdks.filter(Boolean).join(", ") || undefined}</td>
      <td class="grow">
        <span class="inline">
          {worst && <Status tone={worst.severity === "critical" ? "bad" : "warn"}>{problemText(worst).title}</Status>}
          {isRevoked && <Status tone="bad">{t("clientRevoked")}</Status>}
          {ailingClients > 0 && (
            <Status tone={isRevoked ? "bad" : "warn"}>{t("clientsWithProblems", { n: ailingClients })}</Status>
          )}
          {!hasProblems(verdict) && !isRevoked && (
            <Status tone={isQuiet ? "good" : "neutral"}>{t("clientsConnected", { n: connected })}</Status>
          )}
          {withOutdatedConfigs > 0 && <Status tone="warn">{t("clientsOutdated", { n: withOutdatedConfigs })}</Status>}
          {withOldPassword > 0 && <Status>{t("clientsWithOldPassword", { n: withOldPassword })}</Status>}
        </span>
        {expiringCredential && <small class="cell-note">{expiryText(expiringCredential)}</small>}
        {finding && <small class="cell-note">{findingCause(finding)}</small>}
        {crashes > 0 && <small class="cell-note">{t("clientCrashes", { n: crashes })}</small>}
      </td>
    </tr>
  );
}

function SdkCounts({ sdks }: { sdks: Record<string, number> }): JSX.Element {
  return (
    <>
      {Object.entries(sdks).map(
        ([sdk, count]) =>
          sdk && (
            <button key={sdk} type="button" class="button small" onClick={() => updateQuery({ sdk })}>
              {sdk} <span class="muted">× {formatNumber(count)}</span>
            </button>
          ),
      )}
    </>
  );
}

interface ApplicationsProps {
  filter: Pick<ClientQuery, "q" | "sdk" | "namespace">;
  onlyProblems: boolean;
  problems: Query<ProblemReport>;
}

function Applications({ filter, onlyProblems, problems }: ApplicationsProps): JSX.Element {
  const [skip, setSkip] = useState(0);
  const render = ({ applications = [], clients, sdks }: ClientList, report: ProblemReport) => {
    const ofServices = report.problems.filter(({ subject }) => subject.type === "service" || subject.type === "starts");
    const all = applications.map((it) => verdictOf(it, ofServices));
    const shown = (onlyProblems ? all.filter(hasProblems) : all).toSorted((a, b) => rank(a) - rank(b));
    // For example, persistent instances have no client.
    const others = ofServices.length - new Set(all.flatMap((it) => it.serviceProblems)).size;
    const othersLink = others > 0 && !filter.q && !filter.sdk && (
      <a class="link" href={listHref("overview")}>
        {t("clientsOtherProblems", { n: others })}
      </a>
    );
    if (shown.length === 0) {
      return (
        <>
          {othersLink}
          <EmptyState icon="search" title={t("noClients")} text={t("noClientsText")} />
        </>
      );
    }
    const byApplication = Map.groupBy(clients, (it) => it.application);
    const counts = {
      applications: shown.length,
      total: shown.reduce((sum, it) => sum + it.application.clients, 0),
      n: shown.filter(hasProblems).length,
    };
    return (
      <>
        <div class="inline">
          <p class="muted">{t("clientsSummary", counts)}</p>
          {othersLink}
          {!onlyProblems && <SdkCounts sdks={sdks} />}
        </div>
        <Table class="clients" label={t("navClients")} columns={COLUMNS}>
          {shown.slice(skip, skip + PAGE_SIZE).map((it) => (
            <Row key={it.application.name} verdict={it} members={byApplication.get(it.application.name) ?? []} />
          ))}
        </Table>
        <Pager skip={skip} total={shown.length} onChange={setSkip} />
      </>
    );
  };
  return (
    <ClientResults params={{ ...filter, summary: true }}>
      {(list) => <LoadState query={problems}>{(report) => render(list, report)}</LoadState>}
    </ClientResults>
  );
}

export function ClientsPage(): JSX.Element {
  const problems = useProblems();
  const onlyProblems = queryParam("problems") !== "";
  const filter = { q: queryParam("q"), sdk: queryParam("sdk"), namespace: scope.value };
  const fields = [
    { name: "q", label: t("clientSearch") },
    { name: "sdk", label: t("clientSdkFilter") },
  ];
  const toolbar = (
    <>
      <Filters fields={fields} />
      <QueryCheckbox name="problems" label={t("clientsOnlyProblems")} />
      <ScopeCheckbox />
    </>
  );
  return (
    <Page title={t("navClients")} description={t("clientsDescription")} toolbar={toolbar}>
      <Applications
        key={JSON.stringify([filter, onlyProblems])}
        filter={filter}
        onlyProblems={onlyProblems}
        problems={problems}
      />
    </Page>
  );
}

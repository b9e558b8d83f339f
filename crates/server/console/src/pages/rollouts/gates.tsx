// The latest results of a rollout's gates.

import type { JSX } from "preact";

import { type GateResult, type GateSpec, isExternalGate, isOpen, type Rollout } from "../../api/rollouts.ts";
import { Badge } from "../../components/badge.tsx";
import { Card } from "../../components/page.tsx";
import { t, translateServerText } from "../../i18n.ts";
import { gateName } from "./labels.tsx";

const TONES = { pass: "good", fail: "bad", unknown: "warn" } as const;

/** Returns the translation of a result's code. It is empty in English, and for an unknown code. */
export const gateSummary = ({ hold, code }: GateResult): string =>
  translateServerText("", hold ? "gateHold" : `gateCode_${code}`);

/** Keeps a message of the server, which is in English, collapsed below its summary. */
export function ServerMessage({ text }: { text: string }): JSX.Element {
  return (
    <details>
      <summary>{t("serverMessage")}</summary>
      <span lang="en">{text}</span>
    </details>
  );
}

/** Shows the server's measurement, which is in English, after a translation of its code for other languages. */
export function GateMessage({ result }: { result: GateResult }): JSX.Element {
  const summary = gateSummary(result);
  if (summary === "") return <span lang="en">{result.message}</span>;
  return (
    <>
      {summary}{" "}
      <span lang="en" class="cell-note">
        {result.message}
      </span>
    </>
  );
}

function condition({ type, maxLossPercent = 0, query = "", min, max, path, port }: GateSpec): string {
  if (type === "probe") return t("gateRule_probe", { target: `${port ? `:${port}` : ""}${path || "/"}` });
  if (type !== "prometheus") return t(`gateRule_${type}`, { n: maxLossPercent });
  return [typeof min === "number" && `${min} ≤`, query, typeof max === "number" && `≤ ${max}`]
    .filter(Boolean)
    .join(" ");
}

/** The server's default for the `clients` gate. */
const DEFAULT_CLIENTS_GATE: GateSpec = { type: "clients", maxLossPercent: 10 };

/** Pairs every gate of the strategy, including the two that always run, with its result. */
function withResults({ strategy, gates, cause }: Rollout): { spec: GateSpec; result: GateResult | undefined }[] {
  const specs: GateSpec[] = [
    { type: "delivery" },
    strategy.gates.find((it) => it.type === "clients") ?? DEFAULT_CLIENTS_GATE,
    ...strategy.gates.filter((it) => it.type !== "clients"),
  ];
  const isOf = (spec: GateSpec) => (it: GateSpec | GateResult) =>
    it.type === spec.type && (it.endpoint ?? "") === (spec.endpoint ?? "");
  return specs.map((spec) => {
    const alike = specs.filter(isOf(spec));
    // After the end, only the gate that caused it is known. Gates with the same endpoint are indistinguishable.
    const results = gates.length > 0 ? gates : cause?.gate && alike.length === 1 ? [cause.gate] : [];
    return { spec, result: results.filter(isOf(spec))[alike.indexOf(spec)] };
  });
}

export function GatesCard({ rollout }: { rollout: Rollout }): JSX.Element {
  const rows = withResults(rollout).filter(
    (it) => it.result !== undefined || isOpen(rollout) || isExternalGate(it.spec),
  );
  // The page's status alert already has this message.
  const reported = rollout.state === "pending" ? rollout.waiting?.message : rollout.cause?.gate?.message;
  const hasMessage = (result?: GateResult): result is GateResult =>
    result !== undefined && reported?.includes(result.message) !== true;
  return (
    <Card
      title={t("rolloutGates")}
      actions={<span class="muted">{t(`onUnknown_${rollout.strategy.onUnknown}`)}</span>}
      isFlush
    >
      <ul class="item-list gates">
        {rows.map(({ spec, result }, index) => (
          <li key={`${index + 1}`}>
            <strong>{gateName(spec)}</strong>
            <div>
              {hasMessage(result) && <GateMessage result={result} />}
              {spec.type === "prometheus" && <span class="cell-note mono">{condition(spec)}</span>}
              {spec.type === "probe" && hasMessage(result) && <span class="cell-note">{condition(spec)}</span>}
              {spec.type !== "prometheus" && !hasMessage(result) && <span class="muted">{condition(spec)}</span>}
            </div>
            {result !== undefined && (
              <Badge tone={TONES[result.verdict]}>{t(result.hold ? "verdictHold" : `verdict_${result.verdict}`)}</Badge>
            )}
          </li>
        ))}
      </ul>
    </Card>
  );
}

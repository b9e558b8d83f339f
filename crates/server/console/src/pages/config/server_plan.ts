// Keeps the server's plan of a dialog's writes up to date, and decides whether the user may confirm it.

import { useRef, useState } from "preact/hooks";

import type { ConfigWrite } from "../../api/configs.ts";
import { type Plan, planChanges, type PlannedConfig } from "../../api/plan.ts";
import { useQuery } from "../../hooks/query.ts";
import { explainFinding, mistakesId } from "./findings.tsx";

/** Avoids a plan per keystroke. */
const DEBOUNCE_MS = 300;

export interface PlanSource {
  /** Returns the writes to submit. A dialog without them, whose route has no plan, gets only the policy's rules. */
  writes?: () => ConfigWrite[] | Promise<ConfigWrite[]>;
  /** Changes whenever the result of `writes` does. */
  edition?: unknown;
  diffs?: "all" | undefined;
  /** Allows a change to the policy to end a freeze. */
  endFreeze?: true | undefined;
  /** Identifies the mistakes that the dialog finds and shows itself. It is empty if there are none. */
  mistakes?: string;
}

export interface ServerPlan {
  /** The latest plan. It stays while the next one loads. */
  shown: Plan | undefined;
  error: unknown;
  refetch: () => void;
  /** The state of the checkbox that accepts the mistakes, if there are any. */
  force: { isChecked: boolean; onChange: (isChecked: boolean) => void } | undefined;
  /** Whether the plan is current, and the user has accepted its mistakes. */
  isReady: boolean;
  /**
   * Returns the versions on which the writes are conditional.
   *
   * @throws {Error} if they were edited after the plan, and now have a mistake
   */
  confirm: (writes: ConfigWrite[]) => Promise<Plan["expected"]>;
}

const hasSameContents = (a: ConfigWrite[], b: ConfigWrite[]): boolean =>
  a.length === b.length && a.every((it, at) => it.desired?.content === b[at]?.desired?.content);

/** Only an emergency can loosen a policy without a reviewer. It is then a mistake to start an unapproved rollout. */
export function useServerPlan(source: PlanSource, isEmergency: boolean): ServerPlan {
  const { edition } = source;
  const [accepted, setAccepted] = useState("");
  const shown = useRef<Plan | undefined>(undefined);
  const { data, error, isLoading, refetch } = useQuery(
    async (signal) => {
      if (shown.current !== undefined) await new Promise((resolve) => setTimeout(resolve, DEBOUNCE_MS));
      signal.throwIfAborted();
      const writes = (await source.writes?.()) ?? [];
      return { edition, writes, plan: writes.length > 0 ? await planChanges(writes, source, signal) : undefined };
    },
    [edition],
  );
  if (data !== undefined) shown.current = data.plan;
  const identify = (changes: PlannedConfig[] = []) =>
    mistakesId(changes) +
    (source.mistakes ?? "") +
    changes.flatMap((it) => (isEmergency ? (it.unapprovedRollouts ?? []).map(String) : [])).join();
  const mistakes = identify(shown.current?.changes);
  const accept = (isChecked: boolean) => setAccepted(isChecked ? mistakes : "");
  const isCurrent = data !== undefined && data.edition === edition && !isLoading && error === undefined;
  return {
    shown: shown.current,
    error,
    refetch,
    force: mistakes === "" ? undefined : { isChecked: accepted === mistakes, onChange: accept },
    isReady: isCurrent && (mistakes === "" || accepted === mistakes),
    async confirm(writes) {
      if (data?.plan !== undefined && hasSameContents(writes, data.writes)) return data.plan.expected;
      // The editor can report the last keystrokes after the click.
      const { changes, expected } = await planChanges(writes, source);
      const mistake = changes.flatMap((it) => it.findings).find((it) => it.isMistake);
      if (mistake !== undefined && identify(changes) !== accepted) throw new Error(explainFinding(mistake));
      return data?.plan?.expected ?? expected;
    },
  };
}

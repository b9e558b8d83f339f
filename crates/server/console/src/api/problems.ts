// API for the list of problems.

import { requestJson } from "./client.ts";
import type { Finding } from "./clients.ts";
import type { DeliveryCause } from "./integrations.ts";
import type { RolloutCause } from "./rollouts.ts";

export type ProblemSubject =
  | { type: "cluster"; nodes: string[] }
  | {
      type: "service";
      namespace: string;
      group: string;
      name: string;
      instances: number;
      subscribers: number;
      cause: string | null;
    }
  | {
      type: "clients";
      finding: Finding;
      clients: number;
      examples: { id: string; application: string; address: string }[];
    }
  | { type: "rollout"; id: number; namespace: string; dataId: string; cause: RolloutCause }
  | { type: "backup"; failures: number }
  | { type: "webhook"; name: string; cause: DeliveryCause | null };

/** The texts are in English. */
export interface Problem {
  code: string;
  severity: "critical" | "warning";
  summary: string;
  cause: string;
  nextStep: string;
  time: number | null;
  subject: ProblemSubject;
}

export interface ProblemReport {
  problems: Problem[];
  omitted: number;
  incomplete: {
    checks: ("alarms" | "services" | "clients" | "rollouts" | "backups" | "webhooks")[];
    reason: "no_response" | "timed_out" | "stale" | "truncated" | "not_permitted";
  }[];
  unresponsiveNodes: string[];
  isFiltered: boolean;
}

export const getProblems = async (signal: AbortSignal): Promise<ProblemReport> =>
  (await requestJson("GET", "/quorate/v1/problems", { signal })) as ProblemReport;

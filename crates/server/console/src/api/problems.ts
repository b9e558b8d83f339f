// API for the list of problems.

import { requestJson } from "./client.ts";
import type { Schemas } from "./schema.ts";
import type { ServiceKey } from "./services.ts";

export type ProblemSubject = Schemas["ProblemSubject"];
/** The texts are in English. */
export type Problem = ProblemReport["problems"][number];
export type ProblemReport = Schemas["Problems"];

export const getProblems = (
  namespace: string | undefined,
  clients: boolean,
  signal: AbortSignal,
): Promise<ProblemReport> => requestJson("GET", "/quorate/v1/problems", { params: { namespace, clients }, signal });

export const isAboutService = ({ subject }: Problem, { namespace, group, name }: ServiceKey): boolean =>
  subject.type === "service" && subject.namespace === namespace && subject.group === group && subject.name === name;

// The period that the usage records cover.

import type { Schemas } from "./schema.ts";

export type Observation = Pick<Schemas["Readers"], "observedSince" | "gaps" | "silentNodes">;

/** The observation behind a list of unused configs. */
export type UnusedBasis = NonNullable<Schemas["Configs"]["unused"]>;

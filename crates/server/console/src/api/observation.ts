// The period that the usage records cover.

export interface Observation {
  observedSince: number;
  gaps: { from: number; to: number }[];
  silentNodes: number;
}

/** The observation behind a list of unused configs. */
export interface UnusedBasis extends Observation {
  /** Whether it covers the whole requested period. */
  isConclusive: boolean;
}

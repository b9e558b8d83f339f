// The text and color of the state that the server reports for a client's copy of a config.

import type { HoldingState } from "../../api/clients.ts";
import type { Tone } from "../../components/badge.tsx";
import { t } from "../../i18n.ts";

/** The worst state comes first. */
export const HOLDING_STATES = ["outdated", "unknown", "gray", "current"] as const satisfies HoldingState[];

export const HOLDING_TONES: Record<HoldingState, Tone> = {
  outdated: "warn",
  unknown: "neutral",
  gray: "info",
  current: "good",
};

/** The name of the gray release that serves a rollout's content. */
const ROLLOUT_RELEASE = "rollout";

interface Holding {
  /** Absent for a process that has ended. */
  state?: HoldingState | undefined;
  grayRelease?: string | null | undefined;
}

export const needsAttention = ({ state }: Holding): boolean => state === "outdated" || state === "unknown";

export function holdingText(holding: Holding): string {
  const { state, grayRelease } = holding;
  if (!grayRelease || needsAttention(holding)) return state ? t(`holding_${state}`) : "";
  return grayRelease === ROLLOUT_RELEASE ? t("holdingRollout") : t("itemGray", { name: grayRelease });
}

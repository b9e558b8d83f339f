// Buttons and row actions that change replicated state. They are disabled while quorum is lost.

import type { JSX } from "preact";

import { t } from "../i18n.ts";
import { hasQuorum } from "../status.ts";
import { Icon, type IconName } from "./icon.tsx";
import type { RowAction } from "./row_actions.tsx";

const quorumReason = (): string | undefined => (hasQuorum.value ? undefined : t("writeNeedsQuorum"));

export const writeAction = (action: RowAction): RowAction => ({
  ...action,
  deniedReason: action.deniedReason ?? quorumReason(),
});

interface WriteButtonProps {
  label: string;
  icon?: IconName;
  variant?: "primary" | "danger" | "danger-outline" | "small";
  /** Disables the button and explains why. */
  deniedReason?: string | undefined;
  onClick: (event: MouseEvent) => void;
}

export function WriteButton({ label, icon, variant, deniedReason, onClick }: WriteButtonProps): JSX.Element {
  const reason = deniedReason ?? quorumReason();
  return (
    <button
      type="button"
      class={`button ${variant ?? ""}`}
      disabled={reason !== undefined}
      title={reason}
      onClick={onClick}
    >
      {icon !== undefined && <Icon name={icon} />}
      {label}
    </button>
  );
}

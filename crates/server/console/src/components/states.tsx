// Placeholders for content that is empty, loading, denied or failed.

import type { ComponentChildren, JSX } from "preact";

import { errorMessage, isPermissionDenied } from "../api/client.ts";
import { t } from "../i18n.ts";
import { Icon, type IconName } from "./icon.tsx";

interface EmptyStateProps {
  icon?: IconName | undefined;
  title?: string | undefined;
  text: string;
  role?: "alert";
  /** Buttons that offer the next step. */
  children?: ComponentChildren;
}

export function EmptyState({ icon, title, text, role, children }: EmptyStateProps): JSX.Element {
  return (
    <div class="empty-state" role={role}>
      {icon !== undefined && (
        <span class="empty-icon">
          <Icon name={icon} />
        </span>
      )}
      {title !== undefined && <h2>{title}</h2>}
      <p>{text}</p>
      {children && <div class="inline">{children}</div>}
    </div>
  );
}

export function PermissionDenied({ text, children }: { text?: string; children?: ComponentChildren }): JSX.Element {
  return (
    <EmptyState icon="lock" role="alert" title={t("permissionDeniedTitle")} text={text ?? t("permissionDeniedText")}>
      {children}
    </EmptyState>
  );
}

export function ErrorState({ error, onRetry }: { error: unknown; onRetry: () => void }): JSX.Element {
  if (isPermissionDenied(error)) return <PermissionDenied text={errorMessage(error)} />;
  return (
    <EmptyState icon="error" role="alert" title={t("loadFailedTitle")} text={errorMessage(error)}>
      <button type="button" class="button" onClick={onRetry}>
        {t("retry")}
      </button>
    </EmptyState>
  );
}

export function Loading(): JSX.Element {
  return (
    <div class="empty-state delayed" role="status">
      {t("loading")}
    </div>
  );
}

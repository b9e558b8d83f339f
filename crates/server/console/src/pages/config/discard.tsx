// Confirmation dialog for discarding a draft.

import type { JSX } from "preact";

import { ConfirmDialog } from "../../components/dialog.tsx";
import { configFacts, namespaceFact } from "../../components/facts.tsx";
import { draftNamespace, drafts, draftTarget, EMPTY_VERSION, setDraft } from "../../drafts.ts";
import { t } from "../../i18n.ts";

interface DiscardProps {
  draftKey: string;
  onDiscarded?: () => void;
  onClose: () => void;
}

export function DiscardDialog({ draftKey, onDiscarded, onClose }: DiscardProps): JSX.Element {
  const key = draftTarget(draftKey, drafts.peek()[draftKey] ?? EMPTY_VERSION);
  const facts = key === undefined ? [namespaceFact(draftNamespace(draftKey))] : configFacts(key);
  const discard = async () => {
    setDraft(draftKey, undefined);
    onDiscarded?.();
  };
  return (
    <ConfirmDialog
      title={t("discardDraftTitle")}
      action={t("discardDraft")}
      facts={facts}
      isDangerous
      onDone={discard}
      onClose={onClose}
    >
      <p>{t("discardDraftDetail")}</p>
    </ConfirmDialog>
  );
}

// Confirmation dialog for discarding a draft.

import type { JSX } from "preact";

import { FormDialog } from "../../components/dialog.tsx";
import { t } from "../../i18n.ts";

export function DiscardDialog({ onDone, onClose }: { onDone: () => void; onClose: () => void }): JSX.Element {
  const act = async () => onDone();
  return (
    <FormDialog title={t("discard")} action={t("discard")} isDangerous onDone={act} onClose={onClose}>
      <p>{t("discardDetail")}</p>
    </FormDialog>
  );
}

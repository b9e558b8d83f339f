// Confirmation dialog for deleting configs of one namespace.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { isConflict } from "../../api/client.ts";
import { applyChanges, type ConfigKey } from "../../api/configs.ts";
import { ConfirmDialog } from "../../components/dialog.tsx";
import { configFacts, namespaceFact } from "../../components/facts.tsx";
import { namespaceName } from "../../components/namespace.tsx";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { namespace } from "../../router.ts";
import { getAudience } from "./delivery.ts";
import { Recipients } from "./listener_table.tsx";
import { isValidNote, NoteField } from "./note_field.tsx";
import { ConfigNames, showUndoToast } from "./undo.tsx";

function Consequences({ configKey }: { configKey: ConfigKey }): JSX.Element {
  const audience = useQuery((signal) => getAudience(configKey, signal), []).data;
  return (
    <>
      <p>
        {t("deleteOneDetail")} {(audience?.releases.length ?? 0) > 0 && t("deleteStopsGray")}
      </p>
      <Recipients listeners={audience?.listeners} />
    </>
  );
}

interface DeleteProps {
  configs: (ConfigKey & { md5: string })[];
  onDeleted?: () => void;
  onClose: () => void;
}

export function DeleteDialog({ onDeleted, onClose, ...props }: DeleteProps): JSX.Element {
  // Delete only the versions that were shown when the dialog opened.
  const [configs] = useState(props.configs);
  const [note, setNote] = useState("");
  const single = configs.length === 1 ? configs[0] : undefined;
  const ns = configs[0]?.namespace ?? namespace.value;
  const names = { n: configs.length, name: single?.id ?? "", namespace: namespaceName(ns) };
  const remove = async () => {
    try {
      const revision = await applyChanges(
        configs.map((it) => ({ key: it, live: it, desired: undefined })),
        note,
      );
      onDeleted?.();
      showUndoToast(t(single ? "deletedOne" : "deletedMany", names), revision);
    } catch (cause) {
      throw isConflict(cause) ? new Error(t("deleteConflict"), { cause }) : cause;
    }
  };
  return (
    <ConfirmDialog
      title={t(single ? "deleteOneTitle" : "deleteManyTitle", names)}
      action={t("remove")}
      facts={single ? configFacts(single) : [namespaceFact(ns)]}
      isDangerous
      isReady={isValidNote(note)}
      onDone={remove}
      onClose={onClose}
    >
      {single ? (
        <Consequences configKey={single} />
      ) : (
        <>
          <ConfigNames configs={configs} />
          <p>{t("deleteManyDetail")}</p>
        </>
      )}
      <NoteField note={note} onInput={setNote} />
    </ConfirmDialog>
  );
}

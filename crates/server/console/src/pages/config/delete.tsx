// Confirmation dialog for deleting configs of one namespace.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { isConflict } from "../../api/client.ts";
import type { ConfigKey } from "../../api/configs.ts";
import { ConfirmDialog } from "../../components/dialog.tsx";
import { configFacts, namespaceFact } from "../../components/facts.tsx";
import { namespaceName } from "../../components/namespace.tsx";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { namespace } from "../../router.ts";
import { getAudience } from "./delivery.ts";
import { Recipients } from "./listener_table.tsx";
import { isValidNote, NoteField } from "./note_field.tsx";
import { PublishOptions } from "./publish_options.tsx";
import { usePublishPlan } from "./publish_plan.ts";
import { ConfigNames, showOutcome } from "./undo.tsx";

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
  configs: (ConfigKey & { md5: string | null })[];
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
  const plan = usePublishPlan(configs);
  const remove = async () => {
    try {
      const outcome = await plan.submit(
        configs.map((it) => ({ key: it, live: it, desired: undefined })),
        note,
      );
      if (outcome.rollout === undefined) onDeleted?.();
      showOutcome(t(single ? "deletedOne" : "deletedMany", names), outcome);
    } catch (cause) {
      throw isConflict(cause) ? new Error(t("deleteConflict"), { cause }) : cause;
    }
  };
  return (
    <ConfirmDialog
      title={t(single ? "deleteOneTitle" : "deleteManyTitle", names)}
      action={plan.isRollout && plan.action ? plan.action : t("remove")}
      size={plan.choices.length > 1 ? "medium" : "small"}
      facts={single ? configFacts(single) : [namespaceFact(ns)]}
      isDangerous
      isReady={plan.isReady && isValidNote(note)}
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
      <PublishOptions plan={plan} />
      <NoteField note={note} onInput={setNote} />
    </ConfirmDialog>
  );
}

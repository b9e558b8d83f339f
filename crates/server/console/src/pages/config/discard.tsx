// Asks before what was typed is thrown away.

import type { JSX } from "preact";

import { Asked } from "../../components/dialog.tsx";
import { say } from "../../i18n.ts";

export function Discard({ onDone, onClose }: { onDone: () => void; onClose: () => void }): JSX.Element {
  const act = async () => onDone();
  return (
    <Asked title={say("discard")} action={say("discard")} isDangerous onDone={act} onClose={onClose}>
      <p>{say("discardTells")}</p>
    </Asked>
  );
}

// Selects the clients that receive a gray release.

import type { JSX } from "preact";

import type { Listener } from "../../api/configs.ts";
import { t } from "../../i18n.ts";

interface GrayTargetsProps {
  listeners: Listener[];
  /** Selected client addresses, or `undefined` to publish to all clients. */
  chosen: string[] | undefined;
  onChange: (chosen: string[] | undefined) => void;
}

export function GrayTargets({ listeners, chosen, onChange }: GrayTargetsProps): JSX.Element {
  const applications = new Map(listeners.map((it) => [it.address, it.app]));
  const toggle = (address: string) => {
    const others = (chosen ?? []).filter((it) => it !== address);
    onChange(chosen?.includes(address) === true ? others : [...others, address]);
  };
  return (
    <div class="gray-targets">
      <label class="check">
        <input
          type="checkbox"
          checked={chosen !== undefined}
          onChange={(event) => onChange(event.currentTarget.checked ? [] : undefined)}
        />
        {t("someFirst")}
      </label>
      {chosen !== undefined && (
        <fieldset aria-label={t("someFirst")}>
          {[...applications].map(([address, application]) => (
            <label key={address} class="check">
              <input type="checkbox" checked={chosen.includes(address)} onChange={() => toggle(address)} />
              <span class="mono">{address}</span>
              <span class="muted">{application}</span>
            </label>
          ))}
        </fieldset>
      )}
    </div>
  );
}

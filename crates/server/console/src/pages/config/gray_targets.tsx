// Asks which clients are given a version before all others.

import type { JSX } from "preact";

import type { Listener } from "../../api/configs.ts";
import { say } from "../../i18n.ts";

interface WhomProps {
  listeners: Listener[];
  /** `undefined`: everybody. */
  chosen: string[] | undefined;
  onChange: (chosen: string[] | undefined) => void;
}

/** Asks for whom a publish is. */
export function Whom({ listeners, chosen, onChange }: WhomProps): JSX.Element {
  const applications = new Map(listeners.map((it) => [it.address, it.app]));
  const toggle = (address: string) => {
    const others = (chosen ?? []).filter((it) => it !== address);
    onChange(chosen?.includes(address) === true ? others : [...others, address]);
  };
  return (
    <div class="whom">
      <label class="check">
        <input
          type="checkbox"
          checked={chosen !== undefined}
          onChange={(event) => onChange(event.currentTarget.checked ? [] : undefined)}
        />
        {say("someFirst")}
      </label>
      {chosen !== undefined && (
        <fieldset aria-label={say("someFirst")}>
          {[...applications].map(([address, application]) => (
            <label key={address} class="check">
              <input type="checkbox" checked={chosen.includes(address)} onChange={() => toggle(address)} />
              <span class="mono">{address}</span>
              <span class="soft">{application}</span>
            </label>
          ))}
        </fieldset>
      )}
    </div>
  );
}

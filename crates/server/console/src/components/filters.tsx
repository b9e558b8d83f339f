// What a list is narrowed by. It stands in the address.

import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

import { asked, refine } from "../router.ts";
import { Icon } from "./icon.tsx";

/** Who types fast asks once. */
const PAUSE_MS = 150;

interface FilterProps {
  name: string;
  label: string;
  isFirst: boolean;
  hasFocus: boolean;
}

function Filter({ name, label, isFirst, hasFocus }: FilterProps): JSX.Element {
  const said = asked(name);
  const [text, setText] = useState(said);
  const timer = useRef(0);
  const sent = useRef(said);
  const input = useRef<HTMLInputElement>(null);
  useEffect(() => {
    if (hasFocus) input.current?.focus();
  }, [hasFocus]);
  useEffect(() => {
    // Changed from elsewhere, by going back for instance.
    if (said !== sent.current) setText(said);
    sent.current = said;
  }, [said]);
  const type = (typed: string) => {
    setText(typed);
    clearTimeout(timer.current);
    timer.current = window.setTimeout(() => {
      sent.current = typed.trim();
      refine({ [name]: typed.trim() });
    }, PAUSE_MS);
  };
  useEffect(() => () => clearTimeout(timer.current), []);
  return (
    <label class={isFirst ? "filter first" : "filter"}>
      {isFirst && <Icon name="search" />}
      <input
        ref={input}
        type="search"
        placeholder={label}
        aria-label={label}
        value={text}
        spellcheck={false}
        autocomplete="off"
        onInput={(event) => type(event.currentTarget.value)}
      />
    </label>
  );
}

interface FiltersProps {
  fields: { name: string; label: string }[];
  /** Whether the first is typed into at once. */
  hasFocus?: boolean;
}

export function Filters({ fields, hasFocus = false }: FiltersProps): JSX.Element {
  return (
    <search class="filters">
      {fields.map(({ name, label }, at) => (
        <Filter key={name} name={name} label={label} isFirst={at === 0} hasFocus={hasFocus && at === 0} />
      ))}
    </search>
  );
}

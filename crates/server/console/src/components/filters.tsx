// List filter inputs, stored in the URL's query parameters.

import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

import { queryParam, updateQuery } from "../router.ts";
import { Icon } from "./icon.tsx";

/** Avoids a request per keystroke. */
const DEBOUNCE_MS = 150;

interface FilterProps {
  value: string;
  /** Called with the trimmed text after a pause in typing. */
  onChange: (value: string) => void;
  label: string;
  isFirst: boolean;
  hasFocus?: boolean;
}

export function Filter({ value, onChange, label, isFirst, hasFocus }: FilterProps): JSX.Element {
  const [text, setText] = useState(value);
  const timer = useRef(0);
  const sent = useRef(value);
  const input = useRef<HTMLInputElement>(null);
  useEffect(() => {
    if (!hasFocus) return;
    input.current?.focus();
    input.current?.select();
  }, [hasFocus]);
  useEffect(() => {
    // The value was changed externally, for example by the Back button.
    if (value !== sent.current) setText(value);
    sent.current = value;
  }, [value]);
  const type = (typed: string) => {
    setText(typed);
    clearTimeout(timer.current);
    timer.current = window.setTimeout(() => {
      sent.current = typed.trim();
      onChange(typed.trim());
    }, DEBOUNCE_MS);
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
}

export function Filters({ fields }: FiltersProps): JSX.Element {
  return (
    <search class="filters">
      {fields.map(({ name, label }, index) => (
        <Filter
          key={name}
          value={queryParam(name)}
          label={label}
          isFirst={index === 0}
          onChange={(value) => updateQuery({ [name]: value })}
        />
      ))}
    </search>
  );
}

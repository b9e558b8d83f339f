// List filter inputs, stored in the URL's query parameters.

import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

import { queryParam, updateQuery } from "../router.ts";
import { Icon } from "./icon.tsx";

/** Avoids a request per keystroke. */
const DEBOUNCE_MS = 150;

interface FilterProps {
  name: string;
  label: string;
  isFirst: boolean;
  hasFocus: boolean;
}

function Filter({ name, label, isFirst, hasFocus }: FilterProps): JSX.Element {
  const urlValue = queryParam(name);
  const [text, setText] = useState(urlValue);
  const timer = useRef(0);
  const sent = useRef(urlValue);
  const input = useRef<HTMLInputElement>(null);
  useEffect(() => {
    if (hasFocus) input.current?.focus();
  }, [hasFocus]);
  useEffect(() => {
    // The URL was changed externally, for example by the Back button.
    if (urlValue !== sent.current) setText(urlValue);
    sent.current = urlValue;
  }, [urlValue]);
  const type = (typed: string) => {
    setText(typed);
    clearTimeout(timer.current);
    timer.current = window.setTimeout(() => {
      sent.current = typed.trim();
      updateQuery({ [name]: typed.trim() });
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
  /** Whether to focus the first input on mount. */
  hasFocus?: boolean;
}

export function Filters({ fields, hasFocus = false }: FiltersProps): JSX.Element {
  return (
    <search class="filters">
      {fields.map(({ name, label }, index) => (
        <Filter key={name} name={name} label={label} isFirst={index === 0} hasFocus={hasFocus && index === 0} />
      ))}
    </search>
  );
}

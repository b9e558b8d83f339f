// A content that is edited, or two that are compared. The editor is fetched when it is first needed.

import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

import type { Open } from "../editor/editor.ts";
import { isNarrow } from "../preferences.ts";
import { language, say } from "../i18n.ts";
import { useMistake } from "../editor/validate.ts";

type Editor = typeof import("../editor/editor.ts");

/** Opens in an element whatever `open` makes; anew when one of `of` changes. */
function useEditor(open: (editor: Editor, host: HTMLElement) => Open, of: readonly unknown[]) {
  const host = useRef<HTMLDivElement>(null);
  const current = useRef<Open | undefined>(undefined);
  const [isMissing, setMissing] = useState(false);
  useEffect(() => {
    let isGone = false;
    import("../editor/editor.ts").then(
      (editor) => {
        if (!isGone && host.current !== null) current.current = open(editor, host.current);
      },
      () => setMissing(true),
    );
    return () => {
      isGone = true;
      current.current?.close();
      current.current = undefined;
    };
  }, [...of, language.value]);
  return { host, current, isMissing };
}

function NewerConsole(): JSX.Element {
  return (
    <div class="told" role="alert">
      <p>{say("newerConsole")}</p>
      <button type="button" class="button" onClick={() => location.reload()}>
        {say("reload")}
      </button>
    </div>
  );
}

interface EditedProps {
  text: string;
  /** The same at any moment: somebody may have typed on since the page was drawn. */
  now: () => string;
  /** The line to begin at, from 1. */
  line?: number;
  format: string;
  label: string;
  onChange?: ((text: string) => void) | undefined;
}

/** An editor, and below it what is wrong with what it holds. */
export function Edited({ text, now, line = 1, format, label, onChange }: EditedProps): JSX.Element {
  const mistake = useMistake({ type: format, content: text });
  const isChinese = language.value === "zh";
  const told = useRef(onChange);
  told.current = onChange;
  const wrong = useRef(mistake);
  wrong.current = mistake;
  const { host, current, isMissing } = useEditor((editor, place) => {
    const heard = (typed: string) => told.current?.(typed);
    const open = editor.edit(place, { text: now(), line, format, label, isChinese, onChange: onChange && heard });
    open.mark(wrong.current?.line);
    return open;
  }, [label, onChange === undefined]);
  useEffect(() => current.current?.show(now()), [text]);
  useEffect(() => current.current?.setFormat(format), [format]);
  // With each that is told: what was typed since may have taken the mark away.
  useEffect(() => current.current?.mark(mistake?.line), [mistake]);
  if (isMissing) return <NewerConsole />;
  return (
    <>
      <div class="code" ref={host} />
      {mistake !== undefined && (
        <p class="warning" role="status">
          {say("mistake", { n: mistake.line, why: mistake.text })}
        </p>
      )}
    </>
  );
}

interface ComparedProps {
  /** What each side is. */
  names: readonly [before: string, after: string];
  before: string;
  /** How the later one begins: what is typed into it is told, and not given back. */
  after: string;
  /** The same at any moment, for when it is drawn anew. */
  now?: () => string;
  format: string;
  label: string;
  onChange?: ((text: string) => void) | undefined;
}

export function Compared({ names, before, after, now, format, label, onChange }: ComparedProps): JSX.Element {
  const isChinese = language.value === "zh";
  const { host, isMissing } = useEditor(
    (editor, place) => {
      const shown = { before, after: now?.() ?? after, format, label, isChinese };
      return editor.compare(place, { ...shown, isNarrow: isNarrow.value, onChange });
    },
    [before, after, format, label, isNarrow.value, onChange === undefined],
  );
  if (isMissing) return <NewerConsole />;
  return (
    <>
      <div class="sides" aria-hidden="true">
        {names.map((name) => (
          <span key={name}>{name}</span>
        ))}
      </div>
      <div class="code" ref={host} />
    </>
  );
}

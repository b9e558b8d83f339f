// Editor and diff components. The editor bundle is loaded on first use.

import type { JSX } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";

import type { EditorHandle } from "../editor/editor.ts";
import { isNarrow } from "../preferences.ts";
import { language, t } from "../i18n.ts";
import type { SyntaxProblem } from "../api/configs.ts";
import { explainWarning } from "../api/content_warnings.ts";
import { explainSyntaxError } from "../api/diagnostics.ts";
import { Alert } from "./alert.tsx";
import { ReloadPrompt } from "./lazy.tsx";

type Editor = typeof import("../editor/editor.ts");

/** Loads the editor bundle and mounts the view that `open` creates. Recreates the view when `deps` change. */
function useEditor(open: (editor: Editor, host: HTMLElement) => EditorHandle, deps: readonly unknown[]) {
  const host = useRef<HTMLDivElement>(null);
  const current = useRef<EditorHandle | undefined>(undefined);
  const [isMissing, setMissing] = useState(false);
  useEffect(() => {
    let isUnmounted = false;
    import("../editor/editor.ts").then(
      (editor) => {
        if (!isUnmounted && host.current !== null) current.current = open(editor, host.current);
      },
      () => setMissing(true),
    );
    return () => {
      isUnmounted = true;
      current.current?.close();
      current.current = undefined;
    };
  }, [...deps, language.value]);
  return { host, current, isMissing };
}

/** Waits briefly, because the editor can report the last keystrokes late. */
export const waitForEditor = (): Promise<void> => new Promise((resolve) => setTimeout(resolve, 60));

function SyntaxAlert({ format, problem }: { format: string; problem: SyntaxProblem | undefined }): JSX.Element | null {
  if (problem === undefined) return null;
  if (problem.warnings !== undefined) {
    return (
      <Alert tone="warn">
        {problem.warnings.map(explainWarning).map((text) => (
          <div key={text}>{text}</div>
        ))}
      </Alert>
    );
  }
  return (
    <Alert tone="bad" title={t("invalidSyntax", { format: format.toUpperCase(), n: problem.line })}>
      {explainSyntaxError(problem.text)}
    </Alert>
  );
}

interface CodeEditorProps {
  text: string;
  /** Returns the current text, which can be newer than `text` if the user has typed since the last render. */
  now: () => string;
  /** 1-based line of the initial cursor position. */
  line?: number;
  /** The text that `line` refers to, if it is not `text`. */
  lineSource?: string | undefined;
  format: string;
  problem: SyntaxProblem | undefined;
  label: string;
  onChange?: ((text: string) => void) | undefined;
}

/** An editor that shows syntax errors below the content. */
export function CodeEditor(props: CodeEditorProps): JSX.Element {
  const { text, now, line = 0, lineSource, format, problem, label, onChange } = props;
  const isChinese = language.value === "zh";
  const latestOnChange = useRef(onChange);
  latestOnChange.current = onChange;
  const latestProblem = useRef(problem);
  latestProblem.current = problem;
  const { host, current, isMissing } = useEditor(
    (editor, element) => {
      const handleChange = (typed: string) => latestOnChange.current?.(typed);
      const open = editor.edit(element, {
        text: now(),
        line,
        lineSource,
        format,
        label,
        isChinese,
        onChange: onChange && handleChange,
      });
      open.mark(latestProblem.current?.line);
      return open;
    },
    [label, line, onChange === undefined],
  );
  // Without delay, because a keystroke in the old text would revert the change that has just arrived.
  useLayoutEffect(() => current.current?.show(now()), [text]);
  useEffect(() => current.current?.setFormat(format), [format]);
  // Mark after every check, even for the same line, because an edit may have removed the highlight.
  useEffect(() => current.current?.mark(problem?.line), [problem]);
  if (isMissing) return <ReloadPrompt />;
  return (
    <>
      <div class="code" ref={host} />
      <SyntaxAlert format={format} problem={problem} />
    </>
  );
}

interface DiffViewProps {
  /** Captions of the two sides. */
  names: readonly [before: string, after: string];
  before: string;
  /** Initial text of the editable side. Do not pass edits back here: a new value recreates the view. */
  after: string;
  /** Returns the current text of the editable side, used when the view is recreated. */
  now?: () => string;
  format: string;
  label: string;
  onChange?: ((text: string) => void) | undefined;
}

export function DiffView({ names, before, after, now, format, label, onChange }: DiffViewProps): JSX.Element {
  const isChinese = language.value === "zh";
  const latestOnChange = useRef(onChange);
  latestOnChange.current = onChange;
  const { host, isMissing } = useEditor(
    (editor, element) => {
      const handleChange = (typed: string) => latestOnChange.current?.(typed);
      const shown = { before, after: now?.() ?? after, format, label, isChinese };
      return editor.compare(element, { ...shown, isNarrow: isNarrow.value, onChange: onChange && handleChange });
    },
    [before, after, format, label, isNarrow.value, onChange === undefined],
  );
  if (isMissing) return <ReloadPrompt />;
  return (
    <div class="diff">
      <div class="diff-labels" aria-hidden="true">
        <span>{names[0]}</span>
        <span>{names[1]}</span>
      </div>
      <div class="code" ref={host} />
    </div>
  );
}

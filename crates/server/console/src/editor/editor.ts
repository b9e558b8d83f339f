// The CodeMirror editor and diff view, loaded on first use. They render in shadow roots, the only place where the
// Content Security Policy allows CodeMirror's styles.

import { defaultKeymap, history, historyKeymap, indentWithTab } from "@codemirror/commands";
import { bracketMatching, foldGutter, foldKeymap, indentOnInput } from "@codemirror/language";
import { MergeView, unifiedMergeView } from "@codemirror/merge";
import { highlightSelectionMatches, search, searchKeymap } from "@codemirror/search";
import {
  Compartment,
  EditorState,
  type Extension,
  StateEffect,
  StateField,
  Text,
  Transaction,
} from "@codemirror/state";
import {
  Decoration,
  type DecorationSet,
  EditorView,
  drawSelection,
  highlightActiveLine,
  highlightActiveLineGutter,
  highlightSpecialChars,
  keymap,
  lineNumbers,
} from "@codemirror/view";

import { detectLineEndings } from "../line_endings.ts";
import { followLine } from "../merge/line_edits.ts";
import { languageOf } from "./languages.ts";
import { chinesePhrases, editorTheme } from "./theme.ts";

/** A handle to an open editor or diff view. */
export interface EditorHandle {
  /** Replaces the text, and clears the undo history. The new text can have another user's change. */
  show(text: string): void;
  setFormat(format: string): void;
  /** Highlights the 1-based line with a syntax error. `undefined` clears the highlight. */
  mark(line: number | undefined): void;
  close(): void;
}

export interface ViewOptions {
  format: string;
  /** Accessible name for screen readers. */
  label: string;
  isChinese: boolean;
}

export interface EditOptions extends ViewOptions {
  text: string;
  /** 1-based line of the initial cursor position, or 0 for none. */
  line: number;
  /** The text that `line` refers to, if it is not `text`. */
  lineSource?: string | undefined;
  /** Called after each edit. If absent, the editor is read-only. */
  onChange?: ((text: string) => void) | undefined;
}

export interface DiffOptions extends ViewOptions {
  before: string;
  after: string;
  isNarrow: boolean;
  /** Called after each edit of the `after` side. If absent, the view is read-only. */
  onChange?: ((text: string) => void) | undefined;
}

/**
 * Preserves a content's line endings. The editor normalizes them to LF, including in pasted text, and `contentOf`
 * restores the original style. With mixed endings, a CR is kept as an ordinary character of its line.
 */
class LineEndings {
  private readonly separator = new Compartment();
  private kind: ReturnType<typeof detectLineEndings>;

  constructor(text: string) {
    this.kind = detectLineEndings(text);
  }

  private separatorExtension(): Extension {
    return this.kind === "mixed" ? EditorState.lineSeparator.of("\n") : [];
  }

  setup(): Extension {
    return this.separator.of(this.separatorExtension());
  }

  /** Switches to the line ending style of a new text. */
  change(view: EditorView, text: string): void {
    this.kind = detectLineEndings(text);
    view.dispatch({ effects: this.separator.reconfigure(this.separatorExtension()) });
  }

  contentOf({ doc }: EditorState): string {
    return doc.sliceString(0, doc.length, this.kind === "CRLF" ? "\r\n" : "\n");
  }
}

const undoHistory = new Compartment();

const setErrorLine = StateEffect.define<number | undefined>();

/** The error line highlight, which follows its line through edits. */
const errorLineField = StateField.define<DecorationSet>({
  create: () => Decoration.none,
  update(marks, { changes, effects, state: { doc } }) {
    let now = marks.map(changes);
    for (const effect of effects) {
      if (!effect.is(setErrorLine)) continue;
      const line = effect.value;
      now =
        line === undefined
          ? Decoration.none
          : Decoration.set(ERROR_LINE.range(doc.line(Math.min(line, doc.lines)).from));
    }
    return now;
  },
  provide: (field) => EditorView.decorations.from(field),
});
const ERROR_LINE = Decoration.line({ class: "cm-error-line" });

/** Chromium replaces a selection with text that has an inline style, which the Content Security Policy reports. */
const typeOverSelection = EditorView.domEventHandlers({
  beforeinput({ inputType, data, cancelable }, view) {
    const { state } = view;
    if (inputType !== "insertText" || !data || !cancelable || state.selection.main.empty) return false;
    if (!state.readOnly) view.dispatch(state.replaceSelection(data), { userEvent: "input.type", scrollIntoView: true });
    return true;
  },
});

function setup(
  ends: LineEndings,
  options: ViewOptions,
  format: Compartment,
  onChange?: (text: string) => void,
): Extension[] {
  const parts = [
    ends.setup(),
    EditorState.tabSize.of(4),
    lineNumbers(),
    highlightSpecialChars(),
    drawSelection(),
    bracketMatching(),
    format.of(languageOf(options.format)),
    editorTheme,
    EditorView.lineWrapping,
    EditorView.contentAttributes.of({ "aria-label": options.label, tabindex: "0" }),
    search({ top: true }),
    highlightSelectionMatches(),
    errorLineField,
    typeOverSelection,
    keymap.of([...searchKeymap, ...foldKeymap]),
    options.isChinese ? chinesePhrases : [],
  ];
  if (onChange === undefined) {
    return [...parts, EditorState.readOnly.of(true)];
  }
  return [
    ...parts,
    undoHistory.of(history()),
    foldGutter(),
    indentOnInput(),
    highlightActiveLine(),
    highlightActiveLineGutter(),
    keymap.of([...defaultKeymap, ...historyKeymap]),
    EditorView.updateListener.of((update) => {
      // Do not report changes made by `show`.
      const isTyped = !update.transactions.some((it) => it.annotation(Transaction.remote));
      if (update.docChanged && isTyped) onChange(ends.contentOf(update.state));
    }),
  ];
}

/** Appends a container with its own shadow root to `host`. */
function createShadowRoot(host: HTMLElement): [HTMLElement, ShadowRoot] {
  const container = document.createElement("div");
  host.append(container);
  return [container, container.attachShadow({ mode: "open" })];
}

function createHandle(
  container: HTMLElement,
  view: EditorView,
  ends: LineEndings,
  format: Compartment,
  close: () => void,
): EditorHandle {
  return {
    show(text) {
      if (ends.contentOf(view.state) === text) return;
      ends.change(view, text);
      const changes = { from: 0, to: view.state.doc.length, insert: view.state.toText(text) };
      // Removing the extension discards its state.
      view.dispatch({ changes, effects: undoHistory.reconfigure([]), annotations: Transaction.remote.of(true) });
      view.dispatch({ effects: undoHistory.reconfigure(history()) });
    },
    setFormat(name) {
      view.dispatch({ effects: format.reconfigure(languageOf(name)) });
    },
    mark(line) {
      view.dispatch({ effects: setErrorLine.of(line) });
    },
    close() {
      close();
      container.remove();
    },
  };
}

function initialLine({ text, line, lineSource = text }: EditOptions): number {
  if (line === 0 || lineSource === text) return line;
  return followLine(lineSource.split(/\r?\n/), text.split(/\r?\n/), line - 1) + 1;
}

export function edit(host: HTMLElement, options: EditOptions): EditorHandle {
  const [container, root] = createShadowRoot(host);
  const format = new Compartment();
  const ends = new LineEndings(options.text);
  const setups = setup(ends, options, format, options.onChange);
  // Tab indents only in the editor. In the diff view, it moves the focus to the dialog's buttons.
  const extensions = options.onChange === undefined ? setups : [...setups, keymap.of([indentWithTab])];
  const line = initialLine(options);
  // A read-only view has no active line, unless a link has selected one.
  if (options.onChange === undefined && line > 1) extensions.push(highlightActiveLine());
  const state = EditorState.create({ doc: options.text, extensions });
  const view = new EditorView({ state, parent: root, root });
  if (line > 1) {
    const { from } = state.doc.line(Math.min(line, state.doc.lines));
    view.dispatch({ selection: { anchor: from }, effects: EditorView.scrollIntoView(from, { y: "center" }) });
  }
  return createHandle(container, view, ends, format, () => view.destroy());
}

/** Renders the merge controls: a revert button per change, and no accept button. */
const revertButton = (isChinese: boolean) => (what: "accept" | "reject", act: (event: MouseEvent) => void) => {
  if (what === "accept") return document.createElement("span");
  const button = document.createElement("button");
  button.type = "button";
  button.textContent = isChinese ? "还原" : "Revert";
  button.addEventListener("mousedown", act);
  return button;
};

const DIFF_CONFIG = { scanLimit: 2000, timeout: 300 };
/** Little context, so that two distant edits fit into a dialog on a laptop. */
const COLLAPSED = { margin: 2, minSize: 3 };

/** Opens a diff view: side by side, or unified on a narrow screen. */
export function compare(host: HTMLElement, options: DiffOptions): EditorHandle {
  const [container, root] = createShadowRoot(host);
  const format = new Compartment();
  const { before, after, onChange } = options;
  const ends = new LineEndings(after);
  const extensions = setup(ends, options, format, onChange);
  // Identical contents would collapse completely.
  const collapsed = before === after ? {} : { collapseUnchanged: COLLAPSED };
  if (options.isNarrow) {
    const unified = unifiedMergeView({
      original: Text.of(before.split(detectLineEndings(before) === "mixed" ? "\n" : /\r?\n/)),
      mergeControls: onChange === undefined ? false : revertButton(options.isChinese),
      ...collapsed,
      diffConfig: DIFF_CONFIG,
    });
    const state = EditorState.create({ doc: after, extensions: [...extensions, unified] });
    const view = new EditorView({ state, parent: root, root });
    return createHandle(container, view, ends, format, () => view.destroy());
  }
  const merge = new MergeView({
    a: { doc: before, extensions: setup(new LineEndings(before), options, new Compartment()) },
    b: { doc: after, extensions },
    parent: root,
    root,
    ...(onChange === undefined ? {} : { revertControls: "a-to-b" as const }),
    ...collapsed,
    diffConfig: DIFF_CONFIG,
  });
  return createHandle(container, merge.b, ends, format, () => merge.destroy());
}

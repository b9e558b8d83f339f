// Editing a content and comparing two, with CodeMirror. Loaded with the first content that is shown. It lives in
// shadow roots, the one place where its styles are allowed by the page's policy.

import { defaultKeymap, history, historyKeymap, indentWithTab } from "@codemirror/commands";
import { bracketMatching, foldGutter, foldKeymap, indentOnInput } from "@codemirror/language";
import { MergeView, unifiedMergeView } from "@codemirror/merge";
import { highlightSelectionMatches, search, searchKeymap } from "@codemirror/search";
import { Compartment, EditorState, type Extension, StateEffect, StateField, Text, Transaction } from "@codemirror/state";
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

import { lineEnds } from "../line_endings.ts";
import { languageOf } from "./languages.ts";
import { chinese, colours } from "./theme.ts";

/** What is open. */
export interface Open {
  /** Shows another text, as one step that can be undone. */
  show(text: string): void;
  setFormat(format: string): void;
  /** Marks a line that is wrong, from 1, and no other. */
  mark(line: number | undefined): void;
  close(): void;
}

export interface Shown {
  format: string;
  /** What a screen reader calls it. */
  label: string;
  isChinese: boolean;
}

export interface Edited extends Shown {
  text: string;
  /** The line to begin at, from 1. */
  line: number;
  /** With each text that is typed; without it nothing can be. */
  onChange?: ((text: string) => void) | undefined;
}

export interface Compared extends Shown {
  before: string;
  after: string;
  isNarrow: boolean;
  /** With each text that the later one becomes; without it, it stays as it is. */
  onChange?: ((text: string) => void) | undefined;
}

/**
 * Lines end with LF in an editor, whatever is pasted, and in its content as they did. Those of a mixed text keep
 * their own ends: a CR is then a letter of its line.
 */
class Ends {
  private readonly separator = new Compartment();
  private kind: ReturnType<typeof lineEnds>;

  constructor(text: string) {
    this.kind = lineEnds(text);
  }

  private asLetters(): Extension {
    return this.kind === "mixed" ? EditorState.lineSeparator.of("\n") : [];
  }

  setup(): Extension {
    return this.separator.of(this.asLetters());
  }

  /** Another text is to be shown. */
  change(view: EditorView, text: string): void {
    this.kind = lineEnds(text);
    view.dispatch({ effects: this.separator.reconfigure(this.asLetters()) });
  }

  contentOf({ doc }: EditorState): string {
    return doc.sliceString(0, doc.length, this.kind === "CRLF" ? "\r\n" : "\n");
  }
}

const wrong = StateEffect.define<number | undefined>();

/** The line that is wrong; it moves with what is typed. */
const marked = StateField.define<DecorationSet>({
  create: () => Decoration.none,
  update(marks, { changes, effects, state: { doc } }) {
    let now = marks.map(changes);
    for (const effect of effects) {
      if (!effect.is(wrong)) continue;
      const line = effect.value;
      now = line === undefined ? Decoration.none : Decoration.set(WRONG.range(doc.line(Math.min(line, doc.lines)).from));
    }
    return now;
  },
  provide: (field) => EditorView.decorations.from(field),
});
const WRONG = Decoration.line({ class: "cm-wrong" });

function setup(ends: Ends, shown: Shown, format: Compartment, onChange?: (text: string) => void): Extension[] {
  const parts = [
    ends.setup(),
    EditorState.tabSize.of(4),
    lineNumbers(),
    highlightSpecialChars(),
    drawSelection(),
    bracketMatching(),
    format.of(languageOf(shown.format)),
    colours,
    EditorView.lineWrapping,
    EditorView.contentAttributes.of({ "aria-label": shown.label }),
    search({ top: true }),
    highlightSelectionMatches(),
    marked,
    keymap.of([...searchKeymap, ...foldKeymap]),
    shown.isChinese ? chinese : [],
  ];
  if (onChange === undefined) {
    return [...parts, EditorState.readOnly.of(true)];
  }
  return [
    ...parts,
    history(),
    foldGutter(),
    indentOnInput(),
    highlightActiveLine(),
    highlightActiveLineGutter(),
    keymap.of([...defaultKeymap, ...historyKeymap]),
    EditorView.updateListener.of((update) => {
      // What the page itself shows it knows already.
      const isTyped = !update.transactions.some((it) => it.annotation(Transaction.remote));
      if (update.docChanged && isTyped) onChange(ends.contentOf(update.state));
    }),
  ];
}

/** A shadow root of its own in an element. */
function rootIn(host: HTMLElement): [HTMLElement, ShadowRoot] {
  const place = document.createElement("div");
  host.append(place);
  return [place, place.attachShadow({ mode: "open" })];
}

function opened(place: HTMLElement, view: EditorView, ends: Ends, format: Compartment, close: () => void): Open {
  return {
    show(text) {
      if (ends.contentOf(view.state) === text) return;
      ends.change(view, text);
      const changes = { from: 0, to: view.state.doc.length, insert: view.state.toText(text) };
      view.dispatch({ changes, annotations: Transaction.remote.of(true) });
    },
    setFormat(name) {
      view.dispatch({ effects: format.reconfigure(languageOf(name)) });
    },
    mark(line) {
      view.dispatch({ effects: wrong.of(line) });
    },
    close() {
      close();
      place.remove();
    },
  };
}

export function edit(host: HTMLElement, shown: Edited): Open {
  const [place, root] = rootIn(host);
  const format = new Compartment();
  const ends = new Ends(shown.text);
  const setups = setup(ends, shown, format, shown.onChange);
  // Where two are compared the key goes on to the buttons.
  const extensions = shown.onChange === undefined ? setups : [...setups, keymap.of([indentWithTab])];
  const state = EditorState.create({ doc: shown.text, extensions });
  const view = new EditorView({ state, parent: root, root });
  if (shown.line > 1) {
    const { from } = state.doc.line(Math.min(shown.line, state.doc.lines));
    view.dispatch({ selection: { anchor: from }, effects: EditorView.scrollIntoView(from, { y: "center" }) });
  }
  return opened(place, view, ends, format, () => view.destroy());
}

/** One button for each change: what is to stay needs none. */
const takingBack = (isChinese: boolean) => (what: "accept" | "reject", act: (event: MouseEvent) => void) => {
  if (what === "accept") return document.createElement("span");
  const button = document.createElement("button");
  button.type = "button";
  button.textContent = isChinese ? "还原" : "Take back";
  button.addEventListener("mousedown", act);
  return button;
};

const CLOSE_LOOK = { scanLimit: 2000, timeout: 300 };
const COLLAPSED = { margin: 3, minSize: 6 };

/** Two texts: side by side, or as one where there is no room. */
export function compare(host: HTMLElement, shown: Compared): Open {
  const [place, root] = rootIn(host);
  const format = new Compartment();
  const { before, after, onChange } = shown;
  const ends = new Ends(after);
  const extensions = setup(ends, shown, format, onChange);
  if (shown.isNarrow) {
    const unified = unifiedMergeView({
      original: Text.of(before.split(lineEnds(before) === "mixed" ? "\n" : /\r?\n/)),
      mergeControls: onChange === undefined ? false : takingBack(shown.isChinese),
      collapseUnchanged: COLLAPSED,
      diffConfig: CLOSE_LOOK,
    });
    const state = EditorState.create({ doc: after, extensions: [...extensions, unified] });
    const view = new EditorView({ state, parent: root, root });
    return opened(place, view, ends, format, () => view.destroy());
  }
  const merge = new MergeView({
    a: { doc: before, extensions: setup(new Ends(before), shown, new Compartment()) },
    b: { doc: after, extensions },
    parent: root,
    root,
    ...(onChange === undefined ? {} : { revertControls: "a-to-b" as const }),
    collapseUnchanged: COLLAPSED,
    diffConfig: CLOSE_LOOK,
  });
  return opened(place, merge.b, ends, format, () => merge.destroy());
}

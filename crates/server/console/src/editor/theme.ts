// The editor's theme, based on the console's CSS variables, and its Chinese translations.

import { HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { EditorState, type Extension } from "@codemirror/state";
import { EditorView } from "@codemirror/view";
import { tags } from "@lezer/highlight";

const highlight = HighlightStyle.define([
  {
    tag: [tags.propertyName, tags.definition(tags.propertyName), tags.tagName, tags.keyword],
    color: "var(--code-name)",
  },
  { tag: [tags.string, tags.special(tags.string), tags.attributeValue, tags.quote], color: "var(--code-text)" },
  { tag: [tags.number, tags.bool, tags.null, tags.atom, tags.attributeName], color: "var(--code-number)" },
  { tag: [tags.comment, tags.meta], color: "var(--code-note)", fontStyle: "italic" },
  { tag: tags.heading, color: "var(--code-name)", fontWeight: "600" },
  { tag: tags.invalid, color: "var(--bad)" },
]);

const theme = EditorView.theme({
  "&": { height: "100%", fontSize: "13px", backgroundColor: "var(--surface)", color: "var(--text)" },
  "&.cm-focused": { outline: "none" },
  ".cm-scroller": { fontFamily: "var(--mono)", lineHeight: "20px" },
  ".cm-content": { caretColor: "var(--text)", padding: "8px 0" },
  ".cm-cursor": { borderLeftColor: "var(--text)" },
  ".cm-gutters": { backgroundColor: "var(--surface)", color: "var(--muted)", border: "none" },
  ".cm-activeLine, .cm-activeLineGutter": { backgroundColor: "var(--hover)" },
  ".cm-line.cm-error-line": { backgroundColor: "var(--removed)", boxShadow: "inset 2px 0 var(--bad)" },
  ".cm-foldGutter": { width: "14px" },
  "&.cm-focused > .cm-scroller > .cm-selectionLayer .cm-selectionBackground, .cm-selectionBackground": {
    backgroundColor: "var(--selected) !important",
  },
  ".cm-selectionMatch": { backgroundColor: "var(--selected)" },
  ".cm-panels": { backgroundColor: "var(--ground)", color: "var(--text)", borderColor: "var(--line)" },
  ".cm-panel.cm-search": { padding: "8px 12px", fontFamily: "var(--sans)" },
  ".cm-panel.cm-search input, .cm-panel.cm-search button, .cm-panel.cm-search label": {
    fontFamily: "inherit",
    fontSize: "13px",
    margin: "2px 6px 2px 0",
    verticalAlign: "middle",
  },
  ".cm-panel.cm-search [name=close]": { color: "var(--muted)", fontSize: "20px", right: "8px", top: "6px" },
  ".cm-searchMatch": { backgroundColor: "var(--selected)" },
  ".cm-searchMatch-selected": { backgroundColor: "var(--added-strong)" },
  ".cm-textfield, .cm-button": {
    background: "var(--surface)",
    border: "1px solid var(--line-strong)",
    borderRadius: "4px",
    color: "var(--text)",
    padding: "3px 8px",
  },
  ".cm-changedLine, &.cm-merge-b .cm-changedLine": { backgroundColor: "var(--added)" },
  "&.cm-merge-a .cm-changedLine, .cm-deletedChunk": { backgroundColor: "var(--removed)" },
  "&.cm-merge-b .cm-changedText, .cm-changedText": { background: "var(--added-strong)" },
  "&.cm-merge-a .cm-changedText, .cm-deletedChunk .cm-deletedText, .cm-deletedText": {
    background: "var(--removed-strong)",
  },
  ".cm-changedLineGutter, &.cm-merge-b .cm-changedLineGutter": { background: "var(--good)" },
  "&.cm-merge-a .cm-changedLineGutter, .cm-deletedLineGutter": { background: "var(--bad)" },
  ".cm-collapsedLines": {
    background: "var(--ground)",
    color: "var(--muted)",
    fontFamily: "var(--sans)",
    fontSize: "12px",
    padding: "3px 8px",
  },
  ".cm-collapsedLines::before, .cm-collapsedLines::after": { content: '""' },
  ".cm-merge-revert button": { color: "var(--accent)", cursor: "pointer" },
  ".cm-chunkButtons button": {
    background: "var(--surface)",
    border: "1px solid var(--line-strong)",
    borderRadius: "4px",
    color: "var(--text)",
    font: "500 12px/18px var(--sans)",
  },
});

export const editorTheme: Extension = [syntaxHighlighting(highlight), theme];

export const chinesePhrases: Extension = EditorState.phrases.of({
  Find: "查找",
  Replace: "替换",
  next: "下一个",
  previous: "上一个",
  all: "全部",
  "match case": "区分大小写",
  regexp: "正则",
  "by word": "全词",
  replace: "替换",
  "replace all": "全部替换",
  close: "关闭",
  "current match": "当前匹配",
  "replaced match on line $": "已替换第 $ 行的匹配",
  "replaced $ matches": "已替换 $ 处",
  "on line": "位于行",
  "$ unchanged lines": "$ 行未变",
  "Revert this chunk": "采用左侧内容",
  Accept: "接受",
  Reject: "拒绝",
  "Fold line": "折叠",
  "Unfold line": "展开",
  "folded code": "已折叠",
  unfold: "展开",
  "Control character": "控制字符",
});

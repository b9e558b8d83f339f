// SVG icons, each a single stroked path.

import type { JSX } from "preact";

const CIRCLE = "M8 14.5a6.5 6.5 0 1 0 0-13 6.5 6.5 0 0 0 0 13Z";

const PATHS = {
  back: "M10 3 5 8l5 5",
  close: "m4 4 8 8m0-8-8 8",
  plus: "M8 3v10M3 8h10",
  search: "M7 12A5 5 0 1 0 7 2a5 5 0 0 0 0 10Zm3.6-1.4L14 14",
  moon: "M13.5 9.7A6 6 0 0 1 6.3 2.5a6 6 0 1 0 7.2 7.2Z",
  sun: "M8 11a3 3 0 1 0 0-6 3 3 0 0 0 0 6ZM8 1v1.5M8 13.5V15M1 8h1.5M13.5 8H15M3 3l1 1m8 8 1 1M13 3l-1 1m-8 8-1 1",
  person: "M8 8a2.8 2.8 0 1 0 0-5.6A2.8 2.8 0 0 0 8 8Zm-5.5 6c.6-2.6 2.8-4 5.5-4s4.9 1.4 5.5 4",
  right: "M3 8h10M9 4l4 4-4 4",
  down: "m4 6 4 4 4-4",
  menu: "M2 4h12M2 8h12M2 12h12",
  more: "M3 8.5a.5.5 0 1 0 0-1 .5.5 0 0 0 0 1Zm5 0a.5.5 0 1 0 0-1 .5.5 0 0 0 0 1Zm5 0a.5.5 0 1 0 0-1 .5.5 0 0 0 0 1Z",
  check: "m3 8.5 3.2 3.2L13 4.5",
  copy: "M5.5 5.5h8v8h-8Zm-3 5v-8h8",
  download: "M8 2v8M4.5 7 8 10.5 11.5 7M2.5 13.5h11",
  upload: "M8 11V3M4.5 6 8 2.5 11.5 6M2.5 13.5h11",
  trash: "M2.5 4h11M6 4V2h4v2M4 4l.6 10h6.8L12 4",
  edit: "m2.5 13.5.7-3.2 8-8 2.5 2.5-8 8Z",
  refresh: "M13.5 8a5.5 5.5 0 1 1-1.8-4.1L13.5 5.5m0-3.5v3.5H10",
  info: `${CIRCLE}M8 7.5V11m0-6v.1`,
  help: `${CIRCLE}M6.2 6.3a1.8 1.8 0 1 1 2.7 1.6c-.6.3-.9.6-.9 1.2m0 2.2v.1`,
  success: `${CIRCLE}M5.3 8.2l1.9 1.9 3.5-3.9`,
  error: `${CIRCLE}M8 4.8v3.7M8 11v.1`,
  warning: "M8 2 14.5 13.5h-13Zm0 4.5v3m0 2v.1",
  overview: "M2 2h5v7H2Zm7.5 0H14v3.5H9.5Zm0 6H14v6H9.5ZM2 11.5h5V14H2Z",
  config: "M3 1.5h6.5L13 5v9.5H3Zm6 0V5.5h4M5.5 8.5h5m-5 3h3",
  gray: "M1.5 8H6l3-4h5m-2-2 2 2-2 2M6 8l3 4h5m-2-2 2 2-2 2",
  listeners:
    "M8 9a1 1 0 1 0 0-2 1 1 0 0 0 0 2Zm-2.8 1.8a4 4 0 0 1 0-5.6m5.6 0a4 4 0 0 1 0 5.6M3 13A7 7 0 0 1 3 3m10 0a7 7 0 0 1 0 10",
  history: `${CIRCLE}M8 4.5V8l2.5 1.5`,
  compare: "M2 5h11m-2.5-2.5L13 5l-2.5 2.5M14 11H3m2.5-2.5L3 11l2.5 2.5",
  service: "m8 1.5 6 3.2v6.6l-6 3.2-6-3.2V4.7Zm-6 3.2L8 8l6-3.3M8 8v6.5",
  lock: "M3 7h10v7H3Zm2 0V5a3 3 0 0 1 6 0v2",
  namespace: "m8 2 6.5 3.2L8 8.5 1.5 5.2ZM1.5 8.2 8 11.5l6.5-3.3m-13 3L8 14.5l6.5-3.3",
  cluster: "M2 2.5h12V7H2ZM2 9h12v4.5H2Zm2.5-4.2h.1m-.1 6.5h.1",
  backup: "M1.5 2.5h13v3h-13Zm1 3v8h11v-8m-7 3h3",
  users:
    "M6 7.5a2.5 2.5 0 1 0 0-5 2.5 2.5 0 0 0 0 5Zm-4.5 6c.4-2.4 2.2-3.5 4.5-3.5s4.1 1.1 4.5 3.5M11 2.8a2.4 2.4 0 0 1 0 4.4m1.5 3.1c1.1.6 1.8 1.6 2 3.2",
  key: "M5 14a3 3 0 1 0 0-6 3 3 0 0 0 0 6Zm2.2-5.2L13.5 2.5M11.5 4.5l2 2",
  eye: "M1.5 8C3 5 5.2 3.5 8 3.5S13 5 14.5 8C13 11 10.8 12.5 8 12.5S3 11 1.5 8ZM8 10a2 2 0 1 0 0-4 2 2 0 0 0 0 4Z",
  rollout: "M1.5 13.5h13M2.5 13.5v-3h3.5v3m0 0V6.5h4v7m0 0v-11h3.5v11",
  webhook: "M14.5 1.5 7 9m7.5-7.5-4.5 13L7 9 1.5 6Z",
  tool: "M5.5 1.5v3m5-3v3m-7 0h9V7a4.5 4.5 0 0 1-9 0ZM8 11.5v3",
  agent: "M2.5 5h11v8.5h-11ZM8 5V2M6.5 2h3M5.8 8.5V10m4.4-1.5V10",
  pause: "M5.5 3v10m5-10v10",
  play: "m4.5 2.5 8.5 5.5-8.5 5.5Z",
  undo: "M5.5 2.5 2.5 5.5l3 3m-3-3h7a4 4 0 0 1 0 8H6",
  audit: "M8 1.5 13.5 3.5v4c0 3.5-2.3 5.8-5.5 7-3.2-1.2-5.5-3.5-5.5-7v-4ZM5.7 8l1.7 1.7 3-3.2",
} as const;

export type IconName = keyof typeof PATHS;

export function Icon({ name }: { name: IconName }): JSX.Element {
  return (
    <svg class="icon" viewBox="0 0 16 16" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}

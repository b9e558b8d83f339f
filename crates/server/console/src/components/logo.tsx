// The logo: a Q whose ring has three segments, two of which form a quorum. icon.svg has the same shapes.

import type { JSX } from "preact";

export function Logo(): JSX.Element {
  return (
    <svg class="logo" viewBox="0 0 32 32" aria-hidden="true">
      <rect width="32" height="32" rx="8" fill="#2f62e8" />
      <g fill="none" stroke="#fff" stroke-width="3.4">
        <path d="M16.6 7.6a8 8 0 0 1 6.3 10.9M21.8 20.4a8 8 0 0 1-12.6 0M18 18l6.5 6.5" />
        <path d="M8.1 18.5A8 8 0 0 1 14.4 7.6" opacity=".55" />
      </g>
    </svg>
  );
}

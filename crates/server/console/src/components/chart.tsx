// A small area chart of one time series, with a text summary for screen readers.

import type { JSX, TargetedPointerEvent } from "preact";
import { useState } from "preact/hooks";

import { formatNumber, formatTime, t } from "../i18n.ts";

export interface ChartPoint {
  time: number;
  value: number;
}

/** The width and height of the SVG coordinate system, which is stretched to the element. */
const SIZE = 100;

/** Rounds up to 1, 2, 5 or 10 times a power of ten. */
function axisMaximum(peak: number): number {
  const magnitude = 10 ** Math.floor(Math.log10(Math.max(peak, 1)));
  return ([1, 2, 5].find((step) => step * magnitude >= peak) ?? 10) * magnitude;
}

interface ChartProps {
  label: string;
  /** The scope of the series, such as "This node". */
  scope: string;
  points: readonly ChartPoint[];
}

export function Chart({ label, scope, points }: ChartProps): JSX.Element {
  const [pointerX, setPointerX] = useState<number | undefined>(undefined);
  const [first, last] = [points[0], points.at(-1)];
  const x = (time: number) =>
    first && last && last.time > first.time ? (SIZE * (time - first.time)) / (last.time - first.time) : 0;
  const hovered = pointerX === undefined ? undefined : points.find((it) => x(it.time) >= pointerX);
  const shown = hovered ?? last;
  const peak = Math.max(0, ...points.map((it) => it.value));
  const maximum = axisMaximum(peak);
  const line = points
    .map((it) => `${x(it.time).toFixed(2)},${(SIZE - (SIZE * it.value) / maximum).toFixed(2)}`)
    .join(" ");
  const track = ({ currentTarget, clientX }: TargetedPointerEvent<SVGSVGElement>) => {
    const { left, width } = currentTarget.getBoundingClientRect();
    setPointerX((SIZE * (clientX - left)) / width);
  };
  return (
    <figure class="stat chart">
      <figcaption>
        <span class="stat-label">{label}</span>
        <span class="stat-note">{hovered === undefined ? scope : formatTime(hovered.time)}</span>
      </figcaption>
      <p class="stat-value">{shown === undefined ? "–" : formatNumber(shown.value)}</p>
      {first === undefined || last === undefined || first === last ? (
        <p class="chart-empty">{t("chartCollecting")}</p>
      ) : (
        <div class="chart-plot">
          <div class="chart-y" aria-hidden="true">
            <span>{formatNumber(maximum)}</span>
            <span>0</span>
          </div>
          <svg
            viewBox={`0 0 ${SIZE} ${SIZE}`}
            preserveAspectRatio="none"
            role="img"
            aria-label={t("chartSummary", { label, latest: last.value, peak, since: formatTime(first.time) })}
            onPointerMove={track}
            onPointerLeave={() => setPointerX(undefined)}
          >
            <path class="chart-grid" d={`M0 0H${SIZE}M0 ${SIZE / 2}H${SIZE}M0 ${SIZE}H${SIZE}`} />
            <polygon points={`0,${SIZE} ${line} ${SIZE},${SIZE}`} />
            <polyline points={line} />
            {hovered !== undefined && <path class="chart-cursor" d={`M${x(hovered.time)} 0V${SIZE}`} />}
          </svg>
          <div class="chart-x" aria-hidden="true">
            <span>{formatTime(first.time)}</span>
            <span>{formatTime(last.time)}</span>
          </div>
        </div>
      )}
    </figure>
  );
}

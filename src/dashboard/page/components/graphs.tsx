// Renders the usage graphs of a service or node. It fetches the history once, then appends points from the live usage
// stream.

import type { VNode } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import UPlot from "uplot";
import { formatBytes } from "#core/base/format-bytes.ts";
import { type MetricName, pointsOf, type Point, appendPoint } from "../../model/series.ts";
import { usageStore, useQuery } from "../data/live.ts";
import { useStore } from "../data/store.ts";
import { pluralize, percent, LoadingOrFailure } from "./components.tsx";

/**
 * Defines one graph. Its y-axis reaches at least `minAxisMax`, so that noise looks flat.
 */
type Graph = {
  readonly title: string;
  readonly lines: readonly (readonly [MetricName, label: string])[];
  readonly formatValue: (value: number) => string;
  readonly minAxisMax: number;
  readonly hasPowerOfTwoTicks?: true;
  /** Set for a count, which changes in steps. */
  readonly isStepped?: true;
};

function cpuGraph(cores: number): Graph {
  return {
    title: "CPU",
    lines: [["cpuCores", `of ${pluralize(cores, "core")}`]],
    formatValue: (used) => percent(used / cores),
    minAxisMax: 0.02 * cores,
  };
}

const GRAPHS: readonly Graph[] = [
  {
    title: "Memory",
    lines: [["memoryBytes", "used"]],
    formatValue: formatBytes,
    minAxisMax: 1_048_576,
    hasPowerOfTwoTicks: true,
  },
  {
    title: "Requests",
    lines: [
      ["requestsPerSecond", "all"],
      ["errorsPerSecond", "errors"],
    ],
    formatValue: (value) => `${Number(value.toFixed(1))}/s`,
    minAxisMax: 1,
  },
  {
    title: "Replicas",
    lines: [["replicas", "autoscaled"]],
    formatValue: (value) => `${Number(value.toFixed(1))}`,
    minAxisMax: 4,
    isStepped: true,
  },
  {
    title: "Network",
    lines: [
      ["receivedBytesPerSecond", "in"],
      ["sentBytesPerSecond", "out"],
    ],
    formatValue: (value) => `${formatBytes(value)}/s`,
    minAxisMax: 1_024,
    hasPowerOfTwoTicks: true,
  },
];
const RANGE_SECONDS = { "15 min": 900, "1 h": 3_600, "6 h": 21_600, "24 h": 86_400 };
/** These colours are readable in both the light and the dark theme. */
const COLORS = { lines: ["#3b82f6", "#dd6b20"], text: "#7b8494", grid: "#7b849430" };
const PLOT_HEIGHT = 160;
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, power) => 2 ** power);
const TIME_FORMAT = new Intl.DateTimeFormat(undefined, { timeStyle: "short", hourCycle: "h23" });

document.head.append(Object.assign(document.createElement("link"), { rel: "stylesheet", href: "/graphs.css" }));

export function Graphs({
  kind,
  id,
  cores = 1,
}: {
  readonly kind: "service" | "node";
  readonly id: string;
  readonly cores?: number;
}): VNode {
  const [seconds, setSeconds] = useState(RANGE_SECONDS["15 min"]);
  const { value, failure } = useQuery("GET /v1/usage/history", { [kind]: id, seconds });
  const usage = useStore(usageStore);
  const [points, setPoints] = useState<readonly Point[]>([]);
  useEffect(() => value && setPoints(pointsOf(value)), [value]);
  useEffect(() => {
    if (usage === undefined || value === undefined) return;
    const point = { ...usage[`${kind}s`].find((entry) => entry.id === id), atSeconds: Date.parse(usage.at) / 1_000 };
    setPoints((previousPoints) => appendPoint(previousPoints, point, seconds));
  }, [usage, value]);
  const graphsWithData = [cpuGraph(cores), ...GRAPHS].filter(({ lines }) =>
    lines.some(([metric]) => points.some((point) => point[metric] !== undefined)),
  );
  return (
    <>
      <div class="row section">
        <h2>Usage</h2>
        <span class="row">
          {Object.entries(RANGE_SECONDS).map(([label, range]) => (
            <button aria-pressed={range === seconds} onClick={() => setSeconds(range)}>
              {label}
            </button>
          ))}
        </span>
      </div>
      {value === undefined ? (
        <LoadingOrFailure failure={failure} description="the graphs" />
      ) : (
        graphsWithData.length === 0 && <p class="empty">Nothing was measured in this time.</p>
      )}
      {value && graphsWithData.length > 0 && (
        <p class="dim tools">Averages over {value.stepSeconds / 60} min, continued live while this page is open.</p>
      )}
      <div class="graphs">
        {graphsWithData.map((graph) => (
          <Plot key={graph.title} graph={graph} points={points} seconds={seconds} />
        ))}
      </div>
    </>
  );
}

function Plot({
  graph,
  points,
  seconds,
}: {
  readonly graph: Graph;
  readonly points: readonly Point[];
  readonly seconds: number;
}): VNode {
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot>(null);
  useLayoutEffect(() => {
    const element = container.current;
    if (element === null) return undefined;
    const chart = new UPlot(plotOptions(graph, element.clientWidth, seconds), [[]], element);
    const observer = new ResizeObserver(() => chart.setSize({ width: element.clientWidth, height: PLOT_HEIGHT }));
    observer.observe(element);
    plot.current = chart;
    return () => (observer.disconnect(), chart.destroy());
  }, [seconds]);
  const columns = graph.lines.map(([metric]) => points.map((point) => point[metric] ?? null));
  useLayoutEffect(
    () => plot.current?.setData([points.map(({ atSeconds }) => atSeconds), ...columns]),
    [points, seconds],
  );
  const peak = columns.flat().reduce<number>((max, value) => Math.max(max, value ?? 0), 0);
  return (
    <figure class="panel">
      <figcaption class="row space-between">
        <b>{graph.title}</b>
        <span class="dim">peak {graph.formatValue(peak)}</span>
      </figcaption>
      <div ref={container} />
    </figure>
  );
}

function plotOptions(
  { lines, formatValue, minAxisMax, hasPowerOfTwoTicks, isStepped }: Graph,
  width: number,
  seconds: number,
): UPlot.Options {
  const axis = { stroke: COLORS.text, grid: { stroke: COLORS.grid, width: 1 }, ticks: { show: false } };
  // the legend shows the newest values unless the pointer is over the graph
  const legendValue =
    (format: (value: number) => string): UPlot.Series.Value =>
    (plot, _value, line, index) => {
      const value = plot.data[line]?.at(index ?? -1);
      return typeof value === "number" ? format(value) : "–";
    };
  const steppedPaths = isStepped && UPlot.paths.stepped?.({ align: 1 });
  const formatTime = (atSeconds: number): string => TIME_FORMAT.format(atSeconds * 1_000);
  return {
    width,
    height: PLOT_HEIGHT,
    cursor: { y: false, drag: { x: false }, sync: { key: "usage" } },
    scales: {
      x: { range: ({ data }) => [(data[0].at(-1) ?? 0) - seconds, data[0].at(-1) ?? 0] },
      y: { range: (_plot, _min, max) => [0, Math.max(minAxisMax, max * 1.15)] },
    },
    axes: [
      { ...axis, size: 26, space: 70, values: (_plot, ticks) => ticks.map(formatTime) },
      {
        ...axis,
        size: 66,
        values: (_plot, ticks) => ticks.map(formatValue),
        ...(hasPowerOfTwoTicks && { incrs: POWERS_OF_TWO }),
      },
    ],
    series: [
      { label: "at", value: legendValue(formatTime) },
      ...lines.map(([, label], index) => ({
        label,
        value: legendValue(formatValue),
        stroke: `${COLORS.lines[index]}`,
        fill: `${COLORS.lines[index]}20`,
        width: 1.5,
        points: { size: 3 },
        ...(steppedPaths && { paths: steppedPaths }),
      })),
    ],
  };
}

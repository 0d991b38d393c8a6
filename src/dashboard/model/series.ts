// Builds the data points of usage graphs from the coordinator's history and from live measurements. Pure.

import type { ResponseOf } from "#contract/api.ts";

type History = ResponseOf<"GET /v1/usage/history">;
export type MetricName = Exclude<keyof History, "start" | "stepSeconds">;
/** A metric that was not measured is absent, and shows as a gap in the graph. */
export type Point = { readonly atSeconds: number } & Readonly<Partial<Record<MetricName, number>>>;

export function pointsOf({ start, stepSeconds, ...series }: History): readonly Point[] {
  const points = series.cpuCores.map((_, step) => {
    const measuredValues = Object.entries(series)
      .map(([metric, values]) => [metric, values[step]] as const)
      .filter(([, value]) => value !== null);
    return { atSeconds: Date.parse(start) / 1_000 + step * stepSeconds, ...Object.fromEntries(measuredValues) };
  });
  // The last step may have only just begun, so drop it instead of showing a gap.
  return series.memoryBytes.at(-1) === null ? points.slice(0, -1) : points;
}

/**
 * Appends a point and drops those older than `windowSeconds`. The points stay in order even if the coordinator's clock
 * was set back.
 */
export function appendPoint(points: readonly Point[], point: Point, windowSeconds: number): readonly Point[] {
  return [
    ...points.filter(({ atSeconds }) => atSeconds < point.atSeconds && atSeconds >= point.atSeconds - windowSeconds),
    point,
  ];
}

// Builds the data points of usage graphs from the coordinator's history and from live measurements. Pure.

import type { Answer } from "../../contract/api.ts";

type History = Answer<"GET /v1/usage/history">;
export type Figure = Exclude<keyof History, "start" | "stepSeconds">;
/** A metric that was not measured is absent, and shows as a gap in the graph. */
export type Point = { readonly atSeconds: number } & Readonly<Partial<Record<Figure, number>>>;

export function pointsOf({ start, stepSeconds, ...figures }: History): readonly Point[] {
  const points = figures.cpuCores.map((_, step) => {
    const measured = Object.entries(figures)
      .map(([figure, values]) => [figure, values[step]] as const)
      .filter(([, value]) => value !== null);
    return { atSeconds: Date.parse(start) / 1_000 + step * stepSeconds, ...Object.fromEntries(measured) };
  });
  // The last step may have only just begun, so drop it instead of showing a gap.
  return figures.memoryBytes.at(-1) === null ? points.slice(0, -1) : points;
}

/**
 * Appends a point and keeps only the last `seconds`. The points stay in order even if the coordinator's clock was set
 * back.
 */
export function withPoint(points: readonly Point[], point: Point, seconds: number): readonly Point[] {
  return [
    ...points.filter(({ atSeconds }) => atSeconds < point.atSeconds && atSeconds >= point.atSeconds - seconds),
    point,
  ];
}

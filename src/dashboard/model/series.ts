// The points of graphs: the coordinator's history, continued by live figures. Pure.

import type { Answer } from "../../contract/api.ts";

type History = Answer<"GET /v1/usage/history">;
export type Figure = Exclude<keyof History, "start" | "stepSeconds">;
/** What was not measured is absent, and a gap in the line. */
export type Point = { readonly atSeconds: number } & Readonly<Partial<Record<Figure, number>>>;

export function pointsOf({ start, stepSeconds, ...figures }: History): readonly Point[] {
  const points = figures.cpuCores.map((_, step) => {
    const measured = Object.entries(figures)
      .map(([figure, values]) => [figure, values[step]] as const)
      .filter(([, value]) => value !== null);
    return { atSeconds: Date.parse(start) / 1_000 + step * stepSeconds, ...Object.fromEntries(measured) };
  });
  // the last step may have just begun: that is no gap
  return figures.memoryBytes.at(-1) === null ? points.slice(0, -1) : points;
}

/** Keeps the last `seconds`, in order also if the coordinator's clock was set back. */
export function withPoint(points: readonly Point[], point: Point, seconds: number): readonly Point[] {
  return [
    ...points.filter(({ atSeconds }) => atSeconds < point.atSeconds && atSeconds >= point.atSeconds - seconds),
    point,
  ];
}

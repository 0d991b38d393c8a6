// Tells whether a task has data of its own, which one version may leave unfit for another. Pure.

import { localDataOf } from "../../facts/volumes/local-data.ts";
import type { ClusterView } from "./cluster-view.ts";
import type { EvaluatedTask } from "./service-snapshot.ts";

export function hasData(view: ClusterView, { template, record, status }: EvaluatedTask): boolean {
  const imagePaths = Object.keys(status?.imageVolumes ?? record.imageVolumes ?? {});
  return localDataOf(template?.container ?? { mounts: [] }, imagePaths).some(
    ({ kind, source }) =>
      kind !== "volume" || !view.isConfiguration(source) || status?.dataCheck?.changedPath !== undefined,
  );
}

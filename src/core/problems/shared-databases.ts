// Finds the services that run several replicas on the directory of a database server. Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { isOnNetworkAnywhere } from "../facts/volumes/host-folders.ts";
import {
  type CommonData,
  commonDataOf,
  type DatabaseLookup,
  describeDatabase,
  mostTasksOf,
  placeKeyOf,
} from "../facts/volumes/shared-data.ts";
import type { State } from "../model/world.ts";
import { createProblem, subjectOf } from "./problem.ts";

export function sharedDatabaseProblems(state: State, lookup: DatabaseLookup): readonly ClusterProblem[] {
  return commonDataOf(state).flatMap((data) => {
    const { service, spec, place } = data;
    const database = isShared(state, data) ? describeDatabase(data, lookup) : undefined;
    if (database === undefined) return [];
    const way =
      spec.autoscale === undefined
        ? `Run \`davit service scale ${service.name}=1\`, and keep one replica in the Compose file`
        : "Remove 'max' from its x-davit.scale, and deploy it with one replica";
    const details = {
      kind: "service_shares_database",
      severity: "error",
      summary: "has several replicas on the files of one database",
      reason: `they share ${database}. Two servers on the same files lose writes, and can damage the database`,
      remedy: `${way}. Then check the data. If the replicas only read these files, mount them with :ro instead.`,
    } as const;
    return createProblem(subjectOf("service", service), details, placeKeyOf(place));
  });
}

function isShared(state: State, { spec, place, tasks }: CommonData): boolean {
  if (spec.mode.kind !== "replicated" || mostTasksOf(spec) < 2) return false;
  const isOnEachNode = place.kind === "hostFolder" && !isOnNetworkAnywhere(state, place.source);
  return Map.groupBy(tasks, ({ nodeId }) => (isOnEachNode ? nodeId : ""))
    .values()
    .some((sharing) => new Set(sharing.map(({ slot }) => slot)).size > 1);
}

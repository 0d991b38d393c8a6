// Remembers where the services of a removed stack have had their data. Its next deployment is compared with that, so an
// edit between `davit down` and `davit deploy` is checked like any other. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { clusterAfter, putCluster } from "../../facts/nodes/nodes.ts";
import { specOf } from "../../facts/services/current-version.ts";
import { isPresent } from "../../facts/services/present.ts";
import { dataMountsOf } from "../../facts/volumes/data-mounts.ts";
import { withKnownFolders } from "../../facts/volumes/known-folders.ts";
import type { Cluster, FormerMounts } from "../../model/records.ts";
import type { StackSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import type { CommandOutcome } from "../base/command.ts";

/** Stacks come and go under new names, so only the newest entries are kept. */
const MAX_FORMER_SERVICES = 500;

/** An owner who deletes the stack's volumes means to begin afresh, so its host folders may then be gone too. */
export function afterStackRemoval<Result>(
  state: State,
  stack: string,
  deletesData: boolean,
  outcome: CommandOutcome<Result>,
): CommandOutcome<Result> {
  const added = [...state.service.values()]
    .filter((service) => service.stack === stack && isPresent(service) && service.oneOffSourceId === undefined)
    .map((service) => ({ stack, service: service.name, mounts: dataMountsOf(specOf(state, service)) }))
    .filter(({ mounts }) => mounts.length > 0 && !deletesData);
  return withCluster(state, outcome, (cluster) => {
    const { formerMounts = [], knownFolders = [] } = cluster;
    const isOver = (one: FormerMounts): boolean =>
      one.stack === stack && (deletesData || added.some(({ service }) => service === one.service));
    const next = withFormerMounts(cluster, [...formerMounts.filter((one) => !isOver(one)), ...added]);
    return withKnownFolders(
      next,
      knownFolders.filter((folder) => !deletesData || folder.stack !== stack),
    );
  });
}

export function afterDeployment<Result>(
  state: State,
  { name, services }: StackSpec,
  isWhole: boolean,
  outcome: CommandOutcome<Result>,
): CommandOutcome<Result> {
  const isOver = ({ stack, service }: FormerMounts): boolean =>
    stack === name && (isWhole || services.some((spec) => spec.name === service));
  return withCluster(state, outcome, (cluster) =>
    withFormerMounts(cluster, cluster.formerMounts?.filter((one) => !isOver(one)) ?? []),
  );
}

function withFormerMounts({ formerMounts: _old, ...cluster }: Cluster, all: readonly FormerMounts[]): Cluster {
  return all.length === 0 ? cluster : { ...cluster, formerMounts: all.slice(-MAX_FORMER_SERVICES) };
}

function withCluster<Result>(
  state: State,
  outcome: CommandOutcome<Result>,
  change: (cluster: Cluster) => Cluster,
): CommandOutcome<Result> {
  const cluster = clusterAfter(state, outcome.changes);
  const next = change(cluster);
  return deepEqual(cluster, next) ? outcome : { ...outcome, changes: [...outcome.changes, putCluster(next)] };
}

// Defines the commands that record why a cluster lacks the protection of a standby, and whether the user accepts that.
// Only a missing machine can be accepted. A standby that does not work must be repaired or removed. Pure.

import type { StandbyView } from "#contract/cluster/standby.ts";
import { deepEqual } from "../../base/canonical.ts";
import { DavitError } from "../../base/errors.ts";
import { clusterOf, putCluster } from "../../facts/nodes/nodes.ts";
import { mainSiteNodes } from "../../facts/nodes/sites.ts";
import type { Cluster, LostStandby } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { lacksNodesForWitness } from "../../pair/status.ts";
import { type Command, type CommandOutcome, outcomeOf, unchanged } from "../base/command.ts";

/** Ends the warning of a missing standby or a missing third node. Throws `conflict` if the standby has a fault. */
export function acceptMissingProtection({ state: pairState, problem }: StandbyView): Command<void> {
  return (state) => {
    if (pairState === "none") return recordLostStandby(state, undefined);
    if (lacksNodesForWitness(problem, mainSiteNodes(state).length))
      return saveCluster(state, { ...clusterOf(state), acceptsMissingWitness: true });
    if (problem === undefined) throw new DavitError("conflict", "nothing to accept: the standby can take over");
    throw new DavitError("conflict", `only a missing standby or third node can be accepted, but ${problem.message}`, {
      hint: "`davit status` shows how to repair that",
    });
  };
}

/** Records that the standby is removed because it has failed, or with undefined, that no standby is missing. */
export function recordLostStandby(state: State, lostStandby: LostStandby | undefined): CommandOutcome<void> {
  const { lostStandby: _previous, ...cluster } = clusterOf(state);
  return saveCluster(state, { ...cluster, ...(lostStandby && { lostStandby }) });
}

function saveCluster(state: State, record: Cluster): CommandOutcome<void> {
  if (deepEqual(record, clusterOf(state))) return unchanged(undefined);
  return outcomeOf(undefined, [putCluster(record)]);
}

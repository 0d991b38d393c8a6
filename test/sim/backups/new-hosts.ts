// Does the steps of `davit init --from` on simulated hosts: it turns the state of an index into that of a new
// coordinator, joins the hosts, and chooses which takes the place of each old node.

import { commandContextFactory } from "#coordinator/base/command-context.ts";
import { parseCidr } from "#core/base/ip-address.ts";
import type { Command } from "#core/commands/base/command.ts";
import { addNode } from "#core/commands/nodes/add-node.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { meshAddress } from "#core/model/network/subnets.ts";
import { applyChanges } from "#core/model/world.ts";
import { prepareRebuild } from "#core/restore/rebuild/prepare.ts";
import { requireRebuild, startRebuild } from "#core/restore/rebuild/steps.ts";
import { chooseSuccessors } from "#core/restore/rebuild/successors.ts";
import { nextRunTime } from "../fakes/calendar.ts";
import { simHasher } from "../fakes/trust.ts";
import { Lifetime } from "../kernel/scheduler.ts";
import type { CommandRunner } from "../workload/command-runner.ts";
import type { Cluster } from "../world/cluster.ts";
import { REPOSITORY } from "./owner.ts";

/** Changes the database before the coordinator's first start. */
export function prepareState({ machine }: Cluster, backupAtMs: number): void {
  const ports = { clock: machine.clock.portOf(new Lifetime("init")), random: machine.chance.port, hasher: simHasher };
  const context = commandContextFactory({ ...ports, nextRunTime, hasDnsHook: false })();
  applyChanges(machine.file.state, prepareRebuild(backupAtMs)(machine.file.state, context).changes);
}

export async function joinHosts(cluster: Cluster, user: CommandRunner): Promise<void> {
  for (const host of cluster.nodes) {
    const { id, name, address, agentKey } = host.record("", 0, {});
    const fields = { id, name, address, agentKey, hostKey: `key of ${id}`, jump: [], labels: {} };
    await user.run(`join ${name}`, addNode(fields, { volumeExistsByName: new Map(), hasVolumesOfOtherCluster: false }));
    const { state } = cluster;
    host.meshAddress = meshAddress(parseCidr(clusterOf(state).addressPool), state.node.get(id)?.subnet ?? "");
    host.startAgent();
  }
}

export function rebuildOn({ nodes }: Cluster, areOldHostsOff: boolean): Command<unknown> {
  const hosts = nodes.map(({ name }) => ({ name, architecture: "x86_64", disks: [] }));
  return (state, context) => {
    const successors = chooseSuccessors({ ...requireRebuild(state), services: [] }, hosts);
    if (typeof successors === "string") throw new Error(successors);
    return startRebuild({ ...REPOSITORY, successors: Object.fromEntries(successors), areOldHostsOff })(state, context);
  };
}

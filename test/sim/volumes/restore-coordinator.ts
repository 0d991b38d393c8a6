// Restores the simulated coordinator from an earlier copy of its database, with the steps of `davit restore`: it asks the
// nodes, adopts their tasks and epochs, and puts the volumes on hold.

import { createTrust, createSigners } from "#coordinator/keys/trust.ts";
import { queryNodes } from "#coordinator/restore/query-nodes.ts";
import { ID_BYTES, idFromBytes, idSourceFrom } from "#core/base/ids.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { applyChanges, copyState } from "#core/model/world.ts";
import { adoptRunningTasks } from "#core/restore/adopt.ts";
import { blockVolumesUntilReported } from "#core/restore/block-volumes.ts";
import type { StoreFile } from "../fakes/sim-store.ts";
import { signerBy, simHasher, verifierOf } from "../fakes/trust.ts";
import { Lifetime } from "../kernel/scheduler.ts";
import type { Cluster } from "../world/cluster.ts";

/** The nodes' leases end within this time, so no node reports that it still has a coordinator. */
const LEASE_WAIT_MS = 8_000;

export async function restoreCoordinator({ machine, simulation }: Cluster, backup: StoreFile): Promise<void> {
  machine.isHalted = true;
  machine.kill();
  const lifetime = new Lifetime("restore");
  const clock = machine.clock.portOf(lifetime);
  await clock.sleep(LEASE_WAIT_MS);
  const state = copyState(backup.state);
  const agentAuth = createTrust({
    cluster: clusterOf(state),
    epoch: backup.chain.at(-1) ?? { epoch: 0, nonce: "" },
    clock,
    verifierOf: (jwk) => verifierOf(() => [jwk]),
    ...createSigners(
      () => state,
      (keys) => signerBy(() => keys()[0]?.id ?? ""),
    ),
  });
  const results = await queryNodes({ dialer: machine.dialer(lifetime), agentAuth, clock }, [...state.node.values()]);
  lifetime.end();
  const reports = new Map(results.flatMap(({ node, report }) => (report === undefined ? [] : [[node.id, report]])));
  const newId = idSourceFrom(idFromBytes(machine.chance.port.bytes(ID_BYTES)));
  const adoption = adoptRunningTasks(state, reports, {
    nowMs: clock.nowMs(),
    newId,
    hash: (text) => simHasher.hash(text),
  });
  const { changes, notes } = blockVolumesUntilReported(state, reports, adoption);
  applyChanges(state, changes);
  const answered = results.filter(({ report }) => report !== undefined).map(({ node }) => node.name);
  simulation.journal.write(
    "restore",
    `revision ${backup.revision}; ${answered.join(", ")} answered; ${notes.join("; ")}`,
  );
  // The chain of epochs stays. Lab tests cover how a restore collects it from the nodes.
  machine.file.unsynced = undefined;
  machine.file.state = state;
  machine.isHalted = false;
  machine.start();
}

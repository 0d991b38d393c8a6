// Runs `davit volume prune` with the command line's selection and the API's guard. Only a volume's name or `--force`
// allows it to delete writes that the current data lacks (D1).

import { dataFacts, withCheck } from "#api/handlers/volumes/deletion-guard.ts";
import type { VolumeSizeView } from "#contract/volumes/volumes.ts";
import { removeStaleData, removeVolume } from "#core/commands/volumes/volumes.ts";
import { copyOn, nodesWith } from "#core/facts/volumes/copies.ts";
import type { Volume } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";
import { checkDeletion, type Deletion, type VolumeRisks } from "#core/volumes/check-deletion.ts";
import { copyRisks } from "#core/volumes/data-risk.ts";
import { riskAcceptedByPrune, selectForPrune } from "#core/volumes/prune-selection.ts";
import type { Host } from "../world/host.ts";
import type { DataOperator, DataOperatorInput } from "./data-operator.ts";

type PruneArguments = { readonly names: readonly string[]; readonly force: boolean };

export function prune(operator: DataOperator, input: DataOperatorInput, { names, force }: PruneArguments): void {
  const { cluster, checks } = input;
  if (cluster.running === undefined) return;
  const options = { all: false, names, force };
  const risksOf = (state: State): VolumeRisks => {
    const facts = dataFacts(operator.worldOf(state), measure(input, state), cluster.machine.clock.nowMs());
    return { volumes: facts.volumes, risks: copyRisks(facts) };
  };
  const request = (
    deletion: Deletion & { volume: string },
    owner: string,
    hosts: readonly Host[],
    only?: Host,
  ): void => {
    const { kind, volume } = deletion;
    const accepted = kind === "volume" && !force ? "own_writes" : riskAcceptedByPrune(options);
    const remove = kind === "volume" ? removeVolume(volume, true) : removeStaleData(volume, only?.id);
    const command = withCheck(remove, (state) => checkDeletion(deletion, accepted, risksOf(state)));
    const isNamed = names.length === 0 ? force : names.includes(volume) || names.includes(owner);
    void operator.run(`prune ${volume} up to ${accepted}`, command, (state) => {
      for (const host of hosts)
        if (isNamed) checks.userNamed(host, volume);
        else checks.prunedWithoutName(host, volume, currentWrites(input, state, owner));
    });
  };
  const { unused, withStaleData } = selectForPrune(risksOf(cluster.state), options);
  for (const { name: volume, oldOn = [], keepsOtherCopies } of withStaleData) {
    const hosts = cluster.nodes.filter(({ name }) => oldOn.includes(name));
    if (keepsOtherCopies !== true) request({ kind: "old_copies", volume }, volume, hosts);
    else for (const host of hosts) request({ kind: "old_copies", volume, node: host.name }, volume, [host], host);
  }
  for (const { name, replaced } of unused)
    request({ kind: "volume", volume: name }, replaced?.volume ?? name, cluster.nodes);
}

function currentWrites({ cluster, model }: DataOperatorInput, state: State, name: string): readonly string[] {
  const volume = [...state.volume.values()].find((one) => one.name === name);
  const host = cluster.nodes.find(({ id }) => id === nodesWith(state.volumePin.get(volume?.id ?? ""), "current")[0]);
  return (host && model.diskOf(host).writesOf(name)) ?? [];
}

/** Each write counts as a file of one byte. Like the hosts' scripts, this looks for only half of an old copy's files. */
function measure(input: DataOperatorInput, state: State): readonly VolumeSizeView[] {
  const { cluster, model } = input;
  const sizeOf = (host: Host, { id, name: volume }: Volume): VolumeSizeView => {
    const [node, writes, pin] = [host.name, model.diskOf(host).writesOf(volume), state.volumePin.get(id)];
    if (!host.isUp || cluster.running?.coordinator.isReady(host.id) !== true)
      return { volume, node, isUnreachable: true };
    if (writes === undefined) return { volume, node, isMissing: true };
    const isCovered =
      copyOn(pin, host.id, "inactive")?.cause === "moved" &&
      currentWrites(input, state, volume).filter((write) => writes.includes(write)).length >= writes.length / 2;
    return { volume, node, bytes: writes.length, ...(isCovered && { isCoveredByCurrentData: true }) };
  };
  return cluster.nodes.flatMap((host) => [...state.volume.values()].map((volume) => sizeOf(host, volume)));
}

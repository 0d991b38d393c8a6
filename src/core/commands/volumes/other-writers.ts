// Finds the danger of starting a service on data to which somebody else's container writes. Some volumes are shared on
// purpose, so consent also lets the agent start the first task there. Pure.

import type { Danger } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { nodeName } from "../../facts/nodes/nodes.ts";
import { nodesWith, pinOf } from "../../facts/volumes/copies.ts";
import { stateAfter } from "../../model/draft-state.ts";
import type { Change } from "../../model/records.ts";
import { describeWriters, type FoundData } from "../../model/volumes/known-folder.ts";
import { type State, volumeByName } from "../../model/world.ts";
import { isHostPath } from "../../protocol/cluster-backup-calls.ts";
import { putPin } from "../../volumes/copy-list.ts";
import { observe } from "../../volumes/observe.ts";
import type { Command } from "../base/command.ts";

export function otherWriterDangers(state: State, found: FoundData, nodeId: NodeId, source: string): readonly Danger[] {
  const { writers = [] } = found.get(nodeId)?.get(source) ?? {};
  if (writers.length === 0) return [];
  const node = nodeName(state, nodeId);
  const writing = describeWriters(writers, isHostPath(source) ? source : `volume ${source}`, node);
  return [
    {
      kind: "data_in_use",
      subject: source,
      message: `${writing}. A service would start beside that, and two servers on the same files lose writes`,
      hint: `first run \`docker stop ${writers.join(" ")}\` on ${node}`,
    },
  ];
}

/** Agents check only the first use of a volume, so a volume that is shared on purpose counts as used. */
export function allowOtherWriters(state: State, nodeId: NodeId, source: string): readonly Change[] {
  const volume = volumeByName(state, source);
  return volume === undefined ? [] : [putPin(observe(pinOf(state, volume.id), { kind: "used", nodeIds: [nodeId] }))];
}

/** For a command that gives services the data which a node has under these names. */
export function withOtherWriters<Result>(found: FoundData, command: Command<Result>): Command<Result> {
  return (state, context) => {
    const outcome = command(state, context);
    const after = stateAfter(state, outcome.changes);
    const shared = [...found].flatMap(([nodeId, places]) =>
      [...places.keys()].flatMap((name) => {
        const { id = "" } = volumeByName(after, name) ?? {};
        const isSwitched = after.volumePin.get(id) !== state.volumePin.get(id);
        const isUsed = isSwitched && nodesWith(after.volumePin.get(id), "current").includes(nodeId);
        const dangers = isUsed ? otherWriterDangers(state, found, nodeId, name) : [];
        return dangers.length === 0 ? [] : { dangers, changes: allowOtherWriters(after, nodeId, name) };
      }),
    );
    return {
      ...outcome,
      changes: [...outcome.changes, ...shared.flatMap(({ changes }) => changes)],
      dangers: [...(outcome.dangers ?? []), ...shared.flatMap(({ dangers }) => dangers)],
    };
  };
}

// Records that an edge node is to get the coordinator's version, and how that has ended. The request is stored, because
// the node may be offline for days. Pure.

import { DavitError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { EdgeSettings } from "../../model/records.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type Command, eventOf } from "../base/command.ts";

export function requestEdgeUpgrade(id: NodeId): Command<undefined> {
  return (state, context) => {
    const node = state.node.get(id);
    if (node !== undefined && node.edge === undefined)
      throw new DavitError("invalid_input", `cannot upgrade ${node.name} in the background: it is not an edge node`);
    return setUpgrade(id, {}, "gets the coordinator's version when it is connected")(state, context);
  };
}

/** `error` is the reason why the upgrade was given up. */
export function endEdgeUpgrade(id: NodeId, error?: string): Command<undefined> {
  if (error === undefined) return setUpgrade(id, undefined, "has the coordinator's version");
  return setUpgrade(id, { error }, `was not upgraded: ${error}`);
}

function setUpgrade(id: NodeId, upgrade: EdgeSettings["upgrade"], text: string): Command<undefined> {
  return (state) => {
    const changeSet = new ChangeSet();
    const node = state.node.get(id);
    if (node?.edge === undefined) return changeSet.finish(undefined);
    const { upgrade: _previous, ...edge } = node.edge;
    changeSet.replace("node", node, { ...node, edge: { ...edge, ...(upgrade && { upgrade }) } });
    const { name } = node;
    changeSet.addEvent(eventOf("node.updated", { id, name }, `node ${name} ${text}`));
    return changeSet.finish(undefined);
  };
}

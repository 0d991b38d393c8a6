// Defines the command that lets tasks start on a host's folder that is gone. Pure.

import { DavitError } from "../../base/errors.ts";
import { findKnownFolder, knownFoldersOn } from "../../facts/volumes/known-folders.ts";
import { plainPath } from "../../facts/volumes/local-data.ts";
import { deleteEntry } from "../../model/lists.ts";
import type { Node } from "../../model/records.ts";
import { type Command, eventOf, outcomeOf } from "../base/command.ts";
import { findByNameOrId } from "../base/resolve.ts";

/** davit forgets the folder, and takes note of it again once it has files. */
export function adoptFolder(nodeRef: string, path: string): Command<Node> {
  return (state) => {
    const node = findByNameOrId("node", state.node.values(), nodeRef);
    const folder = findKnownFolder(state, node, plainPath(path));
    if (folder === undefined) {
      const paths = knownFoldersOn(state, node).map((known) => known.path);
      throw new DavitError("not_found", `cannot adopt ${path} on ${node.name}: davit expects no data there`, {
        hint:
          paths.length === 0
            ? "`davit status` names the folders that tasks wait for"
            : `it expects data in ${paths.sort().join(", ")}`,
      });
    }
    const message = `data of ${folder.path} on ${node.name} given up: its services start with whatever is there`;
    return outcomeOf(node, [deleteEntry("knownFolder", folder)], [eventOf("node.folder_adopted", node, message)]);
  };
}

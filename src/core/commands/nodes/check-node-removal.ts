// Decides whether a node's role allows its removal. The command line checks this too, before it asks. Pure.

import type { StandbyView } from "#contract/cluster/standby.ts";
import { DavitError } from "../../base/errors.ts";

type Removal = {
  readonly name: string;
  readonly isReady: boolean;
  readonly isEdge: boolean;
  readonly force: boolean;
  readonly volumes: boolean;
};

/** Throws if the node cannot be removed. A forced removal takes the standby with it, but only one that is down. */
export function checkNodeRemoval(removal: Removal, pair: StandbyView | undefined): void {
  const { name, isReady, isEdge, force } = removal;
  if (isEdge) return checkEdgeRemoval(removal);
  const isStandbyInUse = name === pair?.standby && (!force || isReady || pair.isPaired);
  if (name !== pair?.primary && !isStandbyInUse) return;
  throw new DavitError(
    "in_use",
    `cannot remove ${name}: it has the ${isStandbyInUse ? "standby" : "primary"} coordinator`,
    {
      hint: `first run ${isStandbyInUse ? "" : "`davit standby switch`, then "}\`davit standby rm ${name}\``,
    },
  );
}

/**
 * The removal of an offline edge node does not wait for it. It would uninstall davit whenever the link returns, perhaps
 * after the user has given up, and only somebody at the site could undo that.
 */
function checkEdgeRemoval({ name, isReady, force, volumes }: Removal): void {
  if (force && volumes)
    throw new DavitError(
      "invalid_input",
      `cannot delete the volumes of ${name}: --force shuts an edge node out at once`,
      {
        hint: "leave out --force to delete them first, or leave out --volumes",
      },
    );
  if (!force && !isReady)
    throw new DavitError("unavailable", `cannot remove ${name}: it is offline, and nothing was changed`, {
      hint: "run the command again when it is back. --force shuts it out now, and leaves its containers and data there",
    });
}

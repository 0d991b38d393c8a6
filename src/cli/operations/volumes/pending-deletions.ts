// Waits for the deletion of volume data, and reports the data that a node cannot delete yet. The coordinator accepts a
// deletion at once, so its answer does not mean that the data is gone.

import type { VolumeDeletionView } from "#contract/volumes/volumes.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { waitForOperation } from "../../base/poll.ts";
import { DEFAULT_TIMEOUT_MS } from "../wait/wait.ts";

/**
 * Returns one line for each node that still has data waiting for deletion. `isKept` means that the volume still exists
 * and only its stale data is deleted. `isPartial` marks incomplete data, such as the leftovers of a move.
 */
export function renderDeletions(deletions: readonly VolumeDeletionView[]): readonly string[] {
  return deletions.flatMap(({ volume, isKept, isPartial, nodes }) =>
    nodes.map(({ node, message, failure }) => {
      if (isPartial === true) return `partial data (Docker volume ${volume}) may still be on ${node}: ${message}`;
      const description =
        isKept === true ? `old data of volume ${volume} is still` : `removed volume ${volume} still has data`;
      const retryNote = message === failure ? "; davit tries again by itself" : "";
      return `${description} on ${node}: ${message === "" ? "it is being deleted" : message}${retryNote}`;
    }),
  );
}

/**
 * Waits until the matching data is deleted, except on nodes that cannot delete it now. Then prints the deletions that
 * remain. A node's `message` says why it cannot delete the data, and is empty while the deletion is in progress.
 */
export async function waitForDeletions(
  context: CliContext,
  matches: (deletion: VolumeDeletionView) => boolean,
  timeoutMs: number = DEFAULT_TIMEOUT_MS,
): Promise<void> {
  const client = await context.client();
  const remainingDeletions = await waitForOperation<readonly VolumeDeletionView[]>(context, {
    read: async () => (await client("GET /v1/volume-deletions")).filter(matches),
    isDone: (deletions) => deletions.every(({ nodes }) => nodes.every(({ message }) => message !== "")),
    timeoutMs,
    operation: "the deletion",
    progressCommand: "`davit volume ls`",
  });
  for (const line of renderDeletions(remainingDeletions ?? [])) printInfo(context, line);
}

// Records which node and cluster the agent's state belongs to. A host that joins a cluster again gets a new node id, so
// its old state is deleted before anything reads it.

import type { Log } from "#ports/log.ts";
import { ARCHIVE_DIRECTORY } from "../logs/archive-files.ts";
import type { AgentDisk } from "../os/disk.ts";
import { CONFIG_DIRECTORY } from "./config-store.ts";
import type { NodeConfig } from "./config.ts";
import { IMAGE_PUSHES_FILE } from "./image-push-store.ts";
import { ROUTES_FILE } from "./routes-store.ts";
import { SECRET_DIRECTORY } from "./secret-store.ts";

const IDENTITY_FILE = "identity.json";
/** The state files that belong to one node of one cluster. */
const STATE_FILES = [
  "work.json",
  ROUTES_FILE,
  "attempts.json",
  "epoch.json",
  "epoch-proof.json",
  "epochs.json",
  "issuers.json",
  "images.json",
  IMAGE_PUSHES_FILE,
  "votes.json",
];

/**
 * Assigns the state directory to this node. If the directory belonged to another node id or cluster, the old state is
 * deleted. Resolves when the change is on disk.
 */
export async function assignStateToNode(disk: AgentDisk, config: NodeConfig, log: Log): Promise<void> {
  const identity = JSON.stringify({ nodeId: config.nodeId, clusterId: config.clusterId });
  const storedIdentity = await disk.read(IDENTITY_FILE);
  if (storedIdentity === identity) return;
  if (storedIdentity !== undefined) {
    log.warn("deleting the state of an earlier join", { node: config.nodeId });
    for (const name of [...STATE_FILES, ARCHIVE_DIRECTORY]) await disk.remove(name);
    for (const directory of [CONFIG_DIRECTORY, SECRET_DIRECTORY])
      for (const name of await disk.list(directory)) await disk.remove(`${directory}/${name}`);
  }
  await disk.write(IDENTITY_FILE, identity);
}

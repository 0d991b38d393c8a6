// Reads a node's stored state from its agent's files, if the agent is too old to report it. This needs root on the
// node, so it uses the user's own SSH keys.

import type { Assignments } from "#core/model/assignments.ts";
import type { Routes } from "#core/model/network/routes.ts";
import type { NodeStateReport } from "#core/model/node-state-report.ts";
import type { Epoch } from "#core/model/nodes/lease.ts";
import type { Node } from "#core/model/records.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { STATE_DIR } from "#ssh/base/paths.ts";
import { resolveTarget } from "#ssh/config/resolve.ts";
import { openNodeAsRoot } from "#ssh/install/update-agent.ts";
import type { SshConnections } from "../agent-client/ssh-connections.ts";

/**
 * Reads the agent's state files over SSH. The file `work.json` holds the node's assignments (the tasks that it must
 * run). An epoch identifies one start of a coordinator. In the result, `epochHistory` lists the epochs that the node knows.
 */
export async function readLegacyAgentState(
  { clusterKey, dialPolicy }: Omit<SshConnections, "links">,
  node: Node,
  environment: Readonly<Record<string, string | undefined>>,
): Promise<NodeStateReport> {
  const { host, port } = node.address;
  const { identities, identitiesOnly, agentSocket } = resolveTarget(`root@${host}:${port}`, { environment });
  const login = { user: "root", identities, identitiesOnly, ...(agentSocket === undefined ? {} : { agentSocket }) };
  const { shell, close } = await openNodeAsRoot(node, login, clusterKey.privateKey, dialPolicy);
  try {
    const epoch = await readJson<Epoch>(shell, "epoch.json");
    const assignments = await readJson<Assignments>(shell, "work.json");
    const routes = await readJson<Routes>(shell, "routes.json");
    return {
      epochHistory: epoch === undefined ? [] : [epoch],
      hasCoordinator: false,
      tasks: Object.values(assignments?.sections ?? {}).flatMap(({ content }) =>
        content.kind === "task" ? [content] : [],
      ),
      // The agent reports the statuses when it connects.
      statuses: [],
      routes: Object.values(routes?.sections ?? {}).map(({ content }) => content),
      stateBackups: [],
    };
  } finally {
    close();
  }
}

async function readJson<Value>(shell: HostCommands, name: string): Promise<Value | undefined> {
  // Collect the output chunks, because the size of `stdout` in the result is limited.
  const chunks: string[] = [];
  const path = `${STATE_DIR}/${name}`;
  const { exitCode } = await shell.exec(["cat", path], { root: true, onOutput: (text) => chunks.push(text) });
  return exitCode === 0 ? (JSON.parse(chunks.join("")) as Value) : undefined;
}

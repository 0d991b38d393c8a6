// Answers `davit status` on the node's own host. Somebody at a device can so find out why it is offline, although no
// coordinator can be asked. Only root may connect.

import { chmodSync, rmSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { edgeSiteOf, gatewaysFor } from "../../../src/core/mesh/paths.ts";
import { CONDITION_NAMES, describeCondition } from "../../../src/core/model/node-conditions.ts";
import type { LocalStatus } from "../../../src/core/protocol/local-status.ts";
import type { AgentCore } from "../agent-core.ts";
import { answersDirectly } from "../network/check/measure.ts";
import { meshOf } from "../network/network-view.ts";
import { runOnHost } from "../network/run-command.ts";

export function serveStatus(path: string, readStatus: () => Promise<LocalStatus>): Server {
  rmSync(path, { force: true });
  const server = createServer((socket) => {
    socket.on("error", () => socket.destroy());
    readStatus().then(
      (status) => socket.end(JSON.stringify(status)),
      () => socket.destroy(),
    );
  });
  return server.listen(path, () => chmodSync(path, 0o600));
}

export async function readLocalStatus(core: AgentCore): Promise<LocalStatus> {
  const mesh = meshOf(core.routes.sections);
  const self = mesh?.nodes.find(({ nodeId }) => nodeId === core.nodeId);
  const gateways = await Promise.all(
    (mesh === undefined ? [] : gatewaysFor(mesh, core.nodeId)).map(async (gateway) => ({
      name: gateway.name,
      endpoint: `${gateway.endpoint.host}:${gateway.endpoint.port}`,
      hasAnswered: self !== undefined && (await answersDirectly(runOnHost, self, gateway)),
    })),
  );
  const { conditions, networkError } = await core.readNodeInfo();
  const problems = CONDITION_NAMES.flatMap((name) => {
    const condition = conditions?.[name];
    return condition === undefined ? [] : [describeCondition(name, condition)];
  });
  return {
    isConnected: core.isConnected && core.lease.isValid,
    site: mesh && edgeSiteOf(mesh, core.nodeId),
    gateways,
    problems: networkError === undefined ? problems : [...problems, `network: ${networkError}`],
  };
}

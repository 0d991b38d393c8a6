// Answers `davit status` and `davit volume use` on the node's own host. Somebody there can so find out why the node is
// offline, and start tasks that wait for their data, although no coordinator can be asked. Only root may connect.

import { chmodSync, rmSync } from "node:fs";
import { createServer, type Server, type Socket } from "node:net";
import { edgeSiteOf, gatewaysFor } from "#core/mesh/paths.ts";
import { CONDITION_NAMES, describeCondition } from "#core/model/nodes/node-conditions.ts";
import {
  type LocalStatus,
  STATUS_SOCKET_NAME,
  USE_VOLUME_SOCKET_NAME,
  type WaitingVolume,
} from "#core/protocol/local-status.ts";
import type { AgentCore } from "../control/agent-core.ts";
import { meshOf } from "../network/base/network-view.ts";
import { answersDirectly } from "../network/mesh/measure.ts";
import { runOnHost } from "../os/run-command.ts";

export function serveLocalCommands(runtimeDir: string, core: AgentCore): readonly Server[] {
  return [
    serveStatus(`${runtimeDir}/${STATUS_SOCKET_NAME}`, () => readLocalStatus(core)),
    serveVolumeUse(`${runtimeDir}/${USE_VOLUME_SOCKET_NAME}`, (volume) => core.dataConfirmation.use(volume)),
  ];
}

export function serveStatus(path: string, readStatus: () => Promise<LocalStatus>): Server {
  return listen(path, (socket) => {
    readStatus().then(
      (status) => socket.end(JSON.stringify(status)),
      () => socket.destroy(),
    );
  });
}

export function serveVolumeUse(path: string, use: (volume: string) => readonly WaitingVolume[]): Server {
  return listen(path, (socket) => {
    let text = "";
    socket.setEncoding("utf8").on("data", (chunk: string) => {
      text += chunk;
      if (text.endsWith("\n")) socket.end(JSON.stringify(use(text.trim())));
    });
  });
}

function listen(path: string, serve: (socket: Socket) => void): Server {
  rmSync(path, { force: true });
  const server = createServer((socket) => serve(socket.on("error", () => socket.destroy())));
  return server.listen(path, () => chmodSync(path, 0o600));
}

async function readLocalStatus(core: AgentCore): Promise<LocalStatus> {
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
    isConnected: core.hasCoordinator,
    site: mesh && edgeSiteOf(mesh, core.nodeId),
    gateways,
    waitingVolumes: core.dataConfirmation.waitingVolumes,
    problems: networkError === undefined ? problems : [...problems, `network: ${networkError}`],
  };
}

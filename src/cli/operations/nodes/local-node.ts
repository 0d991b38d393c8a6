// Handles commands on a host that is a node, but has no coordinator. There, `davit status` asks the node's agent
// whether it is connected, `davit volume use` ends a wait for data, and other commands say that they need a coordinator.

import { existsSync, readFileSync } from "node:fs";
import { createConnection } from "node:net";
import { dirname } from "node:path";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import {
  type LocalStatus,
  STATUS_SOCKET_NAME,
  USE_VOLUME_SOCKET_NAME,
  type WaitingVolume,
} from "#core/protocol/local-status.ts";
import { NODE_FILE, RUNTIME_DIR } from "#ssh/base/paths.ts";
import { parseNodeFile } from "#ssh/host-files/node-file.ts";
import { type CliContext, printInfo, printJson, printResult } from "../../base/context.ts";
import { EXIT } from "../../base/exit-codes.ts";

/** The agent waits two seconds for its gateways, and may wait for Docker. */
const ANSWER_TIMEOUT_MS = 20_000;
const AGENT_HINT = "see `systemctl status davit-agent` and journalctl -u davit-agent";

export type LocalNode = { readonly name: string; readonly runtimeDir: string };

export class NoLocalCoordinatorError extends DavitError {
  readonly nodeName: string;

  constructor(nodeName: string) {
    super("unavailable", `this machine is the node ${nodeName}, and davit finds no coordinator here`, {
      hint: "run the command on the coordinator's machine, or set DAVIT_HOST. `sudo davit status` shows whether this node is connected",
    });
    this.nodeName = nodeName;
  }
}

/** Throws if this machine is a node, and has no data directory of a coordinator at the default place. */
export function throwIfOnlyNode(defaultSocket: string, nodeFile: string): void {
  const name = existsSync(dirname(defaultSocket)) ? undefined : readNodeName(nodeFile);
  if (name !== undefined) throw new NoLocalCoordinatorError(name);
}

function readNodeName(nodeFile: string): string | undefined {
  return existsSync(nodeFile) ? parseNodeFile(readFileSync(nodeFile, "utf8"))?.nodeName : undefined;
}

/**
 * Returns this machine's node, if the error says that no coordinator answers here. That includes the coordinator's own
 * host while the coordinator is down.
 */
export function nodeWithoutCoordinator(context: CliContext, error: unknown): LocalNode | undefined {
  if (!(error instanceof DavitError) || error.code !== "unavailable" || context.cluster.current.host) return undefined;
  const name = readNodeName(NODE_FILE);
  return name === undefined ? undefined : { name, runtimeDir: RUNTIME_DIR };
}

/** Adds to the error of `davit status` on a coordinator's host, so it prints nothing if the agent does not answer. */
export async function showWaitingVolumes(context: CliContext, node: LocalNode): Promise<void> {
  const status = await askAgent<LocalStatus>(node, STATUS_SOCKET_NAME).catch(() => undefined);
  for (const line of renderWaitingVolumes(node.name, status?.waitingVolumes)) printInfo(context, line);
}

/** Lets the tasks that wait for this volume start. Returns false if none waits. */
export async function useLocalVolume(context: CliContext, node: LocalNode, volume: string): Promise<boolean> {
  const waits = await askAgent<readonly WaitingVolume[]>(node, USE_VOLUME_SOCKET_NAME, `${volume}\n`);
  const refused = waits.find(({ canUse }) => !canUse);
  if (refused !== undefined)
    throw new DavitError("conflict", `cannot use ${volume} on ${node.name}: ${refused.service} ${refused.reason}`, {
      hint: "start the coordinator, which runs the service on the newer data",
    });
  for (const service of new Set(waits.map((wait) => wait.service)))
    printResult(context, `${service} no longer waits, and uses the data on ${node.name}`);
  return waits.length > 0;
}

/** Prints whether this node is connected. The exit code is 5 if it is not. */
export async function showLocalNode(context: CliContext, node: LocalNode, json: boolean): Promise<void> {
  const { name } = node;
  const status = await askAgent<LocalStatus>(node, STATUS_SOCKET_NAME);
  // After a cut, the session and the lease last for a while.
  const isConnected = status.isConnected && !isCutOff(status);
  if (json) printJson(context, { node: name, ...status, isConnected });
  else printResult(context, renderLocalStatus(name, { ...status, isConnected }));
  if (!isConnected) context.process.exitCode = EXIT.unavailable;
}

async function askAgent<Answer>(
  { name, runtimeDir }: LocalNode,
  socketName: string,
  request?: string,
): Promise<Answer> {
  const socketPath = `${runtimeDir}/${socketName}`;
  try {
    return JSON.parse(await exchange(socketPath, request)) as Answer;
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code === "EACCES" || (process.getuid?.() !== 0 && !existsSync(socketPath)))
      throw new DavitError("forbidden", `cannot ask the agent of the node ${name}: only root may`, {
        hint: "run `sudo davit status`",
      });
    throw new DavitError("unavailable", `the agent of the node ${name} does not answer: ${reasonOf(cause)}`, {
      hint: AGENT_HINT,
      cause,
    });
  }
}

function exchange(socketPath: string, request: string | undefined): Promise<string> {
  return new Promise<string>((resolve, reject) => {
    let text = "";
    const socket = createConnection(socketPath).setEncoding("utf8");
    socket.setTimeout(ANSWER_TIMEOUT_MS, () => socket.destroy(new Error("it has not answered in time")));
    socket.on("data", (chunk: string) => (text += chunk)).once("error", reject);
    socket.once("close", () => (text === "" ? reject(new Error("it closed the connection")) : resolve(text)));
    if (request !== undefined) socket.write(request);
  });
}

function isCutOff({ site, gateways }: LocalStatus): boolean {
  return site !== undefined && !gateways.some(({ hasAnswered }) => hasAnswered);
}

function renderLocalStatus(name: string, status: LocalStatus): string {
  const { isConnected, site, gateways, problems } = status;
  const node = site === undefined ? `the node ${name}` : `the edge node ${name} in site ${site}`;
  return [
    `this machine is ${node}, and is ${isConnected ? "" : "not "}connected to the coordinator`,
    ...gateways.map(
      (gateway) =>
        `the gateway ${gateway.name} at ${gateway.endpoint} ${gateway.hasAnswered ? "answers" : "does not answer"}`,
    ),
    ...problems,
    ...renderWaitingVolumes(name, status.waitingVolumes),
    isConnected
      ? "for the cluster's status, run this command on the coordinator's machine, or set DAVIT_HOST"
      : `hint: ${adviceFor(name, status)}. Its containers keep running meanwhile`,
  ].join("\n");
}

function renderWaitingVolumes(node: string, volumes: readonly WaitingVolume[] = []): readonly string[] {
  const lines = volumes.map(({ name, service, reason, canUse }) => {
    const remedy = `\n  if no other node has used the volume since, run: \`sudo davit volume use ${name} --node ${node}\``;
    return `${service} ${reason}${canUse ? remedy : ""}`;
  });
  return [...new Set(lines)];
}

function adviceFor(name: string, status: LocalStatus): string {
  if (isCutOff(status))
    return `check this site's internet connection, and that it allows outgoing UDP to the gateways. If they were replaced or this node was removed, run \`davit node invite ${name}\` on the coordinator's machine, and \`davit join\` here`;
  return "check that this machine's SSH server and the coordinator are running. On the coordinator's machine, `davit node ls` shows why it does not connect";
}

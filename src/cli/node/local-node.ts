// Handles commands on a host that is a node, but has no coordinator. There, `davit status` asks the node's agent
// whether it is connected, and other commands say that they need a coordinator.

import { existsSync, readFileSync } from "node:fs";
import { createConnection } from "node:net";
import { dirname } from "node:path";
import { DavitError, reasonOf } from "../../core/model/errors.ts";
import type { LocalStatus } from "../../core/protocol/local-status.ts";
import { parseNodeFile } from "../../ssh/bootstrap/node-file.ts";
import { type CliContext, printJson, printResult } from "../context.ts";
import { EXIT } from "../exit-codes.ts";

/** The agent waits two seconds for its gateways, and may wait for Docker. */
const ANSWER_TIMEOUT_MS = 20_000;
const AGENT_HINT = "see systemctl status davit-agent and journalctl -u davit-agent";

export class NoLocalCoordinatorError extends DavitError {
  readonly nodeName: string;

  constructor(nodeName: string) {
    super("unavailable", `this machine is the node ${nodeName}, and davit finds no coordinator here`, {
      hint: "run the command on the coordinator's machine, or set DAVIT_HOST. sudo davit status shows whether this node is connected",
    });
    this.nodeName = nodeName;
  }
}

/** Throws if this machine is a node, and has no data directory of a coordinator at the default place. */
export function throwIfOnlyNode(defaultSocket: string, nodeFile: string): void {
  if (existsSync(dirname(defaultSocket)) || !existsSync(nodeFile)) return;
  const node = parseNodeFile(readFileSync(nodeFile, "utf8"));
  if (node !== undefined) throw new NoLocalCoordinatorError(node.nodeName);
}

/** Prints whether this node is connected. The exit code is 5 if it is not. */
export async function showLocalNode(
  context: CliContext,
  { name, socketPath, json }: { readonly name: string; readonly socketPath: string; readonly json: boolean },
): Promise<void> {
  const status = await askAgent(socketPath).catch((cause: unknown) => {
    if ((cause as NodeJS.ErrnoException).code === "EACCES" || (process.getuid?.() !== 0 && !existsSync(socketPath)))
      throw new DavitError("forbidden", `cannot ask the agent of the node ${name}: only root may`, {
        hint: "run sudo davit status",
      });
    throw new DavitError("unavailable", `the agent of the node ${name} does not answer: ${reasonOf(cause)}`, {
      hint: AGENT_HINT,
      cause,
    });
  });
  // After a cut, the session and the lease last for a while.
  const isConnected = status.isConnected && !isCutOff(status);
  if (json) printJson(context, { node: name, ...status, isConnected });
  else printResult(context, renderLocalStatus(name, { ...status, isConnected }));
  if (!isConnected) context.process.exitCode = EXIT.unavailable;
}

function askAgent(socketPath: string): Promise<LocalStatus> {
  return new Promise<string>((resolve, reject) => {
    let text = "";
    const socket = createConnection(socketPath).setEncoding("utf8");
    socket.setTimeout(ANSWER_TIMEOUT_MS, () => socket.destroy(new Error("it has not answered in time")));
    socket.on("data", (chunk: string) => (text += chunk)).once("error", reject);
    socket.once("close", () => (text === "" ? reject(new Error("it closed the connection")) : resolve(text)));
  }).then((text) => JSON.parse(text) as LocalStatus);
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
    isConnected
      ? "for the cluster's status, run this command on the coordinator's machine, or set DAVIT_HOST"
      : `hint: ${adviceFor(name, status)}. Its containers keep running meanwhile`,
  ].join("\n");
}

function adviceFor(name: string, status: LocalStatus): string {
  if (isCutOff(status))
    return `check this site's internet connection, and that it allows outgoing UDP to the gateways. If they were replaced or this node was removed, run davit node invite ${name} on the coordinator's machine, and davit join here`;
  return "check that this machine's SSH server and the coordinator are running. On the coordinator's machine, davit node ls shows why it does not connect";
}

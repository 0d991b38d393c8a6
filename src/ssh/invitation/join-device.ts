// Joins a device to a cluster as an edge node. It runs the checks and steps of any join in a shell on the device,
// registers with the coordinator, starts the mesh, and waits until the coordinator has connected through a gateway.
// Every step is idempotent, so an interrupted join can be run again.

import { DavitError } from "#core/base/errors.ts";
import { formatMeshEndpoint } from "#core/model/network/mesh-endpoint.ts";
import type { SshAddress } from "#core/model/records.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { AGENT_BINARY, NODE_FILE } from "../base/paths.ts";
import { lastLine } from "../base/script.ts";
import { createStepRunner, type StepOutcome, type StepProgress } from "../base/steps.ts";
import { REMOVAL_SERVICE_NAME } from "../host-files/removal.ts";
import { ensureAgentRunning } from "../install/agent.ts";
import { checkHost, installNode, type InstalledNode } from "../install/install-node.ts";
import type { HostFacts } from "../preflight/facts.ts";
import { ownAddressOf } from "../preflight/own-address.ts";
import type { CallCoordinator, Timers } from "./coordinator-calls.ts";
import type { JoinCalls } from "./messages.ts";

export type JoinDeviceInput = Timers & {
  /** A root shell on the device. */
  readonly shell: HostCommands;
  readonly call: CallCoordinator;
  /** Brings the agent's binary to the device. The outcome's value is true if the binary has changed. */
  readonly installBinary: (
    facts: HostFacts,
    reportProgress: (message: string) => void,
  ) => Promise<StepOutcome<boolean>>;
  /** Returns the host key of the SSH server on this port of the machine. */
  readonly readHostKey: (port: number) => Promise<string>;
  readonly takesOver: boolean;
  readonly report: (progress: StepProgress) => void;
};

type Cluster = JoinCalls["hello"]["reply"];
type Gateways = JoinCalls["register"]["reply"]["gateways"];

const POLL_INTERVAL_MS = 1_000;
/** WireGuard repeats a handshake every 5 s. The time also covers the start of the mesh on a slow device. */
const HANDSHAKE_POLLS = 45;
/** Each request waits up to 15 s. */
const STATUS_REQUESTS = 8;
/** `davit node rm` returns some seconds before the removal on an edge node has finished. */
const REMOVAL_POLLS = 60;

/** Resolves when the node is ready. Rejects with a DavitError. */
export async function joinDevice(input: JoinDeviceInput): Promise<Pick<Cluster, "nodeId" | "nodeName" | "site">> {
  const { shell, call, report, nowMs } = input;
  const steps = createStepRunner(report, nowMs);
  const cluster = await steps.run("connect", "ask the coordinator through a gateway", () => greet(input));
  if (cluster.isFinished) return cluster;
  const clockOffsetMs = cluster.nowMs - nowMs();
  const removedNodes = { ids: new Set(cluster.removedNodes.ids), volumes: cluster.removedNodes.volumes };
  const { facts, formerId, address, hostKey } = await steps.run(
    "preflight",
    "check the host",
    async (reportProgress) => {
      const { value, ...texts } = await checkHost(steps, reportProgress, {
        shell,
        context: preflightContextOf(cluster, input.takesOver),
        rootAccessErrors: [],
        wallNowMs: () => nowMs() + clockOffsetMs,
      });
      return { value: { ...value, ...(await findSshServer(input, value.facts)) }, ...texts };
    },
  );
  const node = await installNode(steps, {
    ...cluster,
    shell,
    facts,
    formerId,
    removedNodes,
    takesOver: input.takesOver,
    isEdgeNode: true,
    installBinary: () =>
      steps.run("agent", "install the agent", (reportProgress) => input.installBinary(facts, reportProgress)),
  });
  const { gateways, notes } = await steps.run("register", "register with the coordinator", () =>
    register(input, node, { address, hostKey, formerId }),
  );
  for (const message of notes) report({ step: "register", state: "done", message, elapsedMs: 0 });
  // The agent reads the mesh from its disk only when it starts.
  await steps.run("start", "start the agent", () => ensureAgentRunning(shell, facts, true));
  await steps.run("mesh", "connect to the gateways with WireGuard", () => waitForHandshake(input, gateways));
  const status = { hasReplacedAgent: cluster.isMember && node.hasNewBinary };
  await steps.run("ready", "wait until the coordinator has connected", () =>
    waitUntilReady(call, cluster.nodeName, status),
  );
  for (const { host, port } of await silentGateways(shell, gateways)) {
    const message = `the gateway ${formatMeshEndpoint({ host, port })} has not answered over UDP yet, so it cannot replace another`;
    report({ step: "mesh", state: "done", message, elapsedMs: 0 });
  }
  return cluster;
}

async function greet({ shell, call, sleep }: JoinDeviceInput): Promise<StepOutcome<Cluster>> {
  for (let pollsLeft = REMOVAL_POLLS; pollsLeft > 0; pollsLeft--) {
    if ((await shell.exec(["systemctl", "is-active", REMOVAL_SERVICE_NAME])).stdout.trim() !== "activating") break;
    await sleep(POLL_INTERVAL_MS);
  }
  const hasIdentity = (await shell.exec(["test", "-f", NODE_FILE, "-a", "-x", AGENT_BINARY])).exitCode === 0;
  const cluster = await call("hello", { agentKey: hasIdentity ? await runAgent(shell, "keygen") : undefined });
  const { nodeName, site, isFinished, isMember } = cluster;
  if (isFinished) return { value: cluster, message: `this device has already joined as ${nodeName}`, skipped: true };
  const message = isMember
    ? `this device is ${nodeName}, and keeps its ID and its data`
    : `this device is invited as ${nodeName}, in site ${site}`;
  return { value: cluster, message };
}

function preflightContextOf(cluster: Cluster, takesOver: boolean): Parameters<typeof checkHost>[2]["context"] {
  const { clusterId, addressPool, mesh, nodeId, nodeName, isMember } = cluster;
  return {
    clusterId,
    addressPool,
    mesh,
    takesOver,
    // The coordinator has refused the device if it is any other node.
    nodeNamesById: new Map(isMember ? [[nodeId, nodeName]] : []),
    removedNodeIds: new Set(cluster.removedNodes.ids),
    published: new Map(cluster.publishedPorts),
    isEdgeNode: true,
    host: "",
    sshAddress: "",
  };
}

/** The coordinator logs in to the device through the mesh, so the device needs an SSH server like any node. */
async function findSshServer(
  { readHostKey }: JoinDeviceInput,
  facts: HostFacts,
): Promise<{ readonly address: SshAddress; readonly hostKey: string }> {
  const host = ownAddressOf(facts);
  if (host === undefined)
    throw new DavitError("preflight_failed", "this machine cannot join: it has no address in its own network");
  const port = Number(facts.sshd["port"]?.[0] ?? 22);
  const hostKey = await readHostKey(port).catch((cause: unknown) => {
    throw new DavitError("preflight_failed", `this machine cannot join: no SSH server answers on 127.0.0.1:${port}`, {
      hint: "install and start one (`apt install openssh-server`; `systemctl enable --now ssh`), without a ListenAddress. The coordinator logs in through WireGuard, so the router needs no open port",
      cause,
    });
  });
  return { address: { host, port }, hostKey };
}

async function register(
  { shell, call }: JoinDeviceInput,
  { agentKey, volumeExistsByName, hasVolumesOfOtherCluster }: InstalledNode,
  {
    hostKey,
    ...host
  }: { readonly address: SshAddress; readonly hostKey: string; readonly formerId: string | undefined },
): Promise<StepOutcome<JoinCalls["register"]["reply"]>> {
  const keys = { hostKey, agentKey, meshKey: await runAgent(shell, "mesh-key") };
  const reply = await call("register", { ...host, keys, volumes: [...volumeExistsByName], hasVolumesOfOtherCluster });
  await runAgent(shell, "join-mesh", JSON.stringify(reply.mesh));
  return {
    value: reply,
    message: `the cluster knows this device; its address in the site is ${host.address.host}`,
    note: "",
  };
}

async function runAgent(shell: HostCommands, command: string, stdin = ""): Promise<string> {
  const { exitCode, stdout, stderr } = await shell.exec([AGENT_BINARY, "agent", command], { stdin });
  if (exitCode === 0) return stdout.trim();
  throw new DavitError("bootstrap_failed", `davit agent ${command} failed: ${lastLine(stderr)}`);
}

/** `wg` prints one line for each peer: its key, and the time of its last handshake or 0. */
async function silentGateways(shell: HostCommands, gateways: Gateways): Promise<Gateways> {
  const { stdout } = await shell.exec(["wg", "show", "davit-wg", "latest-handshakes"]);
  const lines = stdout.split("\n").map((line) => line.split("\t"));
  return gateways.filter(({ meshKey }) => !lines.some(([key, time]) => key === meshKey && Number(time) > 0));
}

async function waitForHandshake({ shell, sleep }: JoinDeviceInput, gateways: Gateways): Promise<StepOutcome<void>> {
  for (let pollsLeft = HANDSHAKE_POLLS; pollsLeft > 0; pollsLeft--) {
    if ((await silentGateways(shell, gateways)).length < gateways.length)
      return { value: undefined, message: "a gateway answers over WireGuard", note: "" };
    await sleep(POLL_INTERVAL_MS);
  }
  if ((await shell.exec(["wg", "show", "davit-wg"])).exitCode !== 0)
    throw new DavitError("bootstrap_failed", "cannot join: the agent could not start WireGuard", {
      hint: "see `journalctl -u davit-agent`, then run the same command again",
    });
  const addresses = gateways.map((gateway) => formatMeshEndpoint(gateway)).join(", ");
  throw new DavitError("unavailable", `cannot join: no gateway answers over UDP (${addresses})`, {
    hint: "allow outgoing UDP to that port in this site's firewall, and incoming UDP in the gateway's. The node then connects by itself. If the port is wrong, correct it with `davit node update NODE --gateway`, and run this command again",
  });
}

async function waitUntilReady(
  call: CallCoordinator,
  name: string,
  request: JoinCalls["status"]["request"],
): Promise<StepOutcome<void>> {
  for (let requestsLeft = STATUS_REQUESTS; ; requestsLeft--) {
    const { isReady, reason } = await call("status", request);
    if (isReady) return { value: undefined, message: `the coordinator has connected to ${name}`, note: "" };
    if (requestsLeft === 1)
      throw new DavitError("timeout", `${name} has joined, but is not ready: ${reason}`, {
        hint: "the coordinator keeps trying, and `davit node ls` shows when it succeeds. On this device, see `journalctl -u davit-agent -u ssh`",
      });
  }
}

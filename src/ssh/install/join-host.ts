// Joins one host to the cluster: connects, runs the preflight checks, installs Docker, authorizes the cluster's key,
// starts the agent, and connects to the agent with that key. Every step is idempotent, so an interrupted join can be
// run again.

import { DavitError } from "#core/base/errors.ts";
import type { HostData } from "#core/commands/nodes/add-node.ts";
import type { AgentFrame } from "#core/protocol/frames.ts";
import { type RateLimitWait, waitingForRateLimit } from "#ports/rate-limit.ts";
import { CONTROL_SOCKET, SSH_USER } from "../base/paths.ts";
import { type StepProgress, type StepRunner, createStepRunner } from "../base/steps.ts";
import { formatAddress, isLoopback } from "../base/target.ts";
import { connect, type Connection, type Hop, type KeepAlive } from "../connection/connection.ts";
import type { DialPolicy } from "../connection/dial-policy.ts";
import { dialSocket } from "../connection/dial.ts";
import { parseNodeFile } from "../host-files/node-file.ts";
import { openFrameStream } from "../links/frame-stream.ts";
import { type Architecture, architectureOfHost } from "../preflight/architecture.ts";
import { waitForCloudInit } from "../preflight/cloud-init.ts";
import type { HostFacts } from "../preflight/facts.ts";
import type { MeshSettings } from "../preflight/network-plan.ts";
import { type ChosenAddress, chooseOwnAddress } from "../preflight/own-address.ts";
import { SshHostShell } from "../shell/host-shell.ts";
import {
  connectAsUser,
  connectStep,
  USER_LOGIN_OPTIONS,
  openRootShell,
  type RootShell,
  type UserSshLogin,
} from "../shell/user-connection.ts";
import { ensureBinary, ensureAgentRunning } from "./agent.ts";
import type { CompressibleBinary } from "./binary.ts";
import { authorizeKeyOnJumpHosts, type PinnedHop } from "./hops.ts";
import { type CheckedHost, checkHost, installNode } from "./install-node.ts";
import { cloneSourceNameOf } from "./leftovers.ts";

export type JoinInput = {
  readonly request: UserSshLogin;
  readonly clusterId: string;
  readonly nodeId: string;
  /** Derives the node name from the host name. Returns a different name if the host name is taken or invalid. */
  readonly chooseNodeName: (hostName: string) => string;
  readonly addressPool: string;
  readonly mesh: MeshSettings;
  /** Maps each port that is published on every node ("tcp/8100") to the name of its service. */
  readonly servicesByPublishedPort: ReadonlyMap<string, string>;
  /** The host name or address at which other nodes reach the host, if it differs from the SSH address. */
  readonly meshHost?: string;
  /** The names of the nodes that others reach at an IPv6 address. */
  readonly ipv6NodeNames?: readonly string[];
  /** The names of the cluster's nodes, by ID. */
  readonly nodeNamesById: ReadonlyMap<string, string>;
  /**
   * `ids` lists the nodes that were connected when the join began. `isAlive` checks whether the connection to one of
   * them still works.
   */
  readonly connectedNodes?: { readonly ids: ReadonlySet<string>; readonly isAlive: (id: string) => Promise<boolean> };
  /** Called after the login, with the host key that the user has accepted. */
  readonly onHostKey?: (hostKey: string) => void;
  /** Called before the containers and files of an earlier membership are removed. Throws if the host cannot join anyway. */
  readonly checkCanJoin?: (hostKey: string) => void;
  /** The IDs of removed nodes, and the volumes that may still be on their hosts. Absent if there are none. */
  readonly removedNodes?: { readonly ids: ReadonlySet<string>; readonly volumes: readonly string[] };
  /** The token issuer's public keys, as JWK JSON. */
  readonly issuerKeys: readonly string[];
  /** The cluster's SSH key pair: an OpenSSH public key line and a PEM private key. */
  readonly clusterKey: { readonly publicKey: string; readonly privateKey: string };
  readonly binaryFor: (architecture: Architecture) => Promise<CompressibleBinary>;
  readonly dialPolicy: DialPolicy;
  /** Takes over the connection with the cluster's key, when the join is done with it. */
  readonly keepConnection: (connection: Connection) => void;
  /** The coordinator's wall clock, milliseconds since 1970. */
  readonly wallNowMs: () => number;
  /** A clock for durations, in milliseconds. */
  readonly monotonicNowMs: () => number;
  readonly report: (progress: StepProgress) => void;
};

export type JoinOutcome = HostData & {
  readonly nodeName: string;
  readonly address: ChosenAddress;
  readonly hostKey: string;
  /** The agent's public key, as JWK JSON. */
  readonly agentKey: string;
  /** The jump hosts and their host keys, to be stored with the node. */
  readonly jumpHosts: readonly PinnedHop[];
  readonly facts: HostFacts;
};

/**
 * How long to wait for the agent's first frame (the challenge). systemd has already reported the agent as ready.
 */
const CHALLENGE_TIMEOUT_MS = 15_000;
/**
 * At a user's first login, sshd answers nothing until systemd has started that user's session. On a slow host, this
 * competes with the agent's start, which has priority. This keep-alive allows two minutes.
 */
const FIRST_LOGIN_KEEP_ALIVE: KeepAlive = { intervalMs: 5_000, maxMissed: 23 };

/** Sets up a host as a node. Rejects with a DavitError: `ssh_failed`, `preflight_failed` or `bootstrap_failed`. */
export async function joinHost(input: JoinInput): Promise<JoinOutcome> {
  const steps = createStepRunner(input.report, input.monotonicNowMs);
  const connection = await connectStep(steps, input.request, () => connectAsUser(input.request, input.dialPolicy));
  input.onHostKey?.(connection.hostKey);
  let uploadConnection: Connection | undefined;
  try {
    const { root, facts, formerId: previousNodeId } = await preflightStep(steps, input, connection);
    // The upload uses its own connection, so that the upload does not delay all other commands.
    uploadConnection = await waitingForRateLimit(waitOf(input, "agent"), () =>
      connectAsUser(input.request, input.dialPolicy, connection),
    );
    const uploadShell = new SshHostShell(uploadConnection, root.options);
    const nodeName = input.chooseNodeName(facts.hostName);
    const {
      hasChanged,
      hasNewBinary: _hasNewBinary,
      ...node
    } = await installNode(steps, {
      ...input,
      shell: root.shell,
      facts,
      nodeName,
      formerId: previousNodeId,
      clusterKey: input.clusterKey.publicKey,
      takesOver: input.request.takeOver === true,
      installBinary: () =>
        steps.run("agent", "upload the agent", async (reportProgress) => {
          const binary = await input.binaryFor(architectureOfHost(facts));
          const reporter = { reportProgress, nowMs: input.monotonicNowMs };
          return await ensureBinary(uploadShell, facts.davitInstallation.binarySha256, binary, reporter);
        }),
    });
    await steps.run("start", "start the agent", () => ensureAgentRunning(root.shell, facts, hasChanged));
    const jumpHosts = await authorizeKeyOnJumpHosts(steps, connection.jumpConnections, input.clusterKey.publicKey);
    await steps.run("answer", "connect to the agent with the cluster's key", () =>
      verifyAgentConnection(input, connection.hostKey, jumpHosts),
    );
    const address = await addressStep(steps, input, facts, connection.hostKey);
    const outcome = { ...node, nodeName, address, hostKey: connection.hostKey, jumpHosts, facts };
    return previousNodeId === undefined ? outcome : { ...outcome, formerId: previousNodeId };
  } finally {
    uploadConnection?.close();
    connection.close();
  }
}

function waitOf({ report }: JoinInput, step: string): RateLimitWait {
  return { sleep: Bun.sleep, onWait: (message) => report({ step, state: "started", message, elapsedMs: 0 }) };
}

function preflightStep(
  steps: StepRunner,
  input: JoinInput,
  connection: Connection,
): Promise<CheckedHost & { readonly root: RootShell }> {
  const { clusterId, addressPool, mesh, servicesByPublishedPort, nodeNamesById, removedNodes, request } = input;
  const membership = {
    clusterId,
    nodeNamesById,
    connectedNodeIds: input.connectedNodes?.ids ?? new Set<string>(),
    removedNodeIds: removedNodes?.ids ?? new Set(),
    takesOver: request.takeOver === true,
  };
  const host = input.meshHost ?? request.host;
  return steps.run("preflight", "check the host", async (reportProgress) => {
    const root = await openRootShell(connection, request.sudoPassword);
    if (root.problems.length === 0) await waitForCloudInit(root.shell, request.host, reportProgress);
    const { value, ...texts } = await checkHost(steps, reportProgress, {
      shell: root.shell,
      context: {
        ...membership,
        addressPool,
        mesh,
        published: servicesByPublishedPort,
        ipv6NodeNames: input.ipv6NodeNames,
        host,
        sshAddress: formatAddress(request),
      },
      rootAccessErrors: root.problems,
      wallNowMs: input.wallNowMs,
      beforeRemoval: async (facts) => {
        if (cloneSourceNameOf(facts, membership) !== undefined) await confirmClone(input, facts);
        input.checkCanJoin?.(connection.hostKey);
      },
    });
    return { value: { ...value, root }, ...texts };
  });
}

/**
 * Confirms that the host is a clone of a node, and throws otherwise. The host has that node's identity, so it is either
 * a clone or the node itself. It is a clone only if the connection to the original node still works. A node that has
 * just rebooted looks like a clone until its old connection times out, but it must not get a new identity.
 */
async function confirmClone({ connectedNodes, request }: JoinInput, facts: HostFacts): Promise<void> {
  const node = parseNodeFile(facts.davitInstallation.nodeFileText);
  if (node !== undefined && (await connectedNodes?.isAlive(node.nodeId)) === true) return;
  throw new DavitError(
    "unavailable",
    `cannot tell whether ${request.host} is an existing node or a clone of it: the node has just disconnected`,
    {
      hint: "nothing was changed; run the same command again",
    },
  );
}

/**
 * Replaces a loopback address with the host's own address. A loopback address behind a jump host is kept, because it
 * refers to the jump host.
 */
async function addressStep(
  steps: StepRunner,
  input: JoinInput,
  facts: HostFacts,
  hostKey: string,
): Promise<ChosenAddress> {
  const { request } = input;
  if (!isLoopback(request.host) || request.jump.length > 0) return { host: request.host };
  const isAgentReachableAt = (host: string): Promise<boolean> =>
    verifyAgentConnection({ ...input, request: { ...request, host } }, hostKey, []).then(
      () => true,
      () => false,
    );
  return await steps.run("address", "find the host's own address", () =>
    chooseOwnAddress(request.host, facts, isAgentReachableAt),
  );
}

/**
 * Verifies the join by opening the control stream as the coordinator will: with the cluster's key and the host keys
 * that were accepted earlier in this join.
 */
async function verifyAgentConnection(
  input: JoinInput,
  hostKey: string,
  jumpHosts: readonly PinnedHop[],
): Promise<{ readonly value: void; readonly message: string }> {
  const { request, clusterKey } = input;
  const credentials = { identities: [clusterKey.privateKey] };
  const jumpHops = jumpHosts.map(({ hostKey: key, ...target }): Hop => ({
    target,
    credentials,
    hostKeyRule: { kind: "pinned", hostKey: key },
  }));
  const nodeHop: Hop = {
    target: { user: SSH_USER, host: request.host, port: request.port },
    credentials,
    hostKeyRule: { kind: "pinned", hostKey },
  };
  const [first, ...rest] = [...jumpHops, nodeHop];
  const connection = await waitingForRateLimit(waitOf(input, "answer"), () =>
    connect([first ?? nodeHop, ...rest], {
      dialPolicy: input.dialPolicy,
      ...USER_LOGIN_OPTIONS,
      keepAlive: FIRST_LOGIN_KEEP_ALIVE,
    }),
  );
  try {
    const frame = await readFirstFrame(connection);
    if (frame.type !== "challenge")
      throw new DavitError(
        "bootstrap_failed",
        `the agent on ${connection.target.host} sent an unexpected frame: ${frame.type}`,
      );
    if (frame.nodeId !== input.nodeId) {
      throw new DavitError(
        "bootstrap_failed",
        `the agent on ${connection.target.host} belongs to another node: ${frame.nodeId}`,
        { hint: "run the same command again" },
      );
    }
    input.keepConnection(connection);
    return { value: undefined, message: `connected to agent ${frame.agentVersion}` };
  } catch (error) {
    connection.close();
    throw error;
  }
}

async function readFirstFrame(connection: Connection): Promise<AgentFrame> {
  const stream = openFrameStream(await dialSocket(connection, CONTROL_SOCKET), connection.closed);
  let timer: ReturnType<typeof setTimeout> | undefined;
  try {
    return await new Promise<AgentFrame>((resolve, reject) => {
      const fail = (reason: string): void =>
        reject(
          new DavitError("bootstrap_failed", `cannot connect to the agent on ${connection.target.host}: ${reason}`, {
            hint: "see `journalctl -u davit-agent` on the host",
          }),
        );
      timer = setTimeout(() => fail(`no answer within ${CHALLENGE_TIMEOUT_MS / 1000} s`), CHALLENGE_TIMEOUT_MS);
      stream.onClose(fail);
      stream.onFrame(resolve);
    });
  } finally {
    clearTimeout(timer);
    stream.close("connection check finished");
  }
}

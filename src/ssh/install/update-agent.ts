// Installs another davit version on an existing node: updates the agent's files and binary, and restarts it. Containers
// keep running.

import type { NodeLogin } from "#contract/nodes/nodes.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { Node } from "#core/model/records.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { type StepOutcome, type StepProgress, createStepRunner } from "../base/steps.ts";
import { TRANSFER_KEEP_ALIVE, connect, type Hop } from "../connection/connection.ts";
import type { DialPolicy } from "../connection/dial-policy.ts";
import { type Architecture, architectureOfHost } from "../preflight/architecture.ts";
import type { HostFacts } from "../preflight/facts.ts";
import { planToolInstallation } from "../preflight/network-plan.ts";
import { USER_LOGIN_OPTIONS, openRootShell } from "../shell/user-connection.ts";
import { ensureSshAccess } from "./access.ts";
import { ensureBinary, ensureBinaryInPieces, ensureCommonFiles, ensureAgentRunning } from "./agent.ts";
import type { CompressibleBinary } from "./binary.ts";
import { ensureEngine } from "./engine.ts";
import { gatherFacts } from "./preflight.ts";

export type UpdateInput = {
  /** A shell with root access to the node. */
  readonly shell: HostCommands;
  /** True if the shell runs inside the agent, so that restarting the agent kills it. */
  readonly isInsideAgent: boolean;
  readonly hasSlowLink?: boolean;
  readonly binaryFor: (architecture: Architecture) => Promise<CompressibleBinary>;
  /** The cluster's public key, as an OpenSSH line. */
  readonly clusterKey: string;
  /** A clock for durations, in milliseconds. */
  readonly nowMs: () => number;
  readonly report: (progress: StepProgress) => void;
};

/**
 * Returns whether the agent was restarted, and the hash of the binary that it should now run. Rejects with `ssh_failed`
 * or `bootstrap_failed`.
 */
export async function updateAgent(
  input: UpdateInput,
): Promise<{ readonly wasRestarted: boolean; readonly sha256: string }> {
  const { shell, isInsideAgent } = input;
  const steps = createStepRunner(input.report, input.nowMs);
  const facts = await gatherFacts(shell, true);
  if (facts.davitInstallation.nodeFileText === "") {
    throw new DavitError("bootstrap_failed", `cannot update the agent on ${shell.target}: the host is not a node`, {
      hint: `add it first: \`davit node add ${shell.target}\``,
    });
  }
  const binary = await input.binaryFor(architectureOfHost(facts));
  await steps.run("engine", "install the agent's dependencies", (reportProgress) =>
    ensureDependencies(shell, facts, reportProgress),
  );
  const changedFiles = await steps.run("files", "write the agent's files", () => ensureCommonFiles(shell));
  // The authorized_keys line refers to one of the files written above, so this step comes after them.
  await steps.run("access", "allow logins with the cluster's key", () =>
    ensureSshAccess(shell, facts, input.clusterKey),
  );
  const upload = input.hasSlowLink === true ? ensureBinaryInPieces : ensureBinary;
  const wasUploaded = await steps.run("agent", "upload the agent", (reportProgress) =>
    upload(shell, facts.davitInstallation.binarySha256, binary, { reportProgress, nowMs: input.nowMs }),
  );
  const wasRestarted = await steps.run("start", "restart the agent", () =>
    ensureAgentRunning(shell, facts, wasUploaded || changedFiles.length > 0, isInsideAgent),
  );
  return { wasRestarted, sha256: binary.sha256 };
}

/**
 * Installs the agent's missing dependencies. If only rsync is missing and cannot be installed (for example without a
 * package mirror), the upgrade continues with a warning, because the node has worked without it so far.
 */
export async function ensureDependencies(
  shell: HostCommands,
  facts: HostFacts,
  reportProgress: (message: string) => void,
): Promise<StepOutcome<void>> {
  try {
    return await ensureEngine(shell, facts, reportProgress);
  } catch (error) {
    const lacksOnlyRsync =
      facts.docker.active && planToolInstallation({ ...facts, tools: [...facts.tools, "rsync"] }).kind === "present";
    if (!lacksOnlyRsync) throw error;
    return {
      value: undefined,
      message: `${reasonOf(error)}. Install rsync later: moves and copies of volumes need it`,
    };
  }
}

/**
 * Logs in to a node as a user with root access. Uses the jump hosts and host keys that were stored when the node
 * joined.
 */
export async function openNodeAsRoot(
  node: Pick<Node, "address" | "hostKey" | "jump">,
  login: NodeLogin,
  clusterPrivateKey: string,
  dialPolicy: DialPolicy,
): Promise<{ readonly shell: HostCommands; readonly close: () => void }> {
  const { user, sudoPassword, ...credentials } = login;
  const jumpHops = node.jump.map(({ hostKey, ...target }): Hop => ({
    target,
    credentials: { identities: [clusterPrivateKey] },
    hostKeyRule: { kind: "pinned", hostKey },
  }));
  const nodeHop: Hop = {
    target: { user, ...node.address },
    credentials,
    hostKeyRule: { kind: "pinned", hostKey: node.hostKey },
  };
  const [first, ...rest] = [...jumpHops, nodeHop];
  const connection = await connect([first, ...rest], {
    dialPolicy,
    keepAlive: TRANSFER_KEEP_ALIVE,
    ...USER_LOGIN_OPTIONS,
  });
  try {
    const { shell, problems } = await openRootShell(connection, sudoPassword);
    const [problem] = problems;
    if (problem !== undefined) throw problem;
    return { shell, close: () => connection.close() };
  } catch (error) {
    connection.close();
    throw error;
  }
}

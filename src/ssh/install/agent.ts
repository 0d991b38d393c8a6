// Installs the agent on a host that joins the cluster: uploads the binary, writes the configuration and unit files, and
// starts the agent. The binary is uploaded compressed, in parallel with the package installation.

import { DavitError } from "#core/base/errors.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import {
  AGENT_BINARY,
  DOCKER_DROP_IN_FILE,
  ISSUERS_FILE,
  NEEDRESTART_CONFIG_FILE,
  NEEDRESTART_INGRESS_FILE,
  NODE_FILE,
  SESSION_DROP_IN_FILE,
  STOP_CONTAINERS_FILE,
  AGENT_UNIT_NAME,
  UNIT_FILE,
} from "../base/paths.ts";
import { type HostFile, scriptArgv, withVariables, lastLine } from "../base/script.ts";
import type { StepOutcome } from "../base/steps.ts";
import {
  REMOVAL_SCRIPT_FILE,
  REMOVAL_SCRIPT,
  REMOVAL_SERVICE_FILE,
  REMOVAL_SERVICE_UNIT,
  REMOVAL_SOCKET_FILE,
  REMOVAL_SOCKET_UNIT,
} from "../host-files/removal.ts";
import {
  AGENT_UNIT,
  DOCKER_DROP_IN,
  NEEDRESTART_CONFIG,
  NEEDRESTART_INGRESS_SCRIPT,
  SESSIONS_DROP_IN,
  SSH_COMMAND_FILE,
} from "../host-files/units.ts";
import writeFilesScript from "../host-files/write-files.sh" with { type: "text" };
import type { HostFacts } from "../preflight/facts.ts";
import { SSH_COMMAND_SCRIPT } from "./access.ts";
import { uploadInPieces } from "./binary-pieces.ts";
import { type CompressibleBinary, installBinaryFrom, uploadBinary } from "./binary.ts";
import { shareAgentBinary } from "./share-binary.ts";
import startAgentScript from "./start-agent.sh" with { type: "text" };
import stopContainersScript from "./stop-containers.sh" with { type: "text" };

/**
 * Timeout for starting the agent. It allows for a rollback: a hung agent times out after a minute, and then the
 * previous binary is started.
 */
const START_TIMEOUT_MS = 180_000;

/** Minimum interval between progress messages during an upload. */
const PROGRESS_INTERVAL_MS = 1_000;

export type UploadReporter = {
  /** Reports a progress message. */
  readonly reportProgress: (message: string) => void;
  /** A clock for durations, in milliseconds. */
  readonly nowMs: () => number;
};

/** Uploads the agent binary unless the host already has it. The outcome's value is true if it was uploaded. */
export async function ensureBinary(
  shell: HostCommands,
  installedSha256: string,
  { sha256, compress }: CompressibleBinary,
  { reportProgress, nowMs }: UploadReporter,
): Promise<StepOutcome<boolean>> {
  if (installedSha256 === sha256) return binaryIsCurrent(sha256);
  reportProgress("compress the agent's binary (only once for all hosts)");
  const gz = await compress();
  const startMs = nowMs();
  let lastProgressAtMs = startMs;
  const formatSpeed = (bytes: number): string =>
    `${formatMegabytes((bytes * 1_000) / Math.max(1, nowMs() - startMs))}/s`;
  reportProgress(`upload the agent: ${formatMegabytes(gz.length)}`);
  await uploadBinary(
    shell,
    AGENT_BINARY,
    { gz, sha256 },
    {
      onSent: (bytes) => {
        if (nowMs() - lastProgressAtMs < PROGRESS_INTERVAL_MS) return;
        lastProgressAtMs = nowMs();
        reportProgress(
          `upload the agent: ${(bytes / 1e6).toFixed(1)} of ${formatMegabytes(gz.length)}, ${formatSpeed(bytes)}`,
        );
      },
    },
  );
  return { value: true, message: `uploaded the agent (${formatMegabytes(gz.length)}, ${formatSpeed(gz.length)})` };
}

/** Like `ensureBinary`, for a binary that is already on the host, at another path. */
export async function ensureBinaryFromFile(
  shell: HostCommands,
  facts: HostFacts,
  source: string,
  sha256: string,
): Promise<StepOutcome<boolean>> {
  if (facts.davitInstallation.binarySha256 === sha256) return binaryIsCurrent(sha256);
  await installBinaryFrom(shell, AGENT_BINARY, source, sha256);
  return { value: true, message: `copied ${source} to ${AGENT_BINARY}` };
}

/** Like `ensureBinary`, for a slow link. `binary.path` is the uncompressed file on this machine. */
export async function ensureBinaryInPieces(
  shell: HostCommands,
  installedSha256: string,
  binary: { readonly path: string; readonly sha256: string },
  { reportProgress }: UploadReporter,
): Promise<StepOutcome<boolean>> {
  if (installedSha256 === binary.sha256) return binaryIsCurrent(binary.sha256);
  const sentBytes = await uploadInPieces(shell, AGENT_BINARY, binary, ({ sentCount, totalCount, sentBytes: bytes }) =>
    reportProgress(`upload the agent: ${sentCount} of ${totalCount} changed pieces, ${formatMegabytes(bytes)}`),
  );
  return { value: true, message: `uploaded the changed pieces of the agent (${formatMegabytes(sentBytes)})` };
}

function binaryIsCurrent(sha256: string): StepOutcome<boolean> {
  return { value: false, message: `the agent is current (${sha256.slice(0, 12)})`, skipped: true };
}

function formatMegabytes(bytes: number): string {
  return `${(bytes / 1e6).toFixed(1)} MB`;
}

export type AgentConfig = {
  readonly clusterId: string;
  readonly nodeId: string;
  readonly nodeName: string;
  /** The previous node ID, if the host was a node that has since been removed. */
  readonly formerId?: string | undefined;
  /** An edge node reports its removal before it leaves the mesh: see remove.sh. */
  readonly isEdgeNode?: boolean;
  /** The token issuer's public keys, as JWK JSON. */
  readonly issuerKeys: readonly string[];
};

/** Returns the files to write on a node, in write order. */
export function agentFiles(config: AgentConfig): readonly HostFile[] {
  const { clusterId, nodeId, nodeName, formerId, isEdgeNode } = config;
  const issuers = config.issuerKeys.map((key): unknown => JSON.parse(key));
  return [
    {
      path: NODE_FILE,
      mode: 0o644,
      content: `${JSON.stringify({ nodeId, nodeName, clusterId, formerId, isEdgeNode })}\n`,
    },
    { path: ISSUERS_FILE, mode: 0o644, content: `${JSON.stringify(issuers)}\n` },
    ...COMMON_FILES,
  ];
}

/** Files that are identical on every node. */
const COMMON_FILES: readonly HostFile[] = [
  { path: UNIT_FILE, mode: 0o644, content: AGENT_UNIT },
  { path: SESSION_DROP_IN_FILE, mode: 0o644, content: SESSIONS_DROP_IN },
  { path: STOP_CONTAINERS_FILE, mode: 0o644, content: stopContainersScript },
  { path: DOCKER_DROP_IN_FILE, mode: 0o644, content: DOCKER_DROP_IN },
  { path: NEEDRESTART_CONFIG_FILE, mode: 0o644, content: NEEDRESTART_CONFIG },
  { path: NEEDRESTART_INGRESS_FILE, mode: 0o755, content: NEEDRESTART_INGRESS_SCRIPT },
  { path: SSH_COMMAND_FILE, mode: 0o644, content: SSH_COMMAND_SCRIPT },
  { path: REMOVAL_SCRIPT_FILE, mode: 0o755, content: REMOVAL_SCRIPT },
  { path: REMOVAL_SERVICE_FILE, mode: 0o644, content: REMOVAL_SERVICE_UNIT },
  { path: REMOVAL_SOCKET_FILE, mode: 0o644, content: REMOVAL_SOCKET_UNIT },
];

export type WrittenFiles = { readonly agentKey: string; readonly changedPaths: readonly string[] };

/** Writes the files that differ, generates the agent's key pair if it is missing, and returns the public key. */
export async function ensureFiles(shell: HostCommands, config: AgentConfig): Promise<StepOutcome<WrittenFiles>> {
  const stdin = toScriptInput(agentFiles(config));
  const result = await shell.exec(scriptArgv("davit-files", writeFilesScript, AGENT_BINARY), { root: true, stdin });
  const lines = result.stdout.split("\n");
  const agentKey =
    lines
      .find((line) => line.startsWith("key "))
      ?.slice("key ".length)
      .trim() ?? "";
  if (result.exitCode !== 0 || !isPublicJwk(agentKey)) {
    throw new DavitError(
      "bootstrap_failed",
      `cannot write the agent's files on ${shell.target}: ${lastLine(result.stderr || result.stdout)}`,
      {
        hint: `try again; \`${AGENT_BINARY} agent keygen\` on the host shows more`,
      },
    );
  }
  const changedPaths = parseChangedPaths(result.stdout);
  const message = changedPaths.length === 0 ? "the agent's files and its key exist" : describeChanged(changedPaths);
  return { value: { agentKey, changedPaths }, message, skipped: changedPaths.length === 0 };
}

/** Updates the files that are identical on every node to this davit version. Returns the paths that changed. */
export function ensureCommonFiles(shell: HostCommands): Promise<StepOutcome<readonly string[]>> {
  return writeFiles(shell, COMMON_FILES);
}

/** Writes the files that differ, and returns their paths. */
export async function writeFiles(
  shell: HostCommands,
  files: readonly HostFile[],
): Promise<StepOutcome<readonly string[]>> {
  const result = await shell.exec(scriptArgv("davit-files", writeFilesScript), {
    root: true,
    stdin: toScriptInput(files),
  });
  if (result.exitCode !== 0)
    throw new DavitError(
      "bootstrap_failed",
      `cannot write the agent's files on ${shell.target}: ${lastLine(result.stderr)}`,
    );
  const changed = parseChangedPaths(result.stdout);
  const message = changed.length === 0 ? "the agent's files are up to date" : describeChanged(changed);
  return { value: changed, message, skipped: changed.length === 0 };
}

/** Describes the changed files. It names only their folders, which is enough to find them. */
function describeChanged(paths: readonly string[]): string {
  const folders = new Set(paths.map((path) => path.slice(0, path.lastIndexOf("/"))));
  return `wrote ${paths.length === 1 ? "1 file" : `${paths.length} files`} in ${[...folders].join(", ")}`;
}

/** Formats files as the input of write-files.sh. Each line has the path, the octal mode and the base64 content. */
export function toScriptInput(files: readonly HostFile[]): string {
  return files
    .map(({ path, mode, content }) => `${path} ${mode.toString(8)} ${Buffer.from(content).toString("base64")}\n`)
    .join("");
}

function parseChangedPaths(output: string): readonly string[] {
  const lines = output.split("\n").filter((line) => line.startsWith("changed "));
  return lines.map((line) => line.slice("changed ".length));
}

function isPublicJwk(text: string): boolean {
  try {
    const key: unknown = JSON.parse(text);
    return typeof key === "object" && key !== null && "kty" in key && key.kty === "OKP" && "x" in key && !("d" in key);
  } catch {
    return false;
  }
}

const START_SCRIPT = withVariables(startAgentScript, { AGENT_BINARY, UNIT: AGENT_UNIT_NAME });

/**
 * Enables and starts the agent's systemd unit. Restarts the agent if its binary or files changed. Resolves when the
 * agent reports that it is ready. `isInsideAgent` means that the shell runs inside the agent, so a restart would kill
 * the shell. In that case the script runs detached, and the function resolves before the restart.
 */
export async function ensureAgentRunning(
  shell: HostCommands,
  facts: HostFacts,
  hasInstallationChanged: boolean,
  isInsideAgent = false,
): Promise<StepOutcome<boolean>> {
  const { coordinatorBinary, unitActive, unitNeedsRestart } = facts.davitInstallation;
  const wasLinked = await shareAgentBinary(shell, coordinatorBinary);
  if (!hasInstallationChanged && !wasLinked && unitActive && !unitNeedsRestart)
    return { value: false, message: "the agent is running", skipped: true };
  const verb = unitActive ? "restart" : "start";
  const detachPrefix = isInsideAgent ? ["systemd-run", "--quiet", "--collect", "--no-block"] : [];
  const result = await shell.exec([...detachPrefix, ...scriptArgv("davit-start", START_SCRIPT, verb)], {
    root: true,
    timeoutMs: START_TIMEOUT_MS,
  });
  if (result.exitCode === 0)
    return {
      value: true,
      message:
        verb === "start"
          ? "the agent is running and starts at boot"
          : "the agent was restarted; containers kept running",
    };
  const journal = await shell.exec(["journalctl", "-u", AGENT_UNIT_NAME, "-n", "15", "-o", "cat", "--no-pager"], {
    root: true,
  });
  throw new DavitError("bootstrap_failed", `cannot start the agent on ${shell.target}: ${lastLine(result.stderr)}`, {
    hint: `see \`journalctl -u ${AGENT_UNIT_NAME}\` on the host, then run the same command again`,
    details: journal.stdout
      .trim()
      .split("\n")
      .map((message) => ({ where: AGENT_UNIT_NAME, message })),
  });
}

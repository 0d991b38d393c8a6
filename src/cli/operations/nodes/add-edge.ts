// Implements `davit node add --edge`. The coordinator cannot reach a device behind NAT, so this machine does the work of
// `davit node invite` and `davit join`: it runs the steps over its own SSH connection to the device, uploads the binary,
// and carries the device's requests to a gateway.

import type { DavitClient } from "#client/types.ts";
import type { JoinProgress, JoinRequest, NodeView } from "#contract/nodes/nodes.ts";
import { DavitError } from "#core/base/errors.ts";
import { nodeNameOfHost } from "#core/commands/nodes/add-node.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { NODE_FILE } from "#ssh/base/paths.ts";
import { createStepRunner } from "#ssh/base/steps.ts";
import type { UserRoute } from "#ssh/config/resolve.ts";
import { parseNodeFile } from "#ssh/host-files/node-file.ts";
import { ensureBinary } from "#ssh/install/agent.ts";
import { compressBinary, type CompressibleBinary, hashOfFile } from "#ssh/install/binary.ts";
import { createCoordinatorCalls } from "#ssh/invitation/coordinator-calls.ts";
import { joinDevice } from "#ssh/invitation/join-device.ts";
import { decodeToken } from "#ssh/invitation/token.ts";
import type { AskPassphrase } from "#ssh/keys/keyring.ts";
import { type Architecture, architectureOfHost } from "#ssh/preflight/architecture.ts";
import { connectStep, openRootShell } from "#ssh/shell/user-connection.ts";
import { userLoginsOf } from "#ssh/shell/user-logins.ts";
import { type CliContext, delay } from "../../base/context.ts";
import { findBinary } from "../install/binaries.ts";

export type EdgeJoin = {
  readonly request: JoinRequest;
  readonly route: UserRoute;
  readonly askPassphrase: AskPassphrase;
  readonly site: string | undefined;
  readonly report: (progress: JoinProgress) => void;
  readonly signal: AbortSignal;
};

/** Resolves when the node is ready. After a failure, another call continues where this one stopped. */
export async function addEdgeNode(
  context: CliContext,
  { request, route, askPassphrase, site, report, signal }: EdgeJoin,
): Promise<NodeView> {
  const [client, { nowMs }] = [await context.client(), context];
  const connection = await connectStep(createStepRunner(report, nowMs), request, () =>
    userLoginsOf(context.env).connect(route, { ...request, askPassphrase }),
  );
  signal.addEventListener("abort", () => connection.close(), { once: true });
  try {
    const shell = await rootShellOf(connection, request.sudoPassword);
    const name = request.name ?? (await chooseName(shell, await client("GET /v1/nodes")));
    const invitation = await client("POST /v1/node-invitations", {
      body: { name, ...(site !== undefined && { site }) },
    });
    const sleep = async (delayMs: number): Promise<void> => {
      await delay(context, delayMs, signal);
      signal.throwIfAborted();
    };
    const { nodeId } = await joinDevice({
      nowMs,
      sleep,
      shell,
      call: createCoordinatorCalls(decodeToken(invitation.token), { nowMs, sleep }),
      installBinary: async (facts, reportProgress) => {
        const binary = await binaryFor(architectureOfHost(facts), context.cwd);
        return await ensureBinary(shell, facts.davitInstallation.binarySha256, binary, { reportProgress, nowMs });
      },
      readHostKey: async () => connection.hostKey,
      takesOver: request.takeOver === true,
      report: (progress) => {
        signal.throwIfAborted();
        report(progress);
      },
    }).catch((error: unknown) => revokeAndThrow(client, name, error));
    return await client("PATCH /v1/nodes/{ref}", { ref: nodeId, body: { labels: request.labels ?? {} } });
  } finally {
    connection.close();
  }
}

async function rootShellOf(...args: Parameters<typeof openRootShell>): Promise<HostCommands> {
  const { shell, problems } = await openRootShell(...args);
  if (problems[0] !== undefined) throw problems[0];
  return { target: shell.target, exec: (argv, options) => shell.exec(argv, { ...options, root: true }) };
}

/** A device that is a node already keeps its name. Many devices have the same host name, which then is no default. */
export async function chooseName(
  shell: HostCommands,
  nodes: readonly Pick<NodeView, "id" | "name">[],
): Promise<string> {
  const { nodeId } = parseNodeFile((await shell.exec(["cat", NODE_FILE])).stdout) ?? {};
  const ownNode = nodes.find(({ id }) => id === nodeId);
  if (ownNode !== undefined) return ownNode.name;
  const name = nodeNameOfHost((await shell.exec(["uname", "-n"])).stdout.trim());
  if (!nodes.some((node) => node.name === name)) return name;
  throw new DavitError("already_exists", `cannot add ${shell.target}: another node has its host name, ${name}`, {
    hint: "choose a name with --name",
  });
}

async function binaryFor(architecture: Architecture, cwd: string): Promise<CompressibleBinary> {
  // Without a build, the running program is Bun.
  const path = import.meta.url.startsWith("file:///$bunfs/") ? findBinary(architecture, undefined, cwd) : undefined;
  if (path === undefined)
    throw new DavitError("not_found", `cannot find davit for linux-${architecture} on this machine`, {
      hint: `put davit-linux-${architecture} of the same release beside this binary, then run the same command again`,
    });
  return { path, sha256: await hashOfFile(path), compress: async () => (await compressBinary(path)).gz };
}

/** Nobody else has the token. An invitation that the device has used cannot be revoked, and needs no revoking. */
async function revokeAndThrow(client: DavitClient, name: string, error: unknown): Promise<never> {
  await client("DELETE /v1/node-invitations/{name}", { name }).catch(() => undefined);
  throw error;
}

// Implements `davit token create --ssh`: creates a token and an SSH key for it, and lets that key run `davit relay` on
// the coordinators' hosts. The secret is handed out only after it has worked on each of them.

import { createClient } from "#client/client.ts";
import type { TokenCreated, TokenRequest } from "#contract/access/access.ts";
import type { NodeView } from "#contract/nodes/nodes.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { type RateLimitWait, waitingForRateLimit } from "#ports/rate-limit.ts";
import { createKeyPair } from "#ssh/base/key-pair.ts";
import { SSH_USER } from "#ssh/base/paths.ts";
import { formatTarget } from "#ssh/base/target.ts";
import { formatKnownHostsLine } from "#ssh/config/known-hosts.ts";
import { resolveOptionsOf, resolveRoute, type UserRoute } from "#ssh/config/resolve.ts";
import { parseNodeFile } from "#ssh/host-files/node-file.ts";
import { authorizedKeysPath } from "#ssh/install/access.ts";
import { hashOfFile } from "#ssh/install/binary.ts";
import { gatherFacts } from "#ssh/install/preflight.ts";
import { authorizeTokenKey } from "#ssh/install/token-keys.ts";
import { architectureOf } from "#ssh/preflight/architecture.ts";
import { connectWithUserFiles, openRelay, openUserRootShell } from "#ssh/shell/user-shell.ts";
import packageJson from "../../../../package.json" with { type: "json" };
import { type CliContext, type CoordinatorHost, delay, printInfo } from "../../base/context.ts";
import { addressesOf, type CoordinatorAddress } from "../../connection/connect.ts";
import { DEFAULT_CONTEXT } from "../../connection/saved-contexts.ts";
import { findBinary } from "../install/binaries.ts";
import { type CoordinatorInstallation, inspectCoordinator } from "../install/coordinator-host.ts";
import { uploadOtherArchitectures } from "../install/other-architectures.ts";
import { type Access, packAccess } from "./access-secret.ts";
import { planRelays, type RelayCandidate } from "./relay-plan.ts";

type SshAddress = Extract<CoordinatorAddress, { kind: "ssh" }>;

type RelayHost = RelayCandidate &
  CoordinatorHost & {
    readonly route: UserRoute;
    readonly hostKey: string;
    readonly keysPath: string;
    readonly installation: CoordinatorInstallation;
  };

export async function createSshToken(
  context: CliContext,
  body: TokenRequest,
): Promise<TokenCreated & { readonly secret: string }> {
  const hosts = await findHosts(context);
  for (const host of hosts) await provideRunnerBinary(context, host);
  const client = await context.client();
  // Creating a token deletes the records of those that ended long ago, so this comes first.
  const endedIds = (await client("GET /v1/tokens"))
    .filter(({ revokedAt, expiresAt }) => revokedAt !== undefined || Date.parse(expiresAt) < context.nowMs())
    .map(({ id }) => id);
  const created = await client("POST /v1/tokens", { body });
  const { publicKey, privateKey } = createKeyPair("");
  const access: Access = {
    token: created.token,
    privateKey,
    logins: hosts.map(({ login }) => formatTarget(login)),
    knownHosts: hosts.map(({ login, hostKey }) => formatKnownHostsLine(login, hostKey)),
    contextName: context.cluster.current.name ?? DEFAULT_CONTEXT,
  };
  try {
    for (const host of hosts) {
      const key = { tokenId: created.id, publicKey, listen: host.listen };
      await authorizeTokenKey(host.shell, host.keysPath, key, endedIds);
      await checkAccess(context, host, access);
    }
  } catch (error) {
    // This frees the name. If it fails too, nobody has the token, and the next attempt says how to revoke it.
    await client("DELETE /v1/tokens/{ref}", { ref: created.id }).catch(() => undefined);
    throw error;
  }
  printInfo(context, `the secret works through ${access.logins.join(" and ")}, which the runner must reach`);
  return { ...created, secret: await packAccess(access) };
}

async function findHosts(context: CliContext): Promise<readonly RelayHost[]> {
  const addresses = addressesOf(context.cluster.current, context.env).filter((address) => address.kind === "ssh");
  if (addresses.length === 0)
    throw new DavitError("invalid_input", "cannot create a token with --ssh: the cluster's address is not ssh://…", {
      hint: "run it where you ran `davit init`, or add --host ssh://USER@HOST with an address that the runner reaches",
    });
  const client = await context.client();
  const { version } = await client("GET /v1/version");
  if (version !== packageJson.version)
    throw new DavitError(
      "conflict",
      `cannot create a token with --ssh: the coordinator has davit ${version}, but this is ${packageJson.version}`,
      { hint: "run `davit upgrade`, or install the coordinator's version here" },
    );
  const nodes = await client("GET /v1/nodes");
  const results = await Promise.allSettled(
    addresses.map((address) => waitingForRateLimit(waitOf(context), () => inspectHost(context, address, nodes))),
  );
  const { hosts, warnings } = planRelays(
    results.flatMap((result) => (result.status === "fulfilled" ? result.value : [])),
    results.flatMap((result) => (result.status === "rejected" ? reasonOf(result.reason) : [])),
    await client("GET /v1/standby"),
  );
  for (const warning of warnings) printInfo(context, `warning: ${warning}`);
  return hosts;
}

async function inspectHost(
  { env }: CliContext,
  { target, path, sshFiles }: SshAddress,
  nodes: readonly NodeView[],
): Promise<RelayHost> {
  const { jumps, target: hop } = resolveRoute(target, resolveOptionsOf(env, sshFiles));
  const { hostKey } = await connectWithUserFiles(target, env, sshFiles);
  const host = { shell: await openUserRootShell(target, env, undefined, sshFiles), socketPath: path };
  const [facts, installation] = await Promise.all([gatherFacts(host.shell, true), inspectCoordinator(host)]);
  const nodeId = parseNodeFile(facts.davitInstallation.nodeFileText)?.nodeId;
  const login = { ...hop, user: SSH_USER };
  return {
    ...host,
    login,
    route: { jumps, target: login },
    hostKey,
    installation,
    keysPath: authorizedKeysPath(facts),
    nodeName: nodes.find(({ id }) => id === nodeId)?.name,
    isCoordinatorRunning: installation.runningHash !== "",
    listen: /.* --listen[ =]([\w.:[\]-]+)/.exec(installation.command)?.[1],
    isIndirect: jumps.length > 0 || hop.proxyCommand !== undefined,
  };
}

/** Most runners are x86_64, and a cluster of arm64 hosts has no binary for them. */
async function provideRunnerBinary(context: CliContext, host: RelayHost): Promise<void> {
  const architecture = architectureOf(host.installation.machineArch);
  if (architecture === "x64") return;
  const path = findBinary("x64", undefined, context.cwd);
  if (path === undefined)
    return printInfo(context, "warning: davit-linux-x64 is not next to this program, so only arm64 runners may work");
  printInfo(context, `${host.shell.target}  upload: davit for x86_64 runners …`);
  const binaries = new Map([["x64", { path, sha256: await hashOfFile(path) }] as const]);
  await uploadOtherArchitectures(host, host.installation, binaries, architecture);
}

async function checkAccess(context: CliContext, { route, login }: RelayHost, access: Access): Promise<void> {
  const displayAddress = `ssh+token://${formatTarget(login)}`;
  try {
    const { dial } = await waitingForRateLimit(waitOf(context), () => openRelay(route, context.env, access));
    await createClient({ kind: "dial", dial, displayAddress, token: access.token })("GET /v1/version");
  } catch (cause) {
    throw new DavitError("ssh_failed", `cannot use the new token at ${displayAddress}: ${reasonOf(cause)}`, {
      hint: `check that sshd admits the user ${SSH_USER} from this machine and from the runner (AllowUsers), and that davit is in that user's PATH. Then run the same command again`,
      cause,
    });
  }
}

function waitOf(context: CliContext): RateLimitWait {
  return { sleep: (delayMs) => delay(context, delayMs), onWait: (message) => printInfo(context, message) };
}

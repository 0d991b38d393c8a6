// Looks at one host for `davit init`, and changes nothing. It logs in before the user has accepted a new host key, so
// that one question can cover the keys and the plan. Such a login gives away no secret; a sudo password waits for the key.

import { lookup } from "node:dns/promises";
import { createClient } from "#client/client.ts";
import type { JoinRequest } from "#contract/nodes/nodes.ts";
import { DavitError, ignoreNotFound } from "#core/base/errors.ts";
import { isPrivateIpv4 } from "#core/base/ip-address.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { waitingForRateLimit } from "#ports/rate-limit.ts";
import { formatAddress } from "#ssh/base/target.ts";
import { formatKnownHostsLine, parseKnownHosts, verifyHostKey } from "#ssh/config/known-hosts.ts";
import { placesForHostKeys, type ResolveOptions, resolveRoute, resolveTarget } from "#ssh/config/resolve.ts";
import type { Connection } from "#ssh/connection/connection.ts";
import { socketDialer } from "#ssh/connection/dial.ts";
import { gatherFacts } from "#ssh/install/preflight.ts";
import { fingerprintOfKeyLine } from "#ssh/keys/host-keys.ts";
import { waitForCloudInit } from "#ssh/preflight/cloud-init.ts";
import { openRootShell, type RootShell } from "#ssh/shell/user-connection.ts";
import { userLoginsOf } from "#ssh/shell/user-logins.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { poll } from "../../base/poll.ts";
import { findRemoteSocket } from "../../connection/remote-socket.ts";
import { DATA_DIR, OPTIONS_FILE, parseServiceOptions } from "../../operations/install/unit.ts";
import { askToTrustHostKeys } from "../../operations/nodes/host-keys.ts";
import type { JoinPrompts } from "../../operations/nodes/join-prompts.ts";
import type { FoundCluster, Host, KeyToSave } from "./plan.ts";

/** How long a coordinator may take to answer. It may be starting, or taking over. */
const ANSWER_TIMEOUT_MS = 15_000;

export type Inspection = {
  readonly context: CliContext;
  readonly prompts: JoinPrompts;
  readonly ssh: ResolveOptions;
  readonly acceptsHostKeys: boolean;
  readonly sudoPassword: string | undefined;
};

export type OpenHost = Host & { readonly shell: HostCommands };

/** Rejects if the login or sudo fails. */
export async function inspectHost(inspection: Inspection, target: string): Promise<OpenHost> {
  const { context, ssh, prompts } = inspection;
  const { skippedKeyMessages: _skipped, lockedKeys: _locked, ...access } = resolveTarget(target, ssh);
  const login = { ...access, acceptNewHostKey: true };
  const said = new Set<string>();
  const onWait = (message: string): void => {
    if (!said.has(message)) printInfo(context, `${target}  ${message}`);
    said.add(message);
  };
  const connection = await waitingForRateLimit({ sleep: Bun.sleep, onWait }, () =>
    userLoginsOf(context.env).connect(resolveRoute(target, ssh), {
      acceptNewHostKey: true,
      askPassphrase: prompts.askPassphrase,
    }),
  );
  const newKeys = findNewKeys(connection, login, placesForHostKeys(target, ssh));
  const { shell, options: root } = await becomeRoot(inspection, connection, login, newKeys);
  await waitForCloudInit(shell, login.host, (message) => onWait(`${message} …`));
  const startMs = context.nowMs();
  const facts = await gatherFacts(shell, true);
  const uncertaintyMs = (context.nowMs() - startMs) / 2;
  const options = parseServiceOptions("", (await shell.exec(["cat", OPTIONS_FILE], { root: true })).stdout);
  const dataDir = options["--data-dir"] ?? DATA_DIR;
  const hasCoordinator = (await shell.exec(["test", "-e", `${dataDir}/davit.db`], { root: true })).exitCode === 0;
  const socketPath = `${dataDir}/davit.sock`;
  return {
    target,
    login: connection.target,
    hasPrivateLogin: await lookup(login.host, 4).then(
      ({ address }) => isPrivateIpv4(address),
      () => false,
    ),
    hasJumpHost: login.jump.length > 0,
    hostKey: connection.hostKey,
    url: `ssh://${target}${dataDir === DATA_DIR ? "" : socketPath}`,
    shell,
    facts,
    clock: { aheadMs: facts.wallMs - startMs - uncertaintyMs, uncertaintyMs },
    newKeys,
    sudoPassword: root.sudoPassword,
    options,
    hasCoordinator,
    cluster: hasCoordinator ? await readCluster(context, connection, socketPath) : undefined,
  };
}

function findNewKeys(
  connection: Connection,
  { knownHosts }: JoinRequest,
  places: ReturnType<typeof placesForHostKeys>,
): readonly KeyToSave[] {
  const known = parseKnownHosts(knownHosts.join("\n"));
  return [...connection.jumpConnections, connection].flatMap(({ target, hostKey }, index) => {
    const [type = "", key = ""] = hostKey.split(" ");
    if (verifyHostKey(known, target, key).kind === "known") return [];
    const [host, place] = [formatAddress(target), places[index]];
    if (place === undefined)
      throw new DavitError("invalid_input", `cannot save the host key of ${host}, which later commands need`, {
        hint: "let UserKnownHostsFile in your SSH configuration name a file",
      });
    const knownHostsLine = formatKnownHostsLine(place.address, hostKey);
    return [{ host, type, fingerprint: fingerprintOfKeyLine(hostKey), knownHostsLine, file: place.file }];
  });
}

async function becomeRoot(
  { context, prompts, acceptsHostKeys, sudoPassword }: Inspection,
  connection: Connection,
  login: JoinRequest,
  newKeys: readonly KeyToSave[],
): Promise<RootShell> {
  let root = await openRootShell(connection, undefined);
  if (root.problems[0]?.kind === "sudo_password_needed") {
    const isTrusted = newKeys.length === 0 || acceptsHostKeys;
    if (!isTrusted && !(context.canPrompt && (await prompts.runExclusive(() => askToTrustHostKeys(context, newKeys)))))
      throw new DavitError(
        "ssh_failed",
        "sudo needs a password, which davit sends only after you accept the host key",
        {
          hint: "run the command in a terminal, or add --accept-host-key --sudo-password-stdin",
        },
      );
    if (sudoPassword !== undefined) root = await openRootShell(connection, sudoPassword);
  }
  for (;;) {
    const [problem] = root.problems;
    if (problem === undefined) return root;
    const answer = await prompts.promptForRetry(login, [], problem);
    if (answer === undefined) throw problem;
    root = await openRootShell(connection, answer.sudoPassword);
  }
}

/** Returns undefined if the host's coordinator does not answer, or has no primary. */
async function readCluster(
  context: CliContext,
  connection: Connection,
  socketPath: string,
): Promise<FoundCluster | undefined> {
  const path = await findRemoteSocket(connection, socketPath);
  const client = createClient({ kind: "dial", dial: socketDialer(connection, path), displayAddress: path });
  const read = async (): Promise<FoundCluster> => {
    const nodes = await client("GET /v1/nodes");
    return {
      ...(await client("GET /v1/version")),
      nodes,
      roles: await client("GET /v1/standby"),
      isEmpty: nodes.length === 0 && (await client("GET /v1/services")).length === 0,
      rebuild: await client("GET /v1/rebuild").catch(ignoreNotFound),
    };
  };
  return await poll(context, {
    read: () => read().catch(() => undefined),
    isDone: (cluster) => cluster !== undefined,
    timeoutMs: ANSWER_TIMEOUT_MS,
  });
}

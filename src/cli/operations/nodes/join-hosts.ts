// Joins hosts to the cluster over SSH, in parallel, and shows each step. The CLI reads the user's SSH files, because
// they are on this machine; the coordinator performs the join, except that of an edge node.

import type { DavitClient } from "#client/types.ts";
import type { JoinProgress, JoinRequest, NodeView } from "#contract/nodes/nodes.ts";
import { DavitError, type ErrorDetail, reasonOf } from "#core/base/errors.ts";
import { isPrivateIpv4 } from "#core/base/ip-address.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { type MeshEndpoint, parseMeshEndpoint } from "#core/model/network/mesh-endpoint.ts";
import { isLoopback, type SshServer } from "#ssh/base/target.ts";
import type { LockedKey, ResolvedTarget, SshFiles } from "#ssh/config/resolve.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { EXIT } from "../../base/exit-codes.ts";
import { parseLabels } from "../../base/labels.ts";
import { askToTrustHostKeys, HostKeyPrompt, newHostKeyOf, withHostKey } from "./host-keys.ts";
import { JoinProgressPrinter } from "./join-progress.ts";
import { JoinPrompts } from "./join-prompts.ts";
import { atServer, joinAtAnyAddress } from "./private-address.ts";
import {
  approveReplacement,
  findReplacedNode,
  hasAddress,
  keyOfNewHost,
  oldKeyWarning,
  printConsequences,
  withoutHostKeys,
} from "./replace.ts";
import type { SshFlags } from "./ssh-flags.ts";
import { UserKeys } from "./user-keys.ts";

export type JoinFlags = Omit<SshFlags, "sudoPasswordStdin"> & {
  readonly name?: string;
  readonly label?: readonly string[];
  readonly endpoint?: string;
  readonly edge: boolean;
  readonly site?: string;
  readonly takeOver: boolean;
  readonly yes: boolean;
  readonly verbose: boolean;
};

export type Failure = { readonly target: string; readonly error: unknown };

export function describeJoinedNodes({ joinedNodes, namesWithoutNetwork }: JoinResults): readonly string[] {
  const stateOf = ({ name, presence }: NodeView): string =>
    namesWithoutNetwork.has(name) ? "has joined, but its network does not work yet" : `is ${presence}`;
  return joinedNodes.map((node) => `${node.name} (${node.address}) ${stateOf(node)}`);
}

type JoinResults = {
  readonly joinedNodes: readonly NodeView[];
  readonly failures: readonly Failure[];
  readonly namesWithoutNetwork: ReadonlySet<string>;
  readonly hasReplaced: boolean;
  readonly wereKeysRejected: boolean;
};

/** `server` is where the coordinator reaches the host, if not by the user's way. */
type HostAccess = { readonly sudoPassword?: string | undefined; readonly server?: SshServer | undefined };

/** Joins all hosts at once. After Ctrl-C, it sets the exit code. */
export async function joinHosts(
  context: CliContext,
  flags: JoinFlags,
  hosts: ReadonlyMap<string, HostAccess>,
): Promise<JoinResults> {
  const targets = [...hosts.keys()];
  const meshEndpoint = flags.endpoint === undefined ? undefined : parseMeshEndpoint(flags.endpoint);
  const labels = parseLabels(flags.label ?? []);
  const abortController = new AbortController();
  const printer = new JoinProgressPrinter(context, flags.verbose);
  const prompts = new JoinPrompts(context, printer);
  let wereKeysRejected = false;
  const hostKeys = new HostKeyPrompt(targets, async (keys) => {
    const isAccepted = await prompts.runExclusive(() => askToTrustHostKeys(context, keys));
    wereKeysRejected ||= !isAccepted;
    return isAccepted;
  });
  const removeInterruptListener = context.onInterrupt(() => {
    abortController.abort();
    hostKeys.cancel();
  });
  const interaction = { printer, prompts, hostKeys };
  const job = {
    context,
    flags,
    meshEndpoint,
    labels,
    userKeys: new UserKeys(context, prompts, flags.identity !== undefined),
    ...interaction,
    signal: abortController.signal,
    isOnlyHost: targets.length === 1,
    replacedNames: new Set<string>(),
    namesWithoutNetwork: new Set<string>(),
  };
  const results = await Promise.allSettled(targets.map((target) => joinHost({ ...job, ...hosts.get(target) }, target)));
  printer.clearLiveLines();
  removeInterruptListener();
  if (abortController.signal.aborted) {
    printInfo(context, "stopped: run the same command again to continue where each host stopped");
    context.process.exitCode = EXIT.detached;
  }
  const joinedNodes = results.flatMap((result) => (result.status === "fulfilled" ? [result.value] : []));
  const failures = results.flatMap((result, index): Failure[] =>
    result.status === "rejected" ? [{ target: targets[index] ?? "", error: result.reason }] : [],
  );
  const { namesWithoutNetwork, replacedNames } = job;
  return { joinedNodes, failures, namesWithoutNetwork, hasReplaced: replacedNames.size > 0, wereKeysRejected };
}

type JoinJob = HostAccess & {
  readonly context: CliContext;
  readonly flags: JoinFlags;
  readonly userKeys: UserKeys;
  readonly labels: Readonly<Record<string, string>>;
  readonly meshEndpoint: MeshEndpoint | undefined;
  readonly printer: JoinProgressPrinter;
  readonly prompts: JoinPrompts;
  readonly hostKeys: HostKeyPrompt;
  readonly signal: AbortSignal;
  /** True if this is the only host to add, so its failure is the command's error. */
  readonly isOnlyHost: boolean;
  /** Collects the nodes whose hosts were replaced. */
  readonly replacedNames: Set<string>;
  readonly namesWithoutNetwork: Set<string>;
};

/**
 * Joins one host. After a failure, prompts for missing input and retries, as long as the answers change the request.
 * `lockedKeys` are the key files that need a passphrase.
 */
async function joinHost(job: JoinJob, target: string): Promise<NodeView> {
  const { context, printer, hostKeys, signal, isOnlyHost } = job;
  try {
    const { lockedKeys, skippedKeyMessages, ...access } = await resolveSshTarget(job, target);
    const client = await context.client();
    const nodes = job.flags.edge ? [] : await client("GET /v1/nodes");
    // Devices in different sites can have the same address.
    const existingMember = nodes.find(
      (node) => node.edge === undefined && node.presence === "ready" && hasAddress(node, job.server?.address ?? access),
    );
    if (existingMember !== undefined) return reportExistingMember(job, target, existingMember);
    for (let request = await withReplacement(job, target, nodes, buildJoinRequest(job, access), lockedKeys); ;) {
      const failedSteps: JoinProgress[] = [];
      try {
        const node = await attemptJoin(job, target, request, (progress) =>
          reportStep(job, target, progress, failedSteps),
        );
        for (const progress of failedSteps.filter(({ step }) => step === "ready")) {
          printer.printStep(target, progress);
          job.namesWithoutNetwork.add(node.name);
        }
        printer.markJoined(target);
        if (request.replaces === undefined) return node;
        job.replacedNames.add(node.name);
        const warning = oldKeyWarning(node, access);
        if (warning !== undefined) printer.printLine(warning);
        return node;
      } catch (error) {
        const retryRequest = signal.aborted ? undefined : await promptForRetry(job, target, request, lockedKeys, error);
        if (retryRequest === undefined) {
          printer.endHost(target);
          const existingNode = await findExistingMember(client, request, error);
          if (existingNode === undefined) {
            // For a single host or an unaccepted host key, the final error already reports the failure.
            if (!isOnlyHost && !isUnknownHostKeyError(error))
              for (const progress of failedSteps) printer.printStep(target, progress);
            throw toDisplayError(error, skippedKeyMessages);
          }
          return reportExistingMember(job, target, existingNode);
        }
        request = retryRequest;
      }
    }
  } finally {
    hostKeys.markNoMoreKeys(target);
  }
}

/**
 * If the host has the name or address of a dead node, asks, and returns the request that replaces that node. A host
 * without a name joins as usual if nobody can be asked, or if the node at its address is alive.
 */
async function withReplacement(
  job: JoinJob,
  target: string,
  nodes: readonly NodeView[],
  request: JoinRequest,
  lockedKeys: readonly LockedKey[],
): Promise<JoinRequest> {
  const { context, flags, prompts, printer, signal } = job;
  const old = findReplacedNode(nodes, request);
  if (old === undefined || (flags.name === undefined && !flags.yes && !context.canPrompt)) return request;
  if (flags.yes) {
    await prompts.runExclusive(() => printConsequences(context, old, request));
    return { ...request, replaces: old.id };
  }
  for (let probe = withoutHostKeys({ ...request, replaces: old.id }); ;) {
    const report = (progress: JoinProgress): void => reportStep(job, target, progress, []);
    const error = await attemptJoin(job, target, probe, report).catch((thrown: unknown) => thrown);
    printer.endHost(target);
    const key = keyOfNewHost(request, error);
    if (key !== undefined) {
      await prompts.runExclusive(() => approveReplacement(context, old, request, key));
      return withHostKey(probe, key);
    }
    if (flags.name === undefined && error instanceof DavitError && error.code === "conflict") return request;
    const next = signal.aborted ? undefined : await promptForRetry(job, target, probe, lockedKeys, error);
    if (next === undefined) throw toDisplayError(error, []);
    probe = next;
  }
}

async function attemptJoin(
  { context, flags, signal, userKeys, prompts }: JoinJob,
  target: string,
  request: JoinRequest,
  report: (progress: JoinProgress) => void,
): Promise<NodeView> {
  const { resolveOptionsOf, resolveRoute } = await import("#ssh/config/resolve.ts");
  const route = resolveRoute(target, resolveOptionsOf(context.env, sshFilesOf(flags)));
  const { askPassphrase } = prompts;
  if (flags.edge) {
    const { addEdgeNode } = await import("./add-edge.ts");
    return await addEdgeNode(context, { request, route, askPassphrase, site: flags.site, report, signal });
  }
  const join = (attempt: JoinRequest): Promise<NodeView> =>
    userKeys.use(attempt, async (login) => (await context.client()).join(login, report, signal), route);
  if (context.isCoordinatorLocal()) return await join(request);
  const { userLoginsOf } = await import("#ssh/shell/user-logins.ts");
  return await joinAtAnyAddress(request, join, () => {
    report({ step: "connect", state: "started", message: "look for a private address", elapsedMs: 0 });
    return userLoginsOf(context.env).connect(route, { ...request, askPassphrase });
  });
}

function reportExistingMember({ printer }: JoinJob, target: string, node: NodeView): NodeView {
  printer.printLine(`${target}  already joined as node ${node.name}: nothing to do`);
  return node;
}

async function resolveSshTarget({ context, flags }: JoinJob, target: string): Promise<ResolvedTarget> {
  const { resolveOptionsOf, resolveTarget } = await import("#ssh/config/resolve.ts");
  return resolveTarget(target, resolveOptionsOf(context.env, sshFilesOf(flags)));
}

function sshFilesOf({ identity, sshConfig }: JoinFlags): SshFiles {
  return { ...optionalField("identityFiles", identity), ...optionalField("configFile", sshConfig) };
}

function buildJoinRequest(
  job: JoinJob,
  access: Omit<ResolvedTarget, "lockedKeys" | "skippedKeyMessages">,
): JoinRequest {
  const { flags, labels, meshEndpoint, sudoPassword, server } = job;
  const request = {
    ...access,
    labels,
    acceptNewHostKey: flags.acceptHostKey,
    ...optionalField("name", flags.name),
    ...optionalField("meshEndpoint", meshEndpoint),
    ...optionalField("sudoPassword", sudoPassword),
    ...(flags.takeOver ? { takeOver: true } : {}),
  };
  return server === undefined ? request : atServer(request, server);
}

/**
 * Prints a join step. Failed steps are collected and not printed yet, because a prompt and a retry may still fix them.
 */
function reportStep(
  { printer, hostKeys }: JoinJob,
  target: string,
  progress: JoinProgress,
  failedSteps: JoinProgress[],
): void {
  const { step, state } = progress;
  // Once the login has succeeded, the host cannot present a new host key.
  if (step !== "connect" || state === "done") hostKeys.markNoMoreKeys(target);
  if (state === "failed") failedSteps.push(progress);
  printer.printStep(target, progress, state === "failed");
}

/** Prompts the user for input that may fix the error. Returns the request to retry with, or undefined. */
async function promptForRetry(
  { context, prompts, hostKeys }: JoinJob,
  target: string,
  request: JoinRequest,
  lockedKeys: readonly LockedKey[],
  error: unknown,
): Promise<JoinRequest | undefined> {
  const key = newHostKeyOf(error);
  if (key === undefined) return await prompts.promptForRetry(request, lockedKeys, error);
  return context.canPrompt && (await hostKeys.confirm(target, key)) ? withHostKey(request, key) : undefined;
}

/**
 * Returns the host's node if the only error is that the host is already a member. This makes it safe to run the command
 * again.
 */
async function findExistingMember(
  client: DavitClient,
  request: JoinRequest,
  error: unknown,
): Promise<NodeView | undefined> {
  if (!(error instanceof DavitError) || error.details.length !== 1) return undefined;
  const name = error.details[0]?.node;
  const node = name === undefined ? undefined : await client("GET /v1/nodes/{ref}", { ref: name });
  // If the node is registered with a different address, the user must decide which address is right. A loopback address
  // is an exception: such a host is registered with its real address. So is the public address of a working node.
  if (node === undefined) return undefined;
  const isPublicAddress =
    node.presence === "ready" && isPrivateIpv4(parseMeshEndpoint(node.address).host) && !isPrivateIpv4(request.host);
  if (!(hasAddress(node, request) || isLoopback(request.host) || isPublicAddress)) return undefined;
  if (node.presence !== "lost") return node;
  throw new DavitError("unavailable", `the host is already node ${node.name}, but that node is lost: ${node.message}`, {
    hint: "`davit status` shows what to do",
  });
}

/**
 * Prepares an SSH error for display: removes the known_hosts line, which is meant for programs, and lists the key files
 * that could not be used.
 */
function toDisplayError(error: unknown, skippedKeyMessages: readonly string[]): unknown {
  if (!(error instanceof DavitError) || error.code !== "ssh_failed") return error;
  const details = error.details.filter(
    ({ where, message }) => where !== "known_hosts" && !skippedKeyMessages.includes(message),
  );
  return new DavitError(error.code, error.message, {
    kind: error.kind,
    details: [...details, ...skippedKeyMessages.map((message) => ({ message }))],
    cause: error,
    ...optionalField("hint", error.hint),
  });
}

export function isUnknownHostKeyError(error: unknown): boolean {
  return error instanceof DavitError && error.kind === "host_key_unknown";
}

export function detailsOf({ target, error }: Failure): readonly ErrorDetail[] {
  if (!(error instanceof DavitError)) return [{ where: target, message: reasonOf(error) }];
  const summary = {
    where: target,
    ...optionalField("kind", error.kind),
    message: error.message,
    ...optionalField("hint", error.hint),
  };
  const nestedDetails = error.details.map((detail) => ({
    ...detail,
    where: detail.where === undefined ? target : `${target}: ${detail.where}`,
  }));
  return [summary, ...nestedDetails];
}

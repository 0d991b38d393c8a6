// The steps of `davit init`. Each calls the code of another command: install, node add, node check and standby add.
// The coordinator may still be working for an interrupted run, so the steps wait for that.

import type { PeerCheckView } from "#contract/nodes/nodes.ts";
import { DavitError, kindOf } from "#core/base/errors.ts";
import { invariant } from "#core/base/invariant.ts";
import { AGENT_BINARY } from "#ssh/base/paths.ts";
import { createStepRunner } from "#ssh/base/steps.ts";
import { ensureBinary } from "#ssh/install/agent.ts";
import { compressBinary, type CompressibleBinary, hashOfFile } from "#ssh/install/binary.ts";
import { type Architecture, architectureOfHost } from "#ssh/preflight/architecture.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { isDetached, poll, waitForOperation } from "../../base/poll.ts";
import { findBinary } from "../../operations/install/binaries.ts";
import { inspectCoordinator } from "../../operations/install/coordinator-host.ts";
import { uploadOtherArchitectures } from "../../operations/install/other-architectures.ts";
import { flagsToArgs, type UpFlags } from "../../operations/install/unit.ts";
import { checkPair, findingOf } from "../../operations/nodes/check-pair.ts";
import { detailsOf, describeJoinedNodes, joinHosts } from "../../operations/nodes/join-hosts.ts";
import { JoinProgressPrinter } from "../../operations/nodes/join-progress.ts";
import { hasAddress } from "../../operations/nodes/replace.ts";
import type { SshFlags } from "../../operations/nodes/ssh-flags.ts";
import { installStandby, renderStandby, waitUntilSettled } from "../../operations/standby/settle.ts";
import type { OpenHost } from "./inspect.ts";
import { nodeNameOf, nodeOf, type Plan } from "./plan.ts";

/** Enough for an installation on a slow host, that of Docker included. */
const INSTALL_TIMEOUT_MS = 600_000;
/** How long nodes may take to connect. WireGuard repeats a lost handshake after 5 s. */
const CONNECT_TIMEOUT_MS = 15_000;

async function binaryFor({ cwd }: CliContext, architecture: Architecture): Promise<CompressibleBinary> {
  const path = findBinary(architecture, undefined, cwd);
  invariant(path !== undefined, `the checks accepted ${architecture} without a binary`);
  return { path, sha256: await hashOfFile(path), compress: async () => (await compressBinary(path)).gz };
}

async function withSteps(
  context: CliContext,
  { target }: OpenHost,
  verbose: boolean,
  run: (steps: ReturnType<typeof createStepRunner>) => Promise<unknown>,
): Promise<void> {
  const printer = new JoinProgressPrinter(context, verbose);
  await run(
    createStepRunner(
      (progress) => (progress.state === "failed" ? printer.endHost(target) : printer.printStep(target, progress)),
      context.nowMs,
    ),
  );
  printer.endHost(target);
}

/** Uploads davit to the place of the agent, so that the join of this host need not upload it again. */
export function uploadBinary(context: CliContext, host: OpenHost, verbose: boolean): Promise<void> {
  const [{ nowMs }, { shell, facts }] = [context, host];
  return withSteps(context, host, verbose, (steps) =>
    steps.run("upload", "upload davit", async (reportProgress) => {
      const binary = await binaryFor(context, architectureOfHost(facts));
      return await ensureBinary(shell, facts.davitInstallation.binarySha256, binary, { reportProgress, nowMs });
    }),
  );
}

/** The host must have the binary. */
export function installCoordinator(
  context: CliContext,
  host: OpenHost,
  options: UpFlags,
  verbose: boolean,
): Promise<void> {
  const { target, shell } = host;
  return withSteps(context, host, verbose, (steps) =>
    steps.run("coordinator", "install the coordinator", async () => {
      const argv = [AGENT_BINARY, "install", ...flagsToArgs(options)];
      const { exitCode, stderr } = await shell.exec(argv, { root: true, timeoutMs: INSTALL_TIMEOUT_MS });
      if (exitCode === 0) return { value: undefined, message: "it is running and starts at boot" };
      throw new DavitError("bootstrap_failed", `cannot install the coordinator on ${target}`, {
        details: [{ message: stderr.trim() || `\`davit install\` ended with code ${exitCode}` }],
        hint: "solve the problem on that host, then run the same command again",
      });
    }),
  );
}

/** Corrects the nodes whose hosts have got another address or SSH port. */
export async function changeAddresses(context: CliContext, { hosts, cluster, addresses }: Plan): Promise<void> {
  const client = await context.client();
  for (const host of hosts) {
    const [node, address] = [nodeOf(host, cluster), addresses.get(host.target)];
    if (node === undefined || address === undefined) continue;
    const changed = await client("PATCH /v1/nodes/{ref}", { ref: node.id, body: { address } });
    printInfo(context, `${host.target}  address: ${node.name} is now at ${changed.address}, not ${node.address}`);
  }
}

export async function joinNodes(
  context: CliContext,
  plan: Plan<OpenHost>,
  flags: SshFlags & { readonly verbose: boolean },
): Promise<void> {
  const { primary, hosts, joining, addresses } = plan;
  const client = await context.client();
  await waitForOperation(context, {
    operation: "the join",
    progressCommand: "`davit node ls`",
    read: () => client("GET /v1/joins"),
    isDone: (joins) =>
      !joins.some((join) => hosts.some(({ target, login }) => hasAddress(join, addresses.get(target) ?? login))),
    describe: () => "waiting for the joins of an earlier command …",
    timeoutMs: INSTALL_TIMEOUT_MS,
  });
  if (joining.length === 0 || isDetached(context)) return;
  await uploadOtherArchitecture(context, plan);
  const { identity, sshConfig, verbose } = flags;
  const joinFlags = {
    ...(identity !== undefined && { identity }),
    ...(sshConfig !== undefined && { sshConfig }),
    acceptHostKey: false,
    edge: false,
    takeOver: false,
    yes: false,
    verbose,
  };
  const results = await joinHosts(
    context,
    joinFlags,
    new Map(
      joining.map(({ target, sudoPassword, hostKey }) => {
        const address = addresses.get(target);
        return [target, { sudoPassword, server: address && { address, hostKey } }];
      }),
    ),
  );
  for (const line of describeJoinedNodes(results)) printInfo(context, line);
  const { failures } = results;
  if (failures.length === 0 || isDetached(context)) return;
  const failed = failures.map(({ target }) => target).join(", ");
  throw new DavitError("bootstrap_failed", `the coordinator on ${primary.login.host} could not add ${failed}`, {
    details: failures.flatMap(detailsOf),
    hint: "solve these problems, then run the same command again: it continues with these hosts",
  });
}

async function uploadOtherArchitecture(context: CliContext, { primary, joining }: Plan<OpenHost>): Promise<void> {
  const own = architectureOfHost(primary.facts);
  const other = joining.map(({ facts }) => architectureOfHost(facts)).find((architecture) => architecture !== own);
  if (other === undefined) return;
  printInfo(context, `${primary.target}  upload: the agent for ${other} hosts …`);
  const host = { shell: primary.shell, socketPath: "" };
  const binaries = new Map([[other, await binaryFor(context, other)]]);
  await uploadOtherArchitectures(host, await inspectCoordinator(host), binaries, own);
}

/** Throws unless all listed hosts are ready, and reach each other. */
export async function checkMesh(context: CliContext, { hosts, cluster }: Plan): Promise<void> {
  const client = await context.client();
  const nodes = await poll(context, {
    read: () => Promise.all(hosts.map((host) => client("GET /v1/nodes/{ref}", { ref: nodeNameOf(host, cluster) }))),
    isDone: (all) => all.every(({ presence }) => presence === "ready"),
    timeoutMs: CONNECT_TIMEOUT_MS,
  });
  const absent = nodes.find(({ presence }) => presence !== "ready");
  if (absent !== undefined)
    throw new DavitError("unavailable", `node ${absent.name} is ${absent.presence}: ${absent.message}`, {
      hint: "`davit status` shows what to do",
    });
  if (nodes.length > 1) printInfo(context, "checking the network between the nodes …");
  const failed: PeerCheckView[] = [];
  // A check needs an answer, so one direction is enough.
  const pairs = nodes.flatMap((from, index) => nodes.slice(index + 1).map((to) => [from, to] as const));
  await Promise.all(
    pairs.map(async ([from, to]) => {
      const request = { ref: from.id, peer: to.id, throughput: false };
      const check = await poll(context, {
        read: () => checkPair(from, to, () => client("POST /v1/nodes/{ref}/check", request)),
        isDone: ({ verdict }) => verdict !== "bad",
        timeoutMs: CONNECT_TIMEOUT_MS,
      });
      if (check.verdict === "bad") failed.push(check);
    }),
  );
  if (failed.length === 0) return;
  throw new DavitError("unavailable", "the hosts have joined, but the network between them does not work", {
    details: failed.map(findingOf),
    hint: "solve these problems, then run the same command again",
  });
}

/** Adds the standby if the plan has one. Throws if a cluster that should be protected is not. */
export async function protect(context: CliContext, { newStandby, cluster }: Plan, noStandby: boolean): Promise<void> {
  const client = await context.client();
  const attempt = async (): Promise<undefined> => {
    const view = await client("GET /v1/standby");
    if (view.state !== "none") await waitUntilSettled(context, "the copy", () => true);
    else if (newStandby !== undefined) await installStandby(context, { node: nodeNameOf(newStandby, cluster) });
    else if (!noStandby && (view.lostStandby ?? cluster?.roles.standby) !== undefined)
      throw new DavitError("conflict", renderStandby(view));
  };
  const error = await poll(context, {
    read: () => attempt().catch((thrown: unknown) => thrown),
    isDone: (thrown) => kindOf(thrown) !== "standby_busy",
    timeoutMs: INSTALL_TIMEOUT_MS,
  });
  if (error === undefined) return;
  throw new DavitError(
    "unavailable",
    "the cluster works, but it is not protected against the loss of its coordinator",
    {
      details: detailsOf({ target: "standby", error }),
      hint: "solve this problem, then run the same command again",
      cause: error,
    },
  );
}

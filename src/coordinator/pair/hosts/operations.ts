// Implements `davit standby add`, `switch` and `rm` on the primary coordinator. The primary installs and removes the
// standby's systemd service through the node's agent, so the user needs no SSH login. The primary and the standby are
// the two members of a pair. An optional third node, the witness, breaks ties. `PairMember` replicates the data.

import type { StandbyBackend } from "#api/backend/standby-backend.ts";
import type { JoinProgress } from "#contract/nodes/nodes.ts";
import { DavitError, type ErrorCode, reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import { recordLostStandby } from "#core/commands/cluster/standby-protection.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { mainSiteNodes } from "#core/facts/nodes/sites.ts";
import { hasOutdatedAgent } from "#core/model/features.ts";
import type { Node } from "#core/model/records.ts";
import type { ImageBlob } from "#core/model/services/image.ts";
import type { World } from "#core/model/world.ts";
import type { StandbyRemoval, StandbyRemovalResult, StandbySetup, StandbySetupResult } from "#core/pair/set-up.ts";
import { NoRoomError } from "#images/blob-store.ts";
import type { Clock } from "#ports/clock.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import type { Log } from "#ports/log.ts";
import { AGENT_BINARY } from "#ssh/base/paths.ts";
import { lastLine } from "#ssh/base/script.ts";
import { uploadBinary } from "#ssh/install/binary.ts";
import { architectureOf } from "#ssh/preflight/architecture.ts";
import packageJson from "../../../../package.json" with { type: "json" };
import type { CommitQueue } from "../../base/commit-queue.ts";
import type { AgentBinaryProvider } from "../../nodes/agent-binary.ts";
import type { PairMember } from "../member.ts";
import { inspectMembers } from "./installations.ts";
import type { Machine } from "./machine.ts";
import { hostsField, primaryView } from "./view.ts";

/** The set-up copies a binary and starts a service, which takes long only on a very slow disk. */
const SETUP_TIMEOUT_MS = 180_000;
/** Delays a role switch, so that the API response to the switch request can be sent first. */
const SWITCH_DELAY_MS = 100;

type ReportProgress = (progress: JoinProgress) => void;

export type StandbyOperationsInput = {
  readonly member: Pick<
    PairMember,
    "hasStandby" | "status" | "addStandby" | "removeStandby" | "checkSwitchover" | "switchRoles" | "standbyNode"
  >;
  readonly queue: Pick<CommitQueue, "commit">;
  readonly machine: Machine;
  /** Starts listening for connections from the other coordinator. Does nothing if already listening. */
  readonly listen: () => Promise<void>;
  readonly sendBlobs: (standby: Node, blobs: readonly ImageBlob[]) => Promise<void>;
  readonly world: () => World;
  /** Returns the reason and its remedy, if the node has accepted another coordinator. */
  readonly refusalReasonOf: (id: NodeId) => string | undefined;
  readonly shellFor: (node: Node) => HostCommands;
  readonly binaryFor: AgentBinaryProvider;
  readonly secretKey: Uint8Array;
  readonly options: StandbySetup["options"];
  readonly clock: Pick<Clock, "after" | "bootMs">;
  readonly log: Log;
};

export function createStandbyOperations(input: StandbyOperationsInput): StandbyBackend {
  const { member, log } = input;
  let isBusy = false;
  let installingOn: Node | undefined;
  const checkIdle = (): void => {
    if (isBusy)
      throw new DavitError("conflict", "a standby is being added or removed", {
        kind: "standby_busy",
        hint: "wait until that has ended",
      });
  };
  const runExclusively = async (operation: () => Promise<void>): Promise<void> => {
    checkIdle();
    isBusy = true;
    await operation().finally(() => (isBusy = false));
  };
  const switchRoles = (): void => {
    try {
      member.switchRoles();
    } catch (error) {
      log.warn("cannot switch to the standby", { reason: reasonOf(error) });
    }
  };
  return {
    exists: () => member.hasStandby,
    view: () => {
      const [status, world] = [member.status(), input.world()];
      return {
        ...primaryView(status, world, installingOn),
        ...hostsField(world.state, input.machine.nodeId(), status),
      };
    },
    members: () => inspectMembers(member.status().pairRecord, input.world(), input.shellFor),
    add: (node, witness, report) =>
      runExclusively(() => {
        installingOn = node;
        return addStandby(input, node, witness ?? formerWitnessOf(input.world(), node), report).finally(
          () => (installingOn = undefined),
        );
      }),
    remove: (node, report) => runExclusively(() => removeStandby(input, node, report)),
    checkSwitchover: () => (checkIdle(), member.checkSwitchover()),
    scheduleSwitchover: () => void input.clock.after(SWITCH_DELAY_MS, switchRoles),
    copyLayers: (blobs) => copyLayers(input, blobs),
    removeIfOn: async (node, report) => {
      if (member.status().pairRecord?.standby === node.id)
        await runExclusively(() => continueAlone(input, node, report));
    },
    replacePreferredWitness: async (oldId, witness) => {
      const { pairRecord } = member.status();
      if (pairRecord?.preferredWitness === oldId) await member.addStandby({ ...pairRecord, witness });
    },
  };
}

async function copyLayers(
  { member: { standbyNode }, sendBlobs, log }: StandbyOperationsInput,
  blobs: readonly ImageBlob[],
): ReturnType<StandbyBackend["copyLayers"]> {
  if (standbyNode === undefined) return undefined;
  try {
    await sendBlobs(standbyNode, blobs);
  } catch (error) {
    if (error instanceof NoRoomError) return { nodeId: standbyNode.id, shortfallBytes: error.shortfallBytes };
    log.warn("cannot send a layer to the standby", { reason: reasonOf(error) });
  }
  return undefined;
}

async function addStandby(
  input: StandbyOperationsInput,
  node: Node,
  witness: Node | undefined,
  report: ReportProgress,
): Promise<void> {
  const { member } = input;
  checkAccepted(input, node);
  const primary = checkRoles(input, node, witness);
  await runStep(input, report, "check", "compare the versions", () => checkBinary(input, node));
  await input.listen();
  const isNew = !member.hasStandby;
  const memberText = await member.addStandby({
    primary: primary.id,
    standby: node.id,
    ...(witness && { witness: witness.id }),
  });
  const setup: StandbySetup = {
    clusterId: clusterOf(input.world().state).id,
    secretKey: Buffer.from(input.secretKey).toString("base64"),
    memberText,
    options: standbyOptionsFrom(input.options, primary, node),
  };
  const output = await runStep(input, report, "install", "install the coordinator's service", () =>
    runOnHost(input, node, "add", setup),
  ).catch(async (error: unknown) => {
    if (isNew) await undoAdd(input, node);
    throw error;
  });
  const { binaryFolder, notes } = JSON.parse(lastLine(output)) as StandbySetupResult;
  for (const message of notes) report({ step: "install", state: "done", message, elapsedMs: 0 });
  if (binaryFolder !== undefined) await copyOtherBinaries(input, node, binaryFolder, report);
  await input.queue.commit((state) => recordLostStandby(state, undefined));
}

/** Returns the witness that a user had chosen for the lost standby of this node, if it still answers. */
function formerWitnessOf({ state, presence }: World, node: Node): Node | undefined {
  const { nodeId, witnessId } = clusterOf(state).lostStandby ?? {};
  const isUsable = nodeId === node.id && witnessId !== undefined && presence.get(witnessId) === "ready";
  return isUsable ? state.node.get(witnessId) : undefined;
}

/** Undoes a failed add. Also cleans up the node, because the installation may already have written the secret key. */
async function undoAdd(input: StandbyOperationsInput, node: Node): Promise<void> {
  const { pairRecord } = input.member.status();
  await input.member.removeStandby();
  if (pairRecord === undefined) return;
  await runOnHost(input, node, "rm", { pair: pairRecord.id } satisfies StandbyRemoval).catch((error: unknown) =>
    input.log.warn("cannot clean up after the failed installation of a standby", {
      node: node.name,
      reason: reasonOf(error),
    }),
  );
}

/**
 * Throws if a node follows another coordinator. This one may then have the older data, which a standby would spread and
 * keep alive. An edge node has no say, because it may be stolen.
 */
function checkAccepted({ world, refusalReasonOf }: StandbyOperationsInput, node: Node): void {
  const details = mainSiteNodes(world().state).flatMap(({ id, name }) => {
    const reason = refusalReasonOf(id);
    return reason === undefined ? [] : { message: `${name} ${reason}` };
  });
  if (details.length === 0) return;
  throw new DavitError("conflict", `cannot add a standby on ${node.name}: the cluster may have another coordinator`, {
    details,
    hint: "first decide which coordinator stays, then add the standby there",
  });
}

/** Throws unless these nodes can take their roles. Returns the node of this machine. */
function checkRoles({ world, machine }: StandbyOperationsInput, node: Node, witness: Node | undefined): Node {
  const { state, presence } = world();
  const addError = (code: ErrorCode, reason: string, hint: string): DavitError =>
    new DavitError(code, `cannot add a standby on ${node.name}: ${reason}`, { hint });
  if (!machine.runsAsSystemdService())
    throw addError(
      "not_supported",
      "the coordinator does not run as the service davit.service, so nothing would restart it",
      "run `davit backup`, stop this coordinator, then run `sudo davit install` and `sudo davit restore FILE`",
    );
  const primary = state.node.get(machine.nodeId() ?? "");
  if (primary === undefined)
    throw addError(
      "conflict",
      "the coordinator's machine is not a node, so the standby could not reach it",
      "add it with `davit node add`, at an address that the other nodes reach. To keep tasks off it, use `davit node drain`",
    );
  if (node.id === primary.id) throw addError("invalid_input", "the primary runs there", "name another node");
  if (witness?.id === primary.id || witness?.id === node.id)
    throw addError("invalid_input", "the witness must be a third node", "name another witness, or leave out --witness");
  for (const { id, name, edge } of [primary, node, ...(witness === undefined ? [] : [witness])]) {
    if (edge !== undefined)
      throw addError(
        "invalid_input",
        `${name} is an edge node, which may be cut off or stolen`,
        "name a node of the main site",
      );
    if (presence.get(id) !== "ready") throw addError("unavailable", `${name} does not answer`, "see `davit node ls`");
    if (hasOutdatedAgent(state, id))
      throw addError("conflict", `the agent of ${name} is too old`, "run `davit upgrade`");
  }
  return primary;
}

/** Throws unless the node's agent binary matches the primary's build, because the standby runs a copy of it. */
async function checkBinary(input: StandbyOperationsInput, node: Node): Promise<void> {
  const architecture = architectureOf(input.world().state.nodeStatus.get(node.id)?.platform.arch ?? "");
  const expected = architecture && (await input.binaryFor(architecture)).sha256;
  if (expected !== undefined && (await hasFileWithHash(input.shellFor(node), AGENT_BINARY, expected))) return;
  throw new DavitError(
    "conflict",
    `cannot add a standby on ${node.name}: its agent is not the coordinator's build of davit ${packageJson.version}`,
    { hint: "run `davit upgrade`" },
  );
}

async function hasFileWithHash(shell: HostCommands, path: string, sha256: string): Promise<boolean> {
  return (await shell.exec(["sha256sum", path])).stdout.startsWith(sha256);
}

/** If the primary's API listens on the address of its node, the standby's listens on the address of its own node. */
function standbyOptionsFrom(options: StandbySetup["options"], primary: Node, standby: Node): StandbySetup["options"] {
  const listen = options["--listen"];
  if (listen?.startsWith(`${primary.address.host}:`) !== true) return options;
  return { ...options, "--listen": listen.replace(primary.address.host, standby.address.host) };
}

/** Copies the binaries that the standby needs to add or upgrade nodes of another architecture. */
async function copyOtherBinaries(
  input: StandbyOperationsInput,
  node: Node,
  folder: string,
  report: ReportProgress,
): Promise<void> {
  const nodeArchitecture = architectureOf(input.world().state.nodeStatus.get(node.id)?.platform.arch ?? "");
  const architecture = nodeArchitecture === "x64" ? "arm64" : "x64";
  // The primary has the binary for the other architecture only if a user has put it next to the primary's own binary.
  const binary = await input.binaryFor(architecture).catch(() => undefined);
  const [shell, path] = [input.shellFor(node), `${folder}/davit-linux-${architecture}`];
  if (binary === undefined || (await hasFileWithHash(shell, path, binary.sha256))) return;
  await runStep(input, report, "binary", `copy the agent for ${architecture} nodes`, async () =>
    uploadBinary(shell, path, { gz: await binary.compress(), sha256: binary.sha256 }, { shouldTestRun: false }),
  );
}

async function removeStandby(input: StandbyOperationsInput, node: Node, report: ReportProgress): Promise<void> {
  const { pairRecord } = input.member.status();
  if (pairRecord?.standby !== node.id)
    throw new DavitError("not_found", `cannot remove the standby on ${node.name}: it has none`, {
      hint:
        pairRecord?.primary === node.id
          ? "it has the primary. Run `davit standby switch` first"
          : "`davit standby ls` shows the roles",
    });
  await continueAlone(input, node, report);
  const removal: StandbyRemoval = { pair: pairRecord.id };
  const skip = (message: string): void => report({ step: "uninstall", state: "skipped", message, elapsedMs: 0 });
  const startedMs = input.clock.bootMs();
  const progress = { step: "uninstall", message: "stop its service and delete its data" };
  report({ ...progress, state: "started", elapsedMs: 0 });
  try {
    const output = (await runOnHost(input, node, "rm", removal)).trim() || "{}";
    const { keptDataDir } = JSON.parse(output) as StandbyRemovalResult;
    if (keptDataDir !== undefined)
      return skip(`the data in ${keptDataDir} is no longer that of this standby, so the data and the service stay`);
    report({ ...progress, state: "done", elapsedMs: input.clock.bootMs() - startedMs });
  } catch (error) {
    skip(
      `its data and keys are still there, but it cannot take over: ${reasonOf(error)}. When the machine is back, run \`sudo davit standby ls\` there. Only if it still waits as a member of this pair, run \`systemctl disable --now davit\` and delete its data directory`,
    );
  }
}

/** A user who removes a working standby wants none. A failed one is recorded first, so that no crash hides its loss. */
async function continueAlone(input: StandbyOperationsInput, { id, name }: Node, report: ReportProgress): Promise<void> {
  const { isPaired, pairRecord } = input.member.status();
  const hasFailed = !isPaired || input.world().presence.get(id) !== "ready";
  const witnessId = pairRecord?.preferredWitness;
  const lostStandby = hasFailed ? { nodeId: id, name, ...(witnessId && { witnessId }) } : undefined;
  await input.queue.commit((state) => recordLostStandby(state, lostStandby));
  await runStep(input, report, "pair", "continue without the standby", () => input.member.removeStandby());
}

/** Runs `davit standby-host` on the node, and returns its output. */
async function runOnHost(
  { shellFor }: StandbyOperationsInput,
  node: Node,
  verb: "add" | "rm",
  request: object,
): Promise<string> {
  const options = { stdin: JSON.stringify(request), timeoutMs: SETUP_TIMEOUT_MS };
  const { exitCode, stdout, stderr } = await shellFor(node).exec([AGENT_BINARY, "standby-host", verb], options);
  if (exitCode === 0) return stdout;
  const [message = "", hint] = stderr.trim().split("\n  hint: ");
  throw new DavitError("bootstrap_failed", `${node.name}: ${lastLine(message).replace(/^davit: /, "")}`, {
    ...(hint !== undefined && { hint }),
  });
}

async function runStep<Result>(
  { clock }: StandbyOperationsInput,
  report: ReportProgress,
  name: string,
  message: string,
  run: () => Promise<Result>,
): Promise<Result> {
  const startedMs = clock.bootMs();
  report({ step: name, state: "started", message, elapsedMs: 0 });
  const result = await run();
  report({ step: name, state: "done", message, elapsedMs: clock.bootMs() - startedMs });
  return result;
}

// Defines `davit standby-host add|rm`, which the help does not show. The command installs or removes the systemd
// service of a standby: a second coordinator that can take over from the primary coordinator. The primary runs the
// command as root on a node, through the agent. Both `add` and `rm` can be repeated after an interruption.

import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, rmdirSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { buildCommand } from "@stricli/core";
import { DavitError } from "#core/base/errors.ts";
import { MEMBER_FILE, type MemberIdentity } from "#core/pair/pair-record.ts";
import type { StandbyRemoval, StandbyRemovalResult, StandbySetup, StandbySetupResult } from "#core/pair/set-up.ts";
import { readFileOrEmpty } from "#ssh/base/local-file.ts";
import { shareCoordinatorBinary } from "#ssh/install/share-binary.ts";
import { LOCAL_SHELL } from "#ssh/shell/local-shell.ts";
import packageJson from "../../../../package.json" with { type: "json" };
import { type CliContext, printVerbatim } from "../../base/context.ts";
import { singleRefArgument } from "../../base/refs.ts";
import { connectTo } from "../../connection/connect.ts";
import { installBinary, removeInstalledBinaries } from "../../operations/install/install-binary.ts";
import {
  enableService,
  findSystemdService,
  isServiceActive,
  startService,
  systemctl,
  thisMachine,
  UNIT_PATH,
  writeFileIfChanged,
} from "../../operations/install/service.ts";
import {
  DATA_DIR,
  OPTIONS_FILE,
  DEBIAN_BINARY_PATH,
  renderOptions,
  renderUnit,
  standbyOptions,
  UNIT_NAME,
} from "../../operations/install/unit.ts";

/** The files that a coordinator writes to its data directory, except the `replaced-…` folders with earlier data. */
const COORDINATOR_FILE_PATTERNS = [
  /^davit\.db(\.copy|\.schema-\d+)?(-wal|-shm)?$/,
  /^(davit\.sock(-network|-loopback)?|dashboard\.sock|token\.sock)$/,
  /^(secret\.key|usage\.gz|member\.json|votes\.json|clocks\.json)(\.new)?$/,
  /^agent-\w+-[0-9a-f]+\.gz$/,
  /^(images|lock|disk-test|reserve)$/,
] as const;

/**
 * Whether `davit standby rm` deletes this file. Other files stay, because users keep their own files, such as
 * `davit.db.bak`, in the data directory.
 */
export function isCoordinatorFile(name: string): boolean {
  return COORDINATOR_FILE_PATTERNS.some((pattern) => pattern.test(name));
}

export const standbyHost = buildCommand<Record<never, never>, [string], CliContext>({
  docs: { brief: "install or remove the service of a standby on this machine; the primary runs this" },
  parameters: { positional: singleRefArgument("VERB", "add or rm") },
  async func(_flags, verb) {
    if (verb !== "add" && verb !== "rm") throw new DavitError("invalid_input", `'${verb}' is neither add nor rm`);
    // The umask inherited from the agent would make the unit and options files unreadable for other users.
    process.umask(0o022);
    const request: unknown = JSON.parse(await this.readStdin());
    if (verb === "rm") return printVerbatim(this, JSON.stringify(removeStandby(request as StandbyRemoval)));
    return printVerbatim(this, JSON.stringify(await addStandby(this, request as StandbySetup)));
  },
});

async function addStandby(context: CliContext, setup: StandbySetup): Promise<StandbySetupResult> {
  const { dataDir = DATA_DIR, flags: currentFlags = {} } = findSystemdService() ?? {};
  const { flags, notes } = standbyOptions(currentFlags, setup.options, thisMachine());
  const options = renderOptions(flags);
  const isPackaged = existsSync(DEBIAN_BINARY_PATH);
  if (isPackaged) checkPackageVersion();
  const wasActive = isServiceActive();
  if (wasActive) await assertNoOtherCluster(context, dataDir, setup.clusterId);
  else assertNoStoppedCoordinator(dataDir);
  const binary = isPackaged ? DEBIAN_BINARY_PATH : installBinary(context);
  await shareCoordinatorBinary(LOCAL_SHELL, binary);
  mkdirSync(dataDir, { recursive: true, mode: 0o700 });
  if (wasActive) systemctl("stop", UNIT_NAME);
  const previousDataDir = await (await context.restorer()).prepareStandby(dataDir, setup).catch((error: unknown) => {
    if (wasActive) startService();
    throw error;
  });
  writeFileIfChanged(context, OPTIONS_FILE, options);
  // The systemd unit of an earlier standby would override the unit of the Debian package.
  const previousUnit = readFileOrEmpty(UNIT_PATH);
  if (isPackaged) rmSync(UNIT_PATH, { force: true });
  else writeFileIfChanged(context, UNIT_PATH, renderUnit(binary));
  enableService();
  startService();
  if (isPackaged) removeInstalledBinaries(context, previousUnit);
  return {
    ...(isPackaged ? {} : { binaryFolder: dirname(binary) }),
    notes: [
      ...notes,
      ...(previousDataDir === undefined ? [] : [`the data that was there before is in ${previousDataDir}`]),
    ],
  };
}

/** Throws if the installed Debian package is older than this binary, which has the primary's version. */
function checkPackageVersion(): void {
  const version = execFileSync(DEBIAN_BINARY_PATH, ["--version"], { encoding: "utf8" }).trim();
  if (Bun.semver.order(version, packageJson.version) >= 0) return;
  throw new DavitError("conflict", `its Debian package has davit ${version}, which is older than the primary`, {
    hint: `install the package of version ${packageJson.version} there with apt`,
  });
}

/** Throws if the coordinator on this host manages another cluster that has nodes. That coordinator must not stop. */
async function assertNoOtherCluster({ env }: CliContext, dataDir: string, clusterId: string): Promise<void> {
  const client = await connectTo({ kind: "socket", path: join(dataDir, "davit.sock") }, env);
  const version = await client("GET /v1/version").catch(() => undefined);
  if (version === undefined || version.clusterId === clusterId || (await client("GET /v1/nodes")).length === 0) return;
  throw new DavitError("conflict", "the coordinator of another cluster runs there", { hint: "choose another node" });
}

/**
 * Throws if the directory has the data of a stopped coordinator that was neither a primary nor a standby. That data may
 * belong to another cluster, and opening it would migrate its database.
 */
export function assertNoStoppedCoordinator(dataDir: string): void {
  if (!existsSync(join(dataDir, "davit.db")) || existsSync(join(dataDir, MEMBER_FILE))) return;
  throw new DavitError("conflict", `${dataDir} there has the data of a stopped coordinator`, {
    hint: "choose another node, or move that directory away if its coordinator is no longer needed",
  });
}

/**
 * Disables the standby's service and deletes its data. `pair` identifies a primary and its standby. If the data does
 * not belong to that pair, changes nothing and returns the directory as `keptDataDir`.
 */
function removeStandby({ pair }: StandbyRemoval): StandbyRemovalResult {
  const dataDir = findSystemdService()?.dataDir ?? DATA_DIR;
  const text = readFileOrEmpty(join(dataDir, MEMBER_FILE));
  if (text === "" && !existsSync(join(dataDir, "secret.key"))) return {};
  if (text === "" || (JSON.parse(text) as MemberIdentity).pair !== pair) return { keptDataDir: dataDir };
  systemctl("disable", "--now", UNIT_NAME);
  // MEMBER_FILE is deleted last, because it marks the rest as a standby's data.
  const names = readdirSync(dataDir).filter((name) => isCoordinatorFile(name) && name !== MEMBER_FILE);
  for (const name of [...names, MEMBER_FILE]) rmSync(join(dataDir, name), { recursive: true, force: true });
  if (dataDir === DATA_DIR && readdirSync(dataDir).length === 0) rmdirSync(dataDir);
  return {};
}

// Defines `davit standby-host add|rm`, which the help does not show. The primary runs it as root on a node, through the
// agent, to install or remove the standby's service. Each verb can be repeated after an interruption.

import { existsSync, mkdirSync, readdirSync, rmdirSync, rmSync } from "node:fs";
import { execFileSync } from "node:child_process";
import { dirname, join } from "node:path";
import { buildCommand } from "@stricli/core";
import packageJson from "../../../package.json" with { type: "json" };
import { DavitError } from "../../core/model/errors.ts";
import { MEMBER_FILE, type MemberIdentity } from "../../core/pair/row.ts";
import type { StandbyRemoval, StandbyRemovalResult, StandbySetUp, StandbySetUpResult } from "../../core/pair/set-up.ts";
import { readFileOrEmpty } from "../../ssh/local-file.ts";
import { connectTo } from "../connect.ts";
import { type CliContext, printResult } from "../context.ts";
import { oneRef } from "../refs.ts";
import { installBinary, removeInstalledBinaries } from "../system/install-binary.ts";
import {
  enableService,
  findService,
  isServiceActive,
  startService,
  systemctl,
  thisMachine,
  UNIT_PATH,
  writeFileIfChanged,
} from "../system/service.ts";
import {
  DATA_DIR,
  OPTIONS_FILE,
  PACKAGED_BINARY,
  renderOptions,
  renderUnit,
  standbyOptions,
  UNIT_NAME,
} from "../system/unit.ts";

/** What a coordinator writes to its data directory, except the folders `replaced-…` with earlier data. */
const OWN_FILES = [
  /^davit\.db(\.copy|\.schema-\d+)?(-wal|-shm)?$/,
  /^(davit\.sock(-network|-loopback)?|dashboard\.sock|token\.sock)$/,
  /^(secret\.key|usage\.gz|member\.json|votes\.json)(\.new)?$/,
  /^agent-\w+-[0-9a-f]+\.gz$/,
  /^(images|lock|disk-test|reserve)$/,
] as const;

/** Whether `davit standby rm` deletes this file. Users keep their own copies beside davit's, such as `davit.db.bak`. */
export function isOwnFile(name: string): boolean {
  return OWN_FILES.some((pattern) => pattern.test(name));
}

export const standbyHost = buildCommand<Record<never, never>, [string], CliContext>({
  docs: { brief: "install or remove the service of a standby on this machine; the primary runs this" },
  parameters: { positional: oneRef("VERB", "add or rm") },
  async func(_flags, verb) {
    if (verb !== "add" && verb !== "rm") throw new DavitError("invalid_input", `'${verb}' is neither add nor rm`);
    // The agent's mask would hide the unit and the options from other users.
    process.umask(0o022);
    const request: unknown = JSON.parse(await this.readStdin());
    if (verb === "rm") return printResult(this, JSON.stringify(removeStandby(request as StandbyRemoval)));
    return printResult(this, JSON.stringify(await addStandby(this, request as StandbySetUp)));
  },
});

async function addStandby(context: CliContext, setUp: StandbySetUp): Promise<StandbySetUpResult> {
  const { dataDir = DATA_DIR, flags: currentFlags = {} } = findService() ?? {};
  const { flags, notes } = standbyOptions(currentFlags, setUp.options, thisMachine());
  const options = renderOptions(flags);
  const isPackaged = existsSync(PACKAGED_BINARY);
  if (isPackaged) checkPackage();
  const wasActive = isServiceActive();
  if (wasActive) await refuseOtherCluster(context, dataDir, setUp.clusterId);
  else refuseStoppedCoordinator(dataDir);
  const binary = isPackaged ? PACKAGED_BINARY : installBinary(context);
  mkdirSync(dataDir, { recursive: true, mode: 0o700 });
  if (wasActive) systemctl("stop", UNIT_NAME);
  const kept = await (await context.restorer()).prepareStandby(dataDir, setUp).catch((error: unknown) => {
    if (wasActive) startService();
    throw error;
  });
  writeFileIfChanged(context, OPTIONS_FILE, options);
  // The unit of an earlier standby would override that of the package.
  const previousUnit = readFileOrEmpty(UNIT_PATH);
  if (isPackaged) rmSync(UNIT_PATH, { force: true });
  else writeFileIfChanged(context, UNIT_PATH, renderUnit(binary));
  enableService();
  startService();
  if (isPackaged) removeInstalledBinaries(context, previousUnit);
  return {
    ...(isPackaged ? {} : { binaryFolder: dirname(binary) }),
    notes: [...notes, ...(kept === undefined ? [] : [`the data that was there before is in ${kept}`])],
  };
}

/** This binary is the primary's release, and a standby must not be older. */
function checkPackage(): void {
  const version = execFileSync(PACKAGED_BINARY, ["--version"], { encoding: "utf8" }).trim();
  if (Bun.semver.order(version, packageJson.version) >= 0) return;
  throw new DavitError("conflict", `its Debian package has davit ${version}, which is older than the primary`, {
    hint: `install the package of version ${packageJson.version} there with apt`,
  });
}

/** Asks a running coordinator before it is stopped, so that another cluster is not disturbed. */
async function refuseOtherCluster({ env }: CliContext, dataDir: string, clusterId: string): Promise<void> {
  const client = await connectTo({ kind: "socket", path: join(dataDir, "davit.sock") }, env);
  const version = await client("GET /v1/version").catch(() => undefined);
  if (version === undefined || version.clusterId === clusterId || (await client("GET /v1/nodes")).length === 0) return;
  throw new DavitError("conflict", "the coordinator of another cluster runs there", { hint: "choose another node" });
}

/** Opening the data of a stopped coordinator would migrate it, although it may belong to another cluster. */
export function refuseStoppedCoordinator(dataDir: string): void {
  if (!existsSync(join(dataDir, "davit.db")) || existsSync(join(dataDir, MEMBER_FILE))) return;
  throw new DavitError("conflict", `${dataDir} there has the data of a stopped coordinator`, {
    hint: "choose another node, or move that directory away if its coordinator is no longer needed",
  });
}

/** Deletes only the data of this pair. */
function removeStandby({ pair }: StandbyRemoval): StandbyRemovalResult {
  const dataDir = findService()?.dataDir ?? DATA_DIR;
  const text = readFileOrEmpty(join(dataDir, MEMBER_FILE));
  if (text === "" && !existsSync(join(dataDir, "secret.key"))) return {};
  if (text === "" || (JSON.parse(text) as MemberIdentity).pair !== pair) return { keptDataDir: dataDir };
  systemctl("disable", "--now", UNIT_NAME);
  // The member's file goes last, because it marks the rest as a standby's data.
  const names = readdirSync(dataDir).filter((name) => isOwnFile(name) && name !== MEMBER_FILE);
  for (const name of [...names, MEMBER_FILE]) rmSync(join(dataDir, name), { recursive: true, force: true });
  if (dataDir === DATA_DIR && readdirSync(dataDir).length === 0) rmdirSync(dataDir);
  return {};
}

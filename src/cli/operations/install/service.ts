// Manages the coordinator's systemd service on this machine: reads and writes its files, starts it and checks its
// state. The service was created by `davit install` or by the Debian package.

import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { networkInterfaces } from "node:os";
import { dirname } from "node:path";
import type { StandbyView } from "#contract/cluster/standby.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { renameDurably, syncPath } from "#disk/sync.ts";
import { readFileOrEmpty } from "#ssh/base/local-file.ts";
import { type CliContext, printResult } from "../../base/context.ts";
import { poll } from "../../base/poll.ts";
import { connectTo } from "../../connection/connect.ts";
import { DATA_DIR, type Machine, OPTIONS_FILE, parseServiceOptions, UNIT_NAME, type UpFlags } from "./unit.ts";

export const UNIT_PATH = `/etc/systemd/system/${UNIT_NAME}`;
const ENABLED_UNITS_DIR = "/etc/systemd/system/multi-user.target.wants";
const PACKAGED_UNIT_PATH = `/usr/lib/systemd/system/${UNIT_NAME}`;
/**
 * How long to wait for the coordinator after it starts. Even with a large database, it responds within about two
 * seconds.
 */
const READY_TIMEOUT_MS = 15_000;
/**
 * The longer timeout that applies as long as the coordinator's process has not exited or restarted. The host may just
 * be slow or busy.
 */
const SLOW_START_TIMEOUT_MS = 120_000;

/**
 * How long a pair (the primary coordinator and its standby) may take to choose a primary. If there is none after this
 * time, the coordinator is waiting for another machine or for a person.
 */
const PRIMARY_TIMEOUT_MS = 10_000;

export type InstalledService = { readonly dataDir: string; readonly flags: UpFlags };

/**
 * Returns the installed service. Returns undefined if there is none, or if this process is not root and so cannot
 * change it.
 */
export function findSystemdService(): InstalledService | undefined {
  if (process.getuid?.() !== 0) return undefined;
  const unit = [UNIT_PATH, PACKAGED_UNIT_PATH].map(readFileOrEmpty).find((text) => text !== "");
  if (unit === undefined) return undefined;
  const flags = parseServiceOptions(unit, readFileOrEmpty(OPTIONS_FILE));
  return { flags, dataDir: flags["--data-dir"] ?? DATA_DIR };
}

/** Returns true if the service is running, or if systemd keeps trying to start it. */
export function isServiceActive(): boolean {
  return !["inactive", "failed", undefined].includes(readProperty("ActiveState"));
}

/** Returns a property of the service, or undefined if systemd does not answer. */
function readProperty(name: string): string | undefined {
  try {
    return execFileSync("systemctl", ["show", `--property=${name}`, "--value", UNIT_NAME], { encoding: "utf8" }).trim();
  } catch {
    return undefined;
  }
}

/** Starts the service. After many starts in a short time, systemd refuses to start it until `reset-failed` is run. */
export function startService(): void {
  try {
    systemctl("start", UNIT_NAME);
  } catch {
    systemctl("reset-failed", UNIT_NAME);
    systemctl("start", UNIT_NAME);
  }
}

/**
 * Makes the service start at boot. Uses `systemctl reenable`, because an existing symlink may point to a previous unit
 * file.
 */
export function enableService(): void {
  systemctl("daemon-reload");
  systemctl("reenable", UNIT_NAME);
  syncPath(ENABLED_UNITS_DIR);
}

export function systemctl(...args: string[]): void {
  try {
    execFileSync("systemctl", args, { stdio: ["ignore", "pipe", "pipe"] });
  } catch (error) {
    throw new DavitError("internal", `systemctl ${args.join(" ")}: ${reasonOf(error)}`, {
      hint: "see its log: `journalctl -u davit`",
      cause: error,
    });
  }
}

/**
 * Waits until the coordinator answers. With `acceptsNoPrimary`, the wait also ends if the coordinator runs but
 * its pair has no primary. The result is then the state of the pair, as this coordinator reports it.
 */
export async function waitUntilReady(
  context: CliContext,
  dataDir: string,
  acceptsNoPrimary = false,
): Promise<StandbyView | undefined> {
  const client = await connectTo({ kind: "socket", path: `${dataDir}/davit.sock` }, context.env);
  const pid = readProperty("MainPID");
  const isSameProcess = (): boolean => Number(pid) > 0 && readProperty("MainPID") === pid;
  const startMs = context.nowMs();
  const check = async (): Promise<{ readonly error?: unknown; readonly view?: StandbyView }> => {
    try {
      await client("GET /v1/health");
      return {};
    } catch (error) {
      if (!acceptsNoPrimary || context.nowMs() - startMs < PRIMARY_TIMEOUT_MS) return { error };
      const view = await client("GET /v1/standby").catch(() => undefined);
      return view?.state === "waiting" ? { view } : { error };
    }
  };
  const { error, view } = await poll(context, {
    read: check,
    isDone: (result) =>
      result.error === undefined || (context.nowMs() - startMs >= READY_TIMEOUT_MS && !isSameProcess()),
    timeoutMs: SLOW_START_TIMEOUT_MS,
  });
  if (error === undefined) return view;
  throw new DavitError("timeout", `the coordinator was started, but does not answer: ${reasonOf(error)}`, {
    hint: "see its log: `journalctl -u davit`",
    cause: error,
  });
}

export function thisMachine(): Machine {
  const localAddresses = Object.values(networkInterfaces()).flatMap((entries = []) =>
    entries.map(({ address }) => address),
  );
  const addresses = new Set(["0.0.0.0", "[::]", ...localAddresses]);
  return { hasAddress: (address) => addresses.has(address), hasFile: existsSync };
}

export function writeFileIfChanged(context: CliContext, path: string, text: string): void {
  if (readFileOrEmpty(path) === text) return printResult(context, `${path} is up to date`);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(`${path}.new`, text, { mode: 0o644 });
  renameDurably(`${path}.new`, path);
  printResult(context, `wrote ${path}`);
}

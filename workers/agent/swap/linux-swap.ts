// Implements davit's swap on a Linux host. Its pieces are files in the folder `swap` of the agent's state.

import { existsSync, readdirSync, statfsSync } from "node:fs";
import { release } from "node:os";
import { DavitError } from "#core/base/errors.ts";
import { readTextOrEmpty, tryRead } from "#disk/read-file.ts";
import { diskBytes } from "../host/proc.ts";
import { mappedNameOf, PIECE_PREFIX, readSwapAreas } from "../host/swap-areas.ts";
import { HOST_ENVIRONMENT, type RunHostCommand } from "../os/run-command.ts";
import type { AgentPaths } from "../state/config.ts";
import addPieceScript from "./add-piece.sh" with { type: "text" };
import type { SwapHost } from "./node-swap.ts";
import removePieceScript from "./remove-piece.sh" with { type: "text" };
import { SwapLimits } from "./swap-limits.ts";

/** ext4 and XFS write to allocated blocks in place. Btrfs and ZFS need memory and free space for each write. */
const SAFE_FILE_SYSTEMS: ReadonlySet<number> = new Set([0xef53, 0x58465342]);
/** `swapoff` reads all pages of a piece back. */
const TIMEOUT_MS = 600_000;

/** `root` is the directory that contains /proc, /sys, /run, /usr and /lib. */
export function createSwapHost(
  root: string,
  { stateDir, runtimeDir }: Pick<AgentPaths, "stateDir" | "runtimeDir">,
  run: RunHostCommand,
): SwapHost {
  const folder = `${stateDir}/swap`;
  const limits = new SwapLimits(root, `${runtimeDir}/swap-limits`);
  const runScript = async (script: string, ...args: readonly string[]): Promise<void> => {
    const { exitCode, stderr } = await run(["sh", "-c", script, "davit-swap", folder, ...args], {
      timeoutMs: TIMEOUT_MS,
    });
    if (exitCode !== 0) throw new DavitError("unavailable", stderr.trim() || `exit code ${exitCode}`);
  };
  const hasDmCrypt = mayHaveDmCrypt(root);
  return {
    readFacts() {
      const { free, total } = tryRead(() => diskBytes(stateDir)) ?? { free: 0, total: 0 };
      const devices = list(`${root}/sys/block`).filter((name) => name.startsWith("dm-"));
      const names = new Set([...list(folder), ...devices.map((device) => mappedNameOf(root, device))]);
      return {
        areas: readSwapAreas(root),
        pieces: [...names].filter((name) => name.startsWith(PIECE_PREFIX)).toSorted(),
        disk: { freeBytes: free, totalBytes: total },
        // systemd writes this file when it finds that it runs in a container.
        isContainer: existsSync(`${root}/run/systemd/container`),
        hasCgroupV2: limits.hasCgroupV2(),
        hasSwapAccounting: limits.hasAccounting(),
        hasDmCrypt,
        hasDmsetup: HOST_ENVIRONMENT.PATH.split(":").some((path) => existsSync(`${root}${path}/dmsetup`)),
        hasSafeFileSystem: SAFE_FILE_SYSTEMS.has(tryRead(() => statfsSync(stateDir).type) ?? 0),
      };
    },
    add: (piece, bytes) => runScript(addPieceScript, piece, String(bytes)),
    remove: (piece) => runScript(removePieceScript, piece),
    slice: limits,
    reserve: () => limits.reserve(),
    endReservation: () => limits.restore(),
  };
}

function list(folder: string): readonly string[] {
  return tryRead(() => readdirSync(folder)) ?? [];
}

/** If the kernel has no list of its modules, only a try can tell. */
function mayHaveDmCrypt(root: string): boolean {
  const modules = `${root}/lib/modules/${release()}`;
  return (
    list(`${modules}/kernel/drivers/md`).some((name) => name.startsWith("dm-crypt.ko")) ||
    /^$|\/dm-crypt\.ko/.test(readTextOrEmpty(`${modules}/modules.builtin`))
  );
}

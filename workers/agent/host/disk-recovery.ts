// Recovers from a full disk once there is free space again. It starts Docker if its systemd unit has failed, and
// recreates the files with which the agent reserves disk space.

import { reasonOf } from "#core/base/errors.ts";
import type { DiskReserve } from "#disk/reserve.ts";
import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import { Loop } from "#ports/loop.ts";
import { type RunHostCommand, runOrThrow } from "../os/run-command.ts";
import type { HostResources } from "./resource-pressure.ts";

const CHECK_INTERVAL_MS = 10_000;
/** Enough free space for Docker to start and for the reserve files. */
const MIN_FREE = { bytes: 32 * 1024 ** 2, inodes: 500 } as const;
const ENGINE_UNITS = ["containerd.service", "docker.socket", "docker.service"] as const;
/**
 * Matches the `Result` property of a systemd unit that crashed or could not start. If a user has stopped the unit, its
 * `Result` is `success` or `timeout`.
 */
const FAILED_RESULT_PATTERN = /^Result=(exit-code|resources|start-limit-hit|service-start-limit-hit)$/m;

export type DiskRecoveryContext = {
  readonly clock: Clock;
  readonly log: Log;
  readonly run: RunHostCommand;
  readonly reserve: Pick<DiskReserve, "fill">;
  readonly readResources: () => HostResources;
  readonly isEngineDown: () => boolean;
};

/** Starts the checks. They end when the returned loop is stopped. */
export function startDiskRecovery(context: DiskRecoveryContext): Loop {
  const loop = new Loop({
    clock: context.clock,
    run: async () => {
      if (hasFreeSpace(context.readResources())) {
        if (context.isEngineDown()) await startFailedEngine(context);
        await context.reserve.fill();
      }
      return CHECK_INTERVAL_MS;
    },
    onError: (error) => context.log.warn("cannot recover from a full disk", { reason: reasonOf(error) }),
    retryMs: CHECK_INTERVAL_MS,
  });
  loop.wake();
  return loop;
}

function hasFreeSpace({ fileSystems }: HostResources): boolean {
  return fileSystems.every(
    ({ bytes, inodes }) => bytes.free >= MIN_FREE.bytes && (inodes.total === 0 || inodes.free >= MIN_FREE.inodes),
  );
}

async function startFailedEngine({ run, log }: DiskRecoveryContext): Promise<void> {
  const { stdout } = await run(["systemctl", "show", "--property=ActiveState,Result", "docker.service"]);
  if (!/^ActiveState=failed$/m.test(stdout) || !FAILED_RESULT_PATTERN.test(stdout)) return;
  log.info("starting Docker, whose unit has failed");
  // The exit code is ignored, because not every host has all of these units.
  await run(["systemctl", "reset-failed", ...ENGINE_UNITS]);
  await runOrThrow(run, "start Docker", ["systemctl", "start", "--no-block", "docker.service"]);
}

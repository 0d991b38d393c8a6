// Freezes containers through their cgroups for a limited time, and makes sure that they go on. Docker is not told: after
// `docker pause` it calls a container unhealthy until its next check, and proxies such as Traefik then drop its routes.

import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { isMissingFileError } from "#disk/read-file.ts";
import type { MountingContainer } from "#ports/engine-volumes.ts";
import { freezeAndWait, freezerPathOf, freezerValue, holdFrozen } from "../../host/cgroup-freezer.ts";
import { isHolder, unitNames } from "../../host/program-names.ts";
import type { VolumeOperationDeps } from "../base/operation.ts";
import { runProgram, runProgramOrThrow } from "../base/program.ts";

const TIMER_PREFIX = "davit-unpause-";
/** The timer is for an agent that has died, so it leaves a living one the time to end the pause. */
const TIMER_DELAY_MS = 1_000;
const ERROR_PREFIX = "cannot pause the volume's containers";

export type FreezeDeps = Pick<VolumeOperationDeps, "clock" | "pauses" | "pidOf">;

export type Freeze = {
  /** The name of the systemd timer. */
  readonly timer: string;
  readonly containerIds: readonly string[];
  /** `wasUnbroken` is false if a container was thawed before this call. */
  readonly end: () => Promise<{ readonly wasUnbroken: boolean; readonly durationMs: number }>;
  /** Resolves after any end, also one at the limit or for the stop of a container. */
  readonly ended: Promise<unknown>;
};

/** `slices` have the processes of programs, which run outside of their containers. */
type Targets = { readonly timer: string; readonly paths: readonly string[]; readonly slices: readonly string[] };

export async function freeze(
  { clock, pauses, pidOf }: FreezeDeps,
  containers: readonly MountingContainer[],
  limitMs: number,
): Promise<Freeze> {
  const findPath = async ({ id }: MountingContainer): Promise<string> => freezerPathOf("", id, await pidOf(id));
  const paths = await Promise.all(containers.map(findPath)).catch(explainFailure);
  const slices = containers.filter(isHolder).map(({ id }) => unitNames(id).slice);
  const targets = { timer: `${TIMER_PREFIX}${randomUUID()}`, paths, slices };
  await runProgramOrThrow(ERROR_PREFIX, timerArgv(targets, limitMs + TIMER_DELAY_MS));
  const startedMs = clock.bootMs();
  const ending = new AbortController();
  const limit = clock.after(limitMs, () => ending.abort());
  const recordEnd = pauses.begin(containers, () => ending.abort());
  const releases = paths.map(holdFrozen);
  const frozen = freezeAll(clock, targets, ending.signal);
  const ended = Promise.allSettled([frozen, once(ending.signal, "abort")]).then(async () => {
    limit.cancel();
    const results = releases.map((release) => release());
    const signals = await Promise.all(slices.map((slice) => runProgram(signalArgv(slice, "CONT"))));
    const durationMs = Math.ceil(clock.bootMs() - startedMs);
    recordEnd();
    if (!results.includes("failed") && signals.every(({ exitCode }) => exitCode === 0))
      await runProgram(["systemctl", "stop", `${targets.timer}.timer`]);
    return { wasUnbroken: results.every((result) => result === "was_frozen"), durationMs };
  });
  const end: Freeze["end"] = async () => {
    const hasEndedEarly = ending.signal.aborted;
    ending.abort();
    return { ...(await ended), ...(hasEndedEarly && { wasUnbroken: false }) };
  };
  await frozen.catch(async (error: unknown) => {
    await end();
    throw error;
  });
  return { timer: targets.timer, containerIds: containers.map(({ id }) => id), end, ended };
}

/** Ends the pauses of an agent that has died. Its successor would count their failed health checks. */
export async function endLeftoverPauses(): Promise<void> {
  // The timers stay, in case this fails. A later pause that one of them ends is noticed, and repeated.
  await runProgram(["systemctl", "start", "--all", `${TIMER_PREFIX}*.service`]);
}

async function freezeAll(clock: FreezeDeps["clock"], { paths, slices }: Targets, signal: AbortSignal): Promise<void> {
  for (const slice of slices) await runProgramOrThrow(ERROR_PREFIX, signalArgv(slice, "STOP"));
  for (const path of paths) await freezeAndWait(clock, path, signal).catch(explainFailure);
}

function explainFailure(cause: unknown): never {
  const reason = isMissingFileError(cause) ? "one of them has just stopped" : reasonOf(cause);
  throw new DavitError("unavailable", `${ERROR_PREFIX}: ${reason}`, { cause });
}

/** All containers of a host have the same version of cgroups. `tee` goes on if one of them is gone. */
function timerArgv({ timer, paths, slices }: Targets, delayMs: number): readonly string[] {
  const schedule = [`--unit=${timer}`, `--on-active=${delayMs}ms`, "--timer-property=AccuracySec=100ms"];
  const signals = slices.map((slice) => `--property=ExecStartPre=-${signalArgv(slice, "CONT").join(" ")}`);
  const write = ["sh", "-c", `echo ${freezerValue(paths[0] ?? "", false)} | tee "$@"`, "sh", ...paths];
  return ["systemd-run", "--quiet", "--collect", ...schedule, ...signals, ...write];
}

/** `systemctl freeze` would need cgroup v2. */
function signalArgv(slice: string, signal: "STOP" | "CONT"): readonly string[] {
  return ["systemctl", "kill", `--signal=${signal}`, slice];
}

// Refuses values with which no container can start. Earlier releases accepted them, so a service that has such a value
// in a stored version may keep it. Otherwise its stack could no longer be deployed or rolled back. Pure.

import { isSignal } from "../../base/signal.ts";
import { isProgram } from "../../model/services/program.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import { MAX_OWNER_ID } from "../../model/volumes/folder-contents.ts";
import type { State } from "../../model/world.ts";
import { throwIfInvalid, validationError } from "./validation-error.ts";

/** Throws `invalid_input` with all such values that are new. */
export function checkStartable(state: State, action: string, specs: readonly ServiceSpec[]): void {
  const errors = specs.flatMap((spec) => {
    const faults = faultsOf(spec);
    if (faults.length === 0) return [];
    const versions = [...state.serviceVersion.values()].filter((version) => version.spec.name === spec.name);
    const stored = new Set(versions.flatMap((version) => faultsOf(version.spec)));
    return faults.filter((fault) => !stored.has(fault)).map((fault) => validationError(spec.name, fault));
  });
  throwIfInvalid(action, errors);
}

function faultsOf({ template: { container, resources } }: ServiceSpec): readonly string[] {
  const { env, command, entrypoint, user, workingDir, stopSignal = "", mounts } = container;
  const texts = { environment: Object.values(env), command, entrypoint, user: [user], working_dir: [workingDir] };
  const faults = Object.entries(texts)
    .filter(([, values]) => values?.some((value) => value?.includes("\0")))
    .map(([key]) => `${key}: has a NUL character in it`);
  // systemd runs the programs, and accepts more than a container engine.
  const isContainer = !isProgram(container);
  if (isContainer && stopSignal !== "" && !isSignal(stopSignal))
    faults.push(`stop_signal: '${stopSignal.slice(0, 60)}' is not a signal, such as SIGTERM or 15`);
  if (isContainer && !Number.isInteger(resources.limits.memoryBytes))
    faults.push("the memory limit is not a whole number of bytes");
  for (const mount of mounts) {
    if (mount.kind !== "secret" && mount.kind !== "config") continue;
    if (mount.target === "/") faults.push(`a ${mount.kind} cannot be mounted at /`);
    if (Math.max(mount.uid ?? 0, mount.gid ?? 0) > MAX_OWNER_ID)
      faults.push(`the uid and gid of a ${mount.kind} must be at most ${MAX_OWNER_ID}`);
  }
  return faults;
}

// Reconstructs a service's original container specification from the assignments of its tasks. In an assignment,
// placeholders such as `{{.Task.Slot}}` are already filled in, and the name of a per-replica volume ends with the
// task's slot number. This file undoes both. Otherwise a new task in another slot would get the values of an existing
// task. Pure.

import { fillTemplate, type TemplateValues } from "../assignments/templates.ts";
import { mountedVolumeName } from "../facts/volumes/per-replica-volumes.ts";
import type { TaskAssignment } from "../model/assignments.ts";
import type { ContainerSpec, Mount, VolumeMount } from "../model/services/service-spec.ts";

/** A task's assignment and the values of its placeholders. */
export type AssignedTask = { readonly assignment: TaskAssignment; readonly values: TemplateValues };

/** The placeholders whose values differ between tasks, the most specific first. */
const PLACEHOLDERS = ["Task.ID", "Task.Name", "Node.Hostname", "Node.ID", "Task.Slot"].map((name) => `{{.${name}}}`);

/**
 * `tasks` are one or more tasks of the same version. `base` is the container specification of another version of the
 * service. Its values are tried first, because they still contain their placeholders.
 */
export function reconstructContainer(
  tasks: readonly [AssignedTask, ...AssignedTask[]],
  base?: ContainerSpec,
): ContainerSpec {
  const { container } = tasks[0].assignment;
  const { env, hostname, mounts } = container;
  const reconstruct = (read: (spec: ContainerSpec) => string | undefined): string => reconstructText(tasks, read, base);
  return {
    ...container,
    env: Object.fromEntries(Object.keys(env).map((name) => [name, reconstruct((spec) => spec.env[name])])),
    ...(hostname === undefined ? {} : { hostname: reconstruct((spec) => spec.hostname) }),
    mounts: mounts.map((mount) => {
      if (mount.kind === "bind") return { ...mount, source: reconstruct((spec) => bindSourceAt(spec, mount.target)) };
      return mount.kind === "volume" ? reconstructVolumeMount(mount, tasks[0].assignment.slot, base) : mount;
    }),
  };
}

/** Returns the first candidate template that expands to each task's actual value. */
function reconstructText(
  tasks: readonly [AssignedTask, ...AssignedTask[]],
  read: (container: ContainerSpec) => string | undefined,
  base: ContainerSpec | undefined,
): string {
  const actualValues = tasks.map(({ assignment, values }) => ({ text: read(assignment.container) ?? "", values }));
  const [{ values }] = tasks;
  const firstText = actualValues[0]?.text ?? "";
  const withPlaceholders = PLACEHOLDERS.map((placeholder) => {
    const value = fillTemplate(placeholder, values);
    return value === "" ? firstText : firstText.replaceAll(value, placeholder);
  });
  const candidates = [base === undefined ? undefined : read(base), firstText, ...withPlaceholders];
  const matchesAllTasks = (text: string | undefined): text is string =>
    text !== undefined && actualValues.every((task) => fillTemplate(text, task.values) === task.text);
  return candidates.find(matchesAllTasks) ?? firstText;
}

function bindSourceAt({ mounts }: ContainerSpec, target: string): string | undefined {
  const mount = mounts.find(
    (candidate): candidate is Extract<Mount, { kind: "bind" }> =>
      candidate.kind === "bind" && candidate.target === target,
  );
  return mount?.source;
}

function reconstructVolumeMount(mount: VolumeMount, slot: number, base: ContainerSpec | undefined): VolumeMount {
  const baseMount = base?.mounts.find(
    (candidate): candidate is VolumeMount => candidate.kind === "volume" && candidate.target === mount.target,
  );
  if (baseMount !== undefined && mountedVolumeName(baseMount, slot) === mount.volume)
    return { ...mount, volume: baseMount.volume, ...(baseMount.perReplica === true ? { perReplica: true } : {}) };
  const declaredName = declaredVolumeName(mount.volume, slot);
  return declaredName === undefined ? mount : { ...mount, volume: declaredName, perReplica: true };
}

/**
 * Returns the name of the declared volume for a per-replica volume of this slot, or undefined if the name does not have
 * that form.
 */
export function declaredVolumeName(volume: string, slot: number): string | undefined {
  const suffix = `.${slot}`;
  return slot > 0 && volume.endsWith(suffix) ? volume.slice(0, -suffix.length) : undefined;
}

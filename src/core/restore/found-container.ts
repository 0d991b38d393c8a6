// Reconstructs a service's original container specification from the assignments of its tasks. In an assignment,
// placeholders such as {{.Task.Slot}} and per-replica volume names are already resolved. They must be restored, or a
// new task in another slot would get this task's values. Pure.

import { mountedName } from "../facts/replica-volumes.ts";
import type { ContainerSpec, Mount, VolumeMount } from "../model/service-spec.ts";
import type { TaskWork } from "../model/work.ts";
import { fillTemplate, type TemplateValues } from "../work/templates.ts";

/** A task's assignment and the values of its placeholders. */
export type ToldTask = { readonly work: TaskWork; readonly values: TemplateValues };

/** The placeholders whose values differ between tasks, the most specific first. */
const PLACEHOLDERS = ["Task.ID", "Task.Name", "Node.Hostname", "Node.ID", "Task.Slot"].map((name) => `{{.${name}}}`);

/**
 * `tasks` are one or more tasks of the same version. `base` is the container specification of another version of the
 * service.
 */
export function writtenContainer(tasks: readonly [ToldTask, ...ToldTask[]], base?: ContainerSpec): ContainerSpec {
  const { container } = tasks[0].work;
  const { env, hostname, mounts } = container;
  const written = (read: (one: ContainerSpec) => string | undefined): string => writtenText(tasks, read, base);
  return {
    ...container,
    env: Object.fromEntries(Object.keys(env).map((name) => [name, written((one) => one.env[name])])),
    ...(hostname === undefined ? {} : { hostname: written((one) => one.hostname) }),
    mounts: mounts.map((mount) => {
      if (mount.kind === "bind") return { ...mount, source: written((one) => sourceAt(one, mount.target)) };
      return mount.kind === "volume" ? writtenVolume(mount, tasks[0].work.slot, base) : mount;
    }),
  };
}

/** Returns the first candidate template that expands to each task's actual value. */
function writtenText(
  tasks: readonly [ToldTask, ...ToldTask[]],
  read: (container: ContainerSpec) => string | undefined,
  base: ContainerSpec | undefined,
): string {
  const told = tasks.map(({ work, values }) => ({ text: read(work.container) ?? "", values }));
  const [{ values }] = tasks;
  const first = told[0]?.text ?? "";
  const general = PLACEHOLDERS.map((placeholder) => {
    const value = fillTemplate(placeholder, values);
    return value === "" ? first : first.replaceAll(value, placeholder);
  });
  const candidates = [base === undefined ? undefined : read(base), first, ...general];
  const fits = (text: string | undefined): text is string =>
    text !== undefined && told.every((one) => fillTemplate(text, one.values) === one.text);
  return candidates.find(fits) ?? first;
}

function sourceAt({ mounts }: ContainerSpec, target: string): string | undefined {
  const mount = mounts.find(
    (one): one is Extract<Mount, { kind: "bind" }> => one.kind === "bind" && one.target === target,
  );
  return mount?.source;
}

function writtenVolume(mount: VolumeMount, slot: number, base: ContainerSpec | undefined): VolumeMount {
  const before = base?.mounts.find((one): one is VolumeMount => one.kind === "volume" && one.target === mount.target);
  if (before !== undefined && mountedName(before, slot) === mount.volume)
    return { ...mount, volume: before.volume, ...(before.perReplica === true ? { perReplica: true } : {}) };
  const declared = declaredFor(mount.volume, slot);
  return declared === undefined ? mount : { ...mount, volume: declared, perReplica: true };
}

/**
 * Returns the name of the declared volume for a per-replica volume of this slot, or undefined if the name does not have
 * that form.
 */
export function declaredFor(volume: string, slot: number): string | undefined {
  const end = `.${slot}`;
  return slot > 0 && volume.endsWith(end) ? volume.slice(0, -end.length) : undefined;
}

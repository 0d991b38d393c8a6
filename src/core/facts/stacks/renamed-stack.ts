// Decides whether a new stack is an earlier one under another name. Staging beside production and a second client with
// the same file are none: they have a name from outside the file, other files, or a folder of their own. Pure.

import type { StackInputs, StackProject } from "#contract/services/service-spec.ts";
import type { RecordedProjectView } from "#contract/services/stacks.ts";
import { deepEqual } from "../../base/canonical.ts";

/** `services` and `volumes` are sorted names without the stack's prefix. */
type Outline = { readonly name: string; readonly services: readonly string[]; readonly volumes: readonly string[] };

export type NewStack = Outline & {
  readonly project: StackProject;
  readonly inputs: StackInputs;
  /** The full names of all its volumes, also of external ones. */
  readonly volumeNames: readonly string[];
};

/** `data` names its volumes and folders that hold data. */
export type EarlierStack = Outline & {
  readonly data: readonly string[];
  readonly project: RecordedProjectView | undefined;
};

export function keysOf(stack: string, records: readonly { readonly name: string }[]): readonly string[] {
  return records.map(({ name }) => (name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : name)).sort();
}

/** `exists` tells whether this machine has a folder. */
export function findRenamedStack(
  local: NewStack,
  stacks: readonly EarlierStack[],
  exists: (folder: string) => boolean,
): EarlierStack | undefined {
  return stacks.find((old) => {
    const { machine, folder, inputs } = old.project ?? {};
    if (machine !== local.project.machine || folder === undefined || inputs?.isNameGiven === true) return false;
    if (!isSameOrUnknown(inputs?.env?.files, local.inputs.env?.files)) return false;
    if (!isSameOrUnknown(inputs?.composeFiles, local.inputs.composeFiles)) return false;
    // A volume with a fixed name keeps its data under any name of the stack.
    if (old.data.every((name) => local.volumeNames.includes(name))) return false;
    // The same file in the same folder may have been edited too.
    if (folder === local.project.folder && inputs?.composeFiles !== undefined) return true;
    return (folder === local.project.folder || !exists(folder)) && hasSameOutline(old, local);
  });
}

function isSameOrUnknown(recorded: readonly string[] | undefined, local: readonly string[] | undefined): boolean {
  return recorded === undefined || deepEqual(recorded, local);
}

/** A stack that was removed has only its volumes. It may also have kept some that its file no longer has. */
function hasSameOutline(old: Outline, local: Outline): boolean {
  const hasSameServices = old.services.length === 0 || deepEqual(old.services, local.services);
  const hasSameVolumes = local.volumes.every((key) => old.volumes.includes(key));
  return hasSameServices && hasSameVolumes && old.services.length + local.volumes.length > 0;
}

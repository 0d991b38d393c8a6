// Keeps a confined stack and somebody else from sharing an object only because they use the same name. Specifications
// refer to secrets, networks, volumes and services by name, and a name can outlive its object, as after a rollback. So
// a change outside a stack could give the stack something that it has no grant for. This file checks the changes of all
// callers inside the commit. Pure.

import { throwIfInvalid, type ValidationError } from "../commands/checks/validation-error.ts";
import type { Command } from "../commands/command.ts";
import { hasConfinedWriter, mayBeTokenVersion } from "../facts/confined-stacks.ts";
import { currentVersion } from "../facts/current-version.ts";
import { declaredVolumeName } from "../facts/per-replica-volumes.ts";
import { grantOf, isGranted, renderGrants } from "../model/grants.ts";
import type { Change, ServiceVersion, Volume } from "../model/records.ts";
import type { ServiceSpec } from "../model/service-spec.ts";
import { applyChanges, copyState, type State } from "../model/world.ts";
import { versionsInUse } from "../grants/missing-grants.ts";
import { serviceRule, volumeRule } from "../grants/spec-rules.ts";
import { grantsOf, type NamedKind, StackScope } from "../grants/stack-scope.ts";

type NamedObject = { readonly kind: NamedKind; readonly name: string };
/** A use of an object that is not the stack's own. `object` is written like a grant, such as `secret=shop_key`. */
type Reference = { readonly user: string; readonly object: string; readonly isGrantable: boolean };
type Clash = NamedObject & { readonly message: string; readonly hint: string };

const NAMED_KINDS: readonly NamedKind[] = ["service", "volume", "network", "secret"];

/** Makes a command throw `conflict` if it lets a confined stack share an object for which that stack has no grant. */
export function guardSharedNames<Result>(command: Command<Result>): Command<Result> {
  return (before, context) => {
    const outcome = command(before, context);
    const written = outcome.changes.flatMap(writtenObjects);
    const stacks = written.length === 0 ? [] : confinedStacks(before);
    if (stacks.length === 0) return outcome;
    const after = copyState(before);
    applyChanges(after, outcome.changes);
    const reassigned = written.filter((object) => getsNewOwner(before, after, object));
    const newVolumes = outcome.changes.flatMap((change) =>
      change.op === "put" && change.kind === "volume" && !before.volume.has(change.record.id) ? change.record : [],
    );
    const writers = new Set(written.map(({ stack }) => stack));
    const clashes = [
      ...(reassigned.length === 0 ? [] : stacks.flatMap((stack) => capturedNames(before, after, stack, reassigned))),
      ...[...writers].flatMap((writer) => joinedObjects(before, after, writer, stacks)),
      ...(newVolumes.length === 0 ? [] : stacks.flatMap((stack) => inheritedData(before, stack, newVolumes))),
    ];
    const distinct = [...new Map(clashes.map((clash) => [`${clash.kind} ${clash.name}`, clash])).values()];
    const errors = distinct.map((clash) => nameClashError(clash, outcome.isConfined === true));
    throwIfInvalid(distinct.length === 1 ? `use ${errors[0]?.where}` : "use these names", errors);
    return outcome;
  };
}

function writtenObjects(change: Change): readonly (NamedObject & { readonly stack: string | undefined })[] {
  const kind = NAMED_KINDS.find((one) => one === change.kind);
  if (kind === undefined || change.op !== "put") return [];
  const { name, stack } = change.record as { readonly name: string; readonly stack?: string };
  return [{ kind, name, stack }];
}

/** Returns the stacks that a confined token can change. An ended token counts too, because its services run on. */
export function confinedStacks(state: State): readonly string[] {
  if (!state.userToken.values().some(({ confined }) => confined)) return [];
  // The tasks of a removed service may still be running.
  const specs = [...state.serviceVersion.values()].map(({ spec }) => spec);
  const records = [...specs, ...state.volume.values(), ...state.network.values(), ...state.secret.values()];
  const leftData = [...state.cluster.values()].flatMap(({ removedVolumesWithData = [] }) => removedVolumesWithData);
  const stacks = new Set(
    [...records, ...leftData, ...state.volumeDeletion.values()].flatMap(({ stack }) => stack ?? []),
  );
  return [...stacks].filter((stack) => hasConfinedWriter(state, stack));
}

function getsNewOwner(before: State, after: State, { kind, name }: NamedObject): boolean {
  const [earlier, later] = [before, after].map((state) =>
    [...state[kind].values()].find((record) => record.name === name),
  );
  const isExternal = (record: object | undefined): boolean =>
    record !== undefined && "external" in record && !!record.external;
  return earlier === undefined || earlier.stack !== later?.stack || isExternal(earlier) !== isExternal(later);
}

/** Finds the names that the stack already uses, that were free or its own, and that now are somebody else's. */
function capturedNames(before: State, after: State, stack: string, objects: readonly NamedObject[]): readonly Clash[] {
  const [earlier, later] = [new StackScope(before, stack), new StackScope(after, stack)];
  const lost = objects.filter(({ kind, name }) => later.isOthers(kind, name) && !earlier.isOthers(kind, name));
  if (lost.length === 0) return [];
  // What the change itself adds to the stack is checked by `confine` and `guardTokenContent`.
  const existing = new Set(referencesOf(before, later).map(({ object }) => object));
  const references = existing.size === 0 ? [] : referencesOf(after, later).filter(({ object }) => existing.has(object));
  return lost.flatMap(({ kind, name }) => {
    const grant = grantOf(kind, name);
    const reference = references.find(
      ({ object, isGrantable }) => object === grant && !(isGrantable && isGranted(later.grants, grant)),
    );
    if (reference === undefined) return [];
    const sharing = reference.isGrantable ? `. To share it: davit grant add ${stack} ${renderGrants([grant])}` : "";
    const message = `${reference.user} refers to that name, so the confined stack ${stack} would get this ${kind} without a grant`;
    const hint = `choose another name, or deploy ${stack} without that reference and wait until its old tasks have stopped${sharing}`;
    return [{ kind, name, message, hint }];
  });
}

/**
 * Finds the objects that `writer` starts to use, and that a confined stack has created with a name outside the stack,
 * under a grant that it no longer has. Such a name does not show who controls the object.
 */
function joinedObjects(
  before: State,
  after: State,
  writer: string | undefined,
  stacks: readonly string[],
): readonly Clash[] {
  const candidates = (["volume", "network", "secret"] as const).flatMap((kind) =>
    [...after[kind].values()].flatMap(({ name, stack }) => {
      if (stack === undefined || stack === writer || name.startsWith(`${stack}_`) || !stacks.includes(stack)) return [];
      return isGranted(grantsOf(after, stack), grantOf(kind, name)) ? [] : [{ kind, name, stack }];
    }),
  );
  if (candidates.length === 0) return [];
  const scope = new StackScope(after, writer ?? "");
  const objectsIn = (state: State) => new Set(referencesOf(state, scope).map(({ object }) => object));
  const [earlier, later] = [objectsIn(before), objectsIn(after)];
  return candidates.flatMap(({ kind, name, stack }) => {
    const grant = grantOf(kind, name);
    if (earlier.has(grant) || !later.has(grant) || !isControlledByToken(after, stack, { kind, name })) return [];
    const message = `it belongs to the confined stack ${stack}, which has no grant for that name`;
    const hint = `choose another name, or remove that ${kind} and the services of ${stack} that use it. To share it: davit grant add ${stack} ${renderGrants([grant])}`;
    return [{ kind, name, message, hint }];
  });
}

/** Finds the new volumes that would start with the data that a removed volume of the confined stack has left on a node. */
function inheritedData(before: State, stack: string, volumes: readonly Volume[]): readonly Clash[] {
  const scope = new StackScope(before, stack);
  return volumes.flatMap((volume) => {
    const name = declaredVolumeName(volume);
    if (volume.stack === stack || !scope.ownsExisting("volume", name)) return [];
    // An external volume is meant to have data, and its name or the grant tells whose.
    const canBeExternal = name.startsWith(`${stack}_`) || isGranted(scope.grants, grantOf("volume", name));
    if (volume.external && canBeExternal) return [];
    const message = `a removed volume of the confined stack ${stack} has left its data on a node under that name`;
    const hint = `choose another name${canBeExternal ? ". If you trust that data and want it, write 'external: true'" : ""}`;
    return [{ kind: "volume", name, message, hint } as const];
  });
}

/** An object that only an admin's versions use is the admin's. */
function isControlledByToken(state: State, stack: string, { kind, name }: NamedObject): boolean {
  const scope = new StackScope(state, stack);
  if (!scope.ownsExisting(kind, name)) return false;
  const users = versionsInUse(state, stack).filter(({ spec }) =>
    serviceRule(spec, scope).some(({ grant }) => grant === grantOf(kind, name)),
  );
  return users.length === 0 || users.some((version) => mayBeTokenVersion(state, version));
}

/** Returns what the stack's services, old tasks and backup settings use outside the stack, with or without a grant. */
function referencesOf(state: State, scope: StackScope): readonly Reference[] {
  const versions: readonly ServiceVersion[] =
    scope.stack === ""
      ? [...state.service.values()].filter(({ stack }) => stack === undefined).map((one) => currentVersion(state, one))
      : versionsInUse(state, scope.stack);
  const volumes = [...state.volume.values()].filter(
    ({ stack, backup }) => stack === scope.stack && backup !== undefined,
  );
  return [
    ...versions.map(({ spec }) => ({ user: spec.name, required: serviceRule(withoutAntiAffinity(spec), scope) })),
    ...volumes.map((volume) => ({ user: `the backup of ${volume.name}`, required: volumeRule(volume, scope) })),
  ].flatMap(({ user, required }) =>
    required.flatMap(({ grant, object = grant }) =>
      object === undefined ? [] : { user, object, isGrantable: grant !== undefined },
    ),
  );
}

/** The planner does not let an anti-affinity without a grant bind another stack's service. */
function withoutAntiAffinity(spec: ServiceSpec): ServiceSpec {
  return { ...spec, template: { ...spec.template, placement: { ...spec.template.placement, antiAffinity: [] } } };
}

/** A confined caller must not learn which stack is in the way. */
export function nameClashError({ kind, name, message, hint }: Clash, isConfined: boolean): ValidationError {
  const texts = isConfined
    ? { message: "that name is in use outside the stack", hint: "choose another name, or ask an admin" }
    : { message, hint };
  return { code: "conflict", where: `the ${kind} ${name}`, ...texts };
}

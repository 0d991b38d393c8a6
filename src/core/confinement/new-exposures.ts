// Finds the exposures that a commit would add: a token's content gets a setting or a secret's value without a grant, or
// a confined stack starts to share an object. guard.ts refuses them. Pure.

import { mayBeTokenVersion } from "../facts/access/confined-stacks.ts";
import { currentVersion } from "../facts/services/current-version.ts";
import { declaredVolumeName } from "../facts/volumes/per-replica-volumes.ts";
import { versionsInUse, grantsFor, versionViolations } from "../grants/missing-grants.ts";
import { type NamedKind, isOthers } from "../grants/owners.ts";
import { serviceRule, volumeRule } from "../grants/spec-rules.ts";
import { grantsOf, StackScope } from "../grants/stack-scope.ts";
import { grantOf, isGranted } from "../model/access/grants.ts";
import { secretUses } from "../model/access/secret.ts";
import type { Change, ServiceVersion, Volume, Service } from "../model/records.ts";
import type { ServiceSpec } from "../model/services/service-spec.ts";
import type { State } from "../model/world.ts";
import type { Commit, Exposure, NamedObject, NameExposure } from "./exposure.ts";
import { hasTokenContent, NOTHING_SUPPLIED, outsideSettingsOf, tokenContentOf } from "./token-content.ts";

/** A use of an object that is not the stack's own. `object` is written like a grant, such as `secret=shop_key`. */
type Reference = { readonly user: string; readonly object: string; readonly isGrantable: boolean };

const NAMED_KINDS: readonly NamedKind[] = ["service", "volume", "network", "secret"];

/**
 * Finds where the commit brings together a token's content and a setting such as a bind mount or another stack's secret.
 * Checks every service of a changed stack, because a change of one service or volume can affect another service.
 */
export function addedSettings(commit: Commit): readonly Exposure[] {
  const { before, after, changes } = commit;
  const written = changes.flatMap(writtenObjects).filter(({ kind }) => kind === "service" || kind === "volume");
  if (written.length === 0 || !hasTokenContent(before)) return [];
  return [...new Set(written.map(({ stack }) => stack))].flatMap((stack) => {
    const scope = new StackScope(after, stack ?? "");
    const services = [...after.service.values()].filter((service) => service.stack === stack);
    return services.flatMap((service) => addedSettingsOf(commit, scope, service));
  });
}

function addedSettingsOf(
  { before, after, supplied }: Commit,
  scope: StackScope,
  service: Service,
): readonly Exposure[] {
  const contents = tokenContentOf(after, service, supplied);
  if (contents.length === 0) return [];
  const settings = outsideSettingsOf(after, scope, service);
  if (settings.length === 0) return [];
  // The temporary service of `davit run` is compared with the service that it copies.
  const earlier = before.service.get(service.id) ?? before.service.get(service.oneOffSourceId ?? "");
  const earlierKeys = earlier ? tokenContentOf(before, earlier, NOTHING_SUPPLIED).map(({ key }) => key) : [];
  const earlierGrants = earlier ? grantsFor(outsideSettingsOf(before, scope, earlier)) : [];
  const subject = { stack: service.stack, service: earlier?.name ?? service.name };
  return contents.flatMap((content) => {
    const added = settings.filter(
      ({ grant = "" }) => !earlierKeys.includes(content.key) || !earlierGrants.includes(grant),
    );
    if (added[0] === undefined) return [];
    return { cause: "setting", ...subject, grants: grantsFor(added), setting: added[0].what, content };
  });
}

/**
 * Finds the token's services that would get a new value of a secret that is not granted. An admin who removes the grant
 * and then changes the secret expects that the token's owner does not learn the new value.
 */
export function newSecretValues({ before, after, changes }: Commit): readonly Exposure[] {
  return changes
    .flatMap((change) => (change.op === "put" && change.kind === "serviceVersion" ? change.record : []))
    .filter((version) => !before.serviceVersion.has(version.id) && mayBeTokenVersion(before, version))
    .flatMap((version) => newSecretValuesOf(before, after, version));
}

function newSecretValuesOf(before: State, after: State, version: ServiceVersion): readonly Exposure[] {
  const { name, stack = "", template } = version.spec;
  // The stack already knows the values of its stored versions. A rollback and `davit run` reuse those.
  const knownValues = [...before.serviceVersion.values()]
    .filter(({ spec }) => spec.stack === stack)
    .flatMap(({ spec }) => secretUses(spec.template.container).map(({ value }) => value));
  const renewed = secretUses(template.container).filter(({ value }) => !knownValues.includes(value));
  if (renewed.length === 0) return [];
  const missing = grantsFor(versionViolations(new StackScope(after, stack), version));
  const grants = missing.filter((grant) => renewed.some(({ secret }) => grant === grantOf("secret", secret)));
  return grants.length === 0 ? [] : [{ cause: "secret_value", stack, service: name, grants }];
}

/**
 * Finds the objects that a confined stack and somebody else would share only because they use the same name. A name can
 * outlive its object, as after a rollback. So a change outside a stack could give the stack something without a grant.
 */
export function sharedNames({ before, after, changes, stacks }: Commit): readonly Exposure[] {
  if (stacks.length === 0) return [];
  const written = changes.flatMap(writtenObjects);
  const reassigned = written.filter((object) => getsNewOwner(before, after, object));
  const newVolumes = changes.flatMap((change) =>
    change.op === "put" && change.kind === "volume" && !before.volume.has(change.record.id) ? change.record : [],
  );
  const writers = new Set(written.map(({ stack }) => stack));
  const exposures = [
    ...(reassigned.length === 0 ? [] : stacks.flatMap((stack) => capturedNames(before, after, stack, reassigned))),
    ...[...writers].flatMap((writer) => joinedObjects(before, after, writer, stacks)),
    ...(newVolumes.length === 0 ? [] : stacks.flatMap((stack) => inheritedData(before, stack, newVolumes))),
  ];
  return [...new Map(exposures.map((one) => [`${one.kind} ${one.name}`, one])).values()];
}

function writtenObjects(change: Change): readonly (NamedObject & { readonly stack: string | undefined })[] {
  const kind = NAMED_KINDS.find((one) => one === change.kind);
  if (kind === undefined || change.op !== "put") return [];
  const { name, stack } = change.record as { readonly name: string; readonly stack?: string };
  return [{ kind, name, stack }];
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
function capturedNames(
  before: State,
  after: State,
  stack: string,
  objects: readonly NamedObject[],
): readonly NameExposure[] {
  const [earlier, later] = [new StackScope(before, stack), new StackScope(after, stack)];
  const lost = objects.filter(
    ({ kind, name }) => isOthers(later.ownerOf(kind, name)) && !isOthers(earlier.ownerOf(kind, name)),
  );
  if (lost.length === 0) return [];
  // What the change itself adds to the stack is checked by `confine` and `addedSettings`.
  const existing = new Set(referencesOf(before, later).map(({ object }) => object));
  const references = existing.size === 0 ? [] : referencesOf(after, later).filter(({ object }) => existing.has(object));
  return lost.flatMap(({ kind, name }) => {
    const grant = grantOf(kind, name);
    const reference = references.find(
      ({ object, isGrantable }) => object === grant && !(isGrantable && isGranted(later.grants, grant)),
    );
    return reference === undefined ? [] : { cause: "captured_name", stack, kind, name, ...reference };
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
): readonly NameExposure[] {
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
    return { cause: "joined_object", stack, kind, name };
  });
}

/** Finds the new volumes that would start with the data that a removed volume of the confined stack has left on a node. */
function inheritedData(before: State, stack: string, volumes: readonly Volume[]): readonly NameExposure[] {
  const scope = new StackScope(before, stack);
  return volumes.flatMap((volume) => {
    const name = declaredVolumeName(volume);
    if (volume.stack === stack || scope.ownerOf("volume", name) !== "stack") return [];
    // An external volume is meant to have data, and its name or the grant tells whose.
    const canBeExternal = name.startsWith(`${stack}_`) || isGranted(scope.grants, grantOf("volume", name));
    return volume.external && canBeExternal ? [] : { cause: "left_data", stack, kind: "volume", name, canBeExternal };
  });
}

/** An object that only an admin's versions use is the admin's. */
function isControlledByToken(state: State, stack: string, { kind, name }: NamedObject): boolean {
  const scope = new StackScope(state, stack);
  if (scope.ownerOf(kind, name) !== "stack") return false;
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

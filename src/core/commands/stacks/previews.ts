// Handles previews: temporary stacks that are removed automatically, together with their own (non-external) volumes. A
// stack has no record, so the expiry time is stored on each of the preview's services and volumes. Pure.

import type { DeployStepView } from "#contract/services/stacks.ts";
import { DavitError } from "../../base/errors.ts";
import type { Change, Service, Volume } from "../../model/records.ts";
import type { StackSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type Command, type CommandOutcome, unchanged } from "../base/command.ts";
import { nodesWithKeptData } from "../volumes/kept-volumes.ts";
import { type DeployResult, removeStack } from "./deploy-stack.ts";

/**
 * The lifetime that a deployment requests, in milliseconds. Undefined leaves the expiry time unchanged, and "never"
 * turns a preview into an ordinary stack.
 */
export type Lifetime = number | "never" | undefined;

/** Returns the expiry time of each preview, keyed by stack name. */
export function previewExpiries(state: State): ReadonlyMap<string, number> {
  const expiries = new Map<string, number>();
  for (const records of [state.service, state.volume])
    for (const { stack, expiresAtMs } of records.values())
      if (stack !== undefined && expiresAtMs !== undefined)
        expiries.set(stack, Math.max(expiresAtMs, expiries.get(stack) ?? 0));
  return expiries;
}

/**
 * Wraps a deployment so that it also creates a preview, renews one, or makes one permanent. Throws `conflict` if an
 * ordinary stack with this name exists. Throws `invalid_input` if a volume has a custom name, because such a
 * volume may hold unrelated data that the expiry would delete.
 */
export function withLifetime<Result extends DeployResult>(
  spec: Pick<StackSpec, "name" | "volumes">,
  lifetimeMs: Lifetime,
  deploy: Command<Result>,
): Command<Result & { readonly expiresAtMs?: number }> {
  return (state, context) => {
    const previousExpiryMs = previewExpiries(state).get(spec.name);
    const expiresAtMs =
      lifetimeMs === "never" ? undefined : lifetimeMs === undefined ? previousExpiryMs : context.nowMs + lifetimeMs;
    if (previousExpiryMs === undefined && expiresAtMs === undefined) return deploy(state, context);
    if (previousExpiryMs === undefined) checkStackIsNew(state, spec.name);
    if (expiresAtMs !== undefined) checkNoCustomVolumeNames(spec);
    if (expiresAtMs !== undefined) checkNoEarlierData(state, spec);
    const outcome = withExpiry(state, spec.name, expiresAtMs, deploy(state, context));
    if (expiresAtMs === undefined) {
      const warnings = [
        ...outcome.result.warnings,
        `${spec.name} is no longer a preview: it stays until you remove it`,
      ];
      return { ...outcome, result: { ...outcome.result, warnings } };
    }
    return { ...outcome, result: { ...outcome.result, expiresAtMs } };
  };
}

function checkStackIsNew(state: State, stack: string): void {
  const hasServices = [...state.service.values()].some((service) => service.stack === stack);
  const volumes = ownVolumes(state, stack).map(({ name }) => name);
  if (!hasServices && volumes.length === 0) return;
  const reason = hasServices
    ? "the stack exists"
    : `an earlier stack of that name has left behind ${volumes.join(", ")}`;
  throw new DavitError("conflict", `cannot make ${stack} a preview: ${reason}, and a preview deletes its volumes`, {
    hint: `give the preview a new name, such as --name ${stack}-pr1`,
  });
}

function checkNoCustomVolumeNames({ name: stack, volumes }: Pick<StackSpec, "name" | "volumes">): void {
  const customNamedVolume = volumes.find(({ name, external }) => !external && !name.startsWith(`${stack}_`));
  if (customNamedVolume === undefined) return;
  throw new DavitError(
    "invalid_input",
    `cannot deploy the preview ${stack}: its volume has the fixed name ${customNamedVolume.name}, so it may hold data that is not the preview's, and a preview deletes its volumes`,
    {
      hint: "remove the volume's key 'name' from the Compose file. To use existing data and keep it, set external: true",
    },
  );
}

/** Throws `conflict` if one of the preview's volumes would use data that is older than the preview. */
function checkNoEarlierData(state: State, { name: stack, volumes }: Pick<StackSpec, "name" | "volumes">): void {
  for (const { name, folder } of volumes.filter(({ external }) => !external)) {
    // A folder also gets a volume without an owner whose name has the folder's hash appended.
    const mayBeOfFolder = (volume: Volume): boolean =>
      folder !== undefined && volume.isUnclaimed === true && volume.name.replace(/-[0-9a-f]{8}$/, "") === name;
    const existing = [...state.volume.values()].find((volume) => volume.name === name || mayBeOfFolder(volume));
    const hasEarlierData =
      existing === undefined ? nodesWithKeptData(state, name).length > 0 : existing.expiresAtMs === undefined;
    if (hasEarlierData)
      throw new DavitError(
        "conflict",
        `cannot deploy the preview ${stack}: there is data under the name ${name} already, and a preview deletes its volumes`,
        { hint: `give the preview a new name, such as --name ${stack}-pr1` },
      );
  }
}

function ownVolumes(state: State, stack: string): readonly Volume[] {
  return [...state.volume.values()].filter((volume) => isOwnVolume(volume, stack));
}

function isOwnVolume(volume: Volume, stack: string): boolean {
  return volume.stack === stack && !volume.external && volume.isDeclaredExternal !== true;
}

/** Adds changes to `outcome` that set this expiry time on the stack's services and own volumes. Undefined clears it. */
function withExpiry<Result>(
  state: State,
  stack: string,
  expiresAtMs: number | undefined,
  outcome: CommandOutcome<Result>,
): CommandOutcome<Result> {
  const setExpiry = <Record extends Service | Volume>({ expiresAtMs: _previous, ...record }: Record): Record =>
    (expiresAtMs === undefined ? record : { ...record, expiresAtMs }) as Record;
  const changedIds = new Set(outcome.changes.map((change) => (change.op === "put" ? change.record.id : change.id)));
  const isOutdated = (record: Service | Volume): boolean =>
    record.stack === stack && record.expiresAtMs !== expiresAtMs && !changedIds.has(record.id);
  const extraChangeSet = new ChangeSet();
  for (const service of state.service.values())
    if (isOutdated(service)) extraChangeSet.replace("service", service, setExpiry(service));
  for (const volume of ownVolumes(state, stack))
    if (isOutdated(volume)) extraChangeSet.replace("volume", volume, setExpiry(volume));
  const { changes: otherChanges, preconditions } = extraChangeSet.finish(undefined);
  const changes = outcome.changes.map((change): Change => {
    if (change.op !== "put") return change;
    if (change.kind === "service" && change.record.stack === stack)
      return { ...change, record: setExpiry(change.record) };
    return change.kind === "volume" && isOwnVolume(change.record, stack)
      ? { ...change, record: setExpiry(change.record) }
      : change;
  });
  return {
    ...outcome,
    changes: [...changes, ...otherChanges],
    preconditions: [...outcome.preconditions, ...preconditions],
  };
}

/**
 * Removes a preview if it has expired. External volumes, volumes that another stack mounts, and volumes with data from
 * before the preview are kept.
 */
export function removeExpiredPreview(stack: string): Command<undefined> {
  return (state, context) => {
    if ((previewExpiries(state).get(stack) ?? Infinity) > context.nowMs) return unchanged(undefined);
    const removal = removeStack({ name: stack, volumes: "unshared" })(state, context);
    // Clear the expiry time of the volumes that are kept.
    const outcome = withExpiry(state, stack, undefined, removal);
    const message = [
      `preview ${stack} has expired`,
      ...describeRemoval(removal.result.steps),
      ...removal.result.warnings,
    ];
    const event = { type: "stack.expired", subject: { kind: "stack", id: stack, name: stack } } as const;
    return { ...outcome, events: [{ ...event, message: message.join("; ") }, ...outcome.events], result: undefined };
  };
}

function describeRemoval(steps: readonly DeployStepView[]): readonly string[] {
  const volumes = steps.filter(({ subject }) => subject.kind === "volume").map(({ subject }) => subject.name);
  return volumes.length === 0 ? [] : [`deleting ${volumes.join(", ")}`];
}

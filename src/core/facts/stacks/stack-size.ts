// Measures the quantities of a stack that have a limit. The result depends only on what users have asked for, not on
// what runs at the moment, so it stays the same when a service stops or scales to zero, or a node is lost. Only
// the network rules also depend on the containers of `davit run`. Pure.

import { jsonBytes } from "../../base/sizes.ts";
import type { LimitName } from "../../model/access/limits.ts";
import { secretValueIdsOf } from "../../model/access/secret.ts";
import type { IngressSpec } from "../../model/network/ingress.ts";
import type { ServiceVersion, Volume } from "../../model/records.ts";
import { blobsOf, totalBytes } from "../../model/services/image.ts";
import { namedConfigsOf } from "../../model/services/named-config.ts";
import { withoutOneOffSuffix } from "../../model/services/one-off-name.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import { matchesStack } from "../../model/services/stack-name.ts";
import { sentPartsOf } from "../../model/volumes/sent-files.ts";
import { type State, versionKey } from "../../model/world.ts";
import { countNetworkRules, type RuleSource } from "../network/network-rules.ts";
import { mainServiceOf } from "../services/sidecars.ts";
import { usedConfigIds } from "../services/used-configs.ts";
import { keptFileIdsOf } from "./service-origins.ts";

/** The kinds of records that count. */
type MeasuredKind =
  | "service"
  | "serviceVersion"
  | "deployment"
  | "volume"
  | "network"
  | "secret"
  | "secretValue"
  | "configFile"
  | "image"
  | "namedConfig";
export type MeasuredState = Pick<State, MeasuredKind | "node">;

/** `history` is the size of all stored versions with their configs, secrets and Compose files, and of images' records. */
export type StackSize = Readonly<Record<Exclude<LimitName, "uploads"> | "history", number>>;
/** Selects stacks by name. Shared secrets, shared images and some volumes belong to no stack. */
export type StackSelector = (stack: string | undefined) => boolean;

/** Selects a stack, or the stacks of a pattern. Without `scope`, selects what belongs to no stack. */
export function selectorOf(scope: string | undefined): StackSelector {
  return (stack) => (scope === undefined ? stack === undefined : matchesStack(scope, stack));
}

/** Sizes are rounded up to whole blocks, so that small records count too and a longer image tag rarely adds size. */
const BLOCK_BYTES = 1024;
/** The size of the largest possible image record. Every image counts with this size, which limits their number. */
const IMAGE_RECORD_BYTES = 32 * 1024;

/** Records are immutable, so each is serialised only once. */
const knownSizes = new WeakMap<object, number>();

/** Measures the selected stacks together. */
export function measureStacks(state: MeasuredState, isSelected: StackSelector): StackSize {
  const selected = <Item extends { readonly stack?: string }>(items: ReadonlyMap<string, Item>): readonly Item[] =>
    [...items.values()].filter(({ stack }) => isSelected(stack));
  const services = countedServices(state, isSelected);
  // Data that an import or a restore has replaced does not count, so that no limit can prevent a recovery.
  const volumes = selected(state.volume).filter(({ originalName }) => originalName === undefined);
  const volumeCountOf = createVolumeCounter(volumes, services);
  const secrets = selected(state.secret);
  const images = selected(state.image);
  const namedConfigs = namedConfigsOf(state).filter(({ stack }) => isSelected(stack));
  const configIds = new Set([...configsOf(services, volumes), ...namedConfigs.map(({ file }) => file)]);
  const versions = [...state.serviceVersion.values()].filter(({ spec }) => isSelected(spec.stack));
  const ownValues = secrets.map(({ value }) => value);
  const blobs = new Map(images.flatMap(blobsOf).map((blob) => [blob.digest, blob]));
  return {
    tasks: sum(services, ({ spec, tasks }) => tasks + historyCountOf(spec, tasks)),
    ports: sum(services, ({ spec }) => spec.template.ports.length),
    routes: sum(services, ({ spec }) => sum(spec.ingress ?? [], routeCountOf)),
    rules: networkRulesOf(state, isSelected, services),
    volumes: sum(volumes, volumeCountOf),
    // Each task is sent to its node with a copy of the template.
    specifications:
      sum(services, ({ spec, tasks }) => sizeOf(spec) + (tasks - 1) * sizeOf(spec.template)) +
      sum(volumes, (volume) => volumeCountOf(volume) * sizeOf(volume)) +
      sum([...selected(state.network), ...secrets, ...namedConfigs], sizeOf) +
      sizeOfRecords(state.secretValue, ownValues) +
      sizeOfRecords(state.configFile, configIds),
    images: totalBytes([...blobs.values()]),
    ...reservationsOf(services),
    history:
      sum(versions, ({ spec }) => sizeOf(spec)) +
      sizeOfRecords(state.secretValue, secretValueIdsOf(versions.map(({ spec }) => spec.template.container))) +
      sizeOfRecords(state.configFile, configsOf(versions, [])) +
      sizeOfRecords(state.secretValue, keptFileIdsOf(state, isSelected)) +
      images.length * IMAGE_RECORD_BYTES,
  };
}

/** Returns what the tasks of the services reserve together. CPUs are rounded up, because limits are whole numbers. */
export function reservationsOf(
  services: readonly { readonly spec: ServiceSpec; readonly tasks: number }[],
): Pick<StackSize, "cpus" | "memory"> {
  const reserved = (resource: "cpus" | "memoryBytes"): number =>
    sum(services, ({ spec, tasks }) => tasks * spec.template.resources.reservations[resource]);
  // Rounding to thousandths first keeps an error of floating point from adding a whole CPU.
  return { cpus: Math.ceil(Math.round(1_000 * reserved("cpus")) / 1_000), memory: reserved("memoryBytes") };
}

/** A finished task keeps its record and its container, but needs far less than one that runs. */
const FINISHED_TASKS_PER_TASK = 50;

/** Returns the number of tasks that the finished runs of a job count as, once its history is full. */
function historyCountOf({ mode, job }: ServiceSpec, tasks: number): number {
  const tasksPerRun = mode.kind === "replicated-job" ? mode.completions : tasks;
  return Math.floor(((job?.keptRuns ?? 0) * tasksPerRun) / FINISHED_TASKS_PER_TASK);
}

/** Each header and address is a part of the proxy's configuration on every node, but a far smaller one than a route. */
const ENTRIES_PER_ROUTE = 50;

function routeCountOf({ users = [], requestHeaders, responseHeaders, allow = [], deny = [] }: IngressSpec): number {
  const headers = Object.keys(requestHeaders ?? {}).length + Object.keys(responseHeaders ?? {}).length;
  return 1 + users.length + Math.floor((headers + allow.length + deny.length) / ENTRIES_PER_ROUTE);
}

/**
 * Counts the network rules of `services`, and of the selected stacks' networks and containers of `davit run`. The first
 * such container is free, so that the command also works in a stack above the limit.
 */
export function networkRulesOf(
  state: MeasuredState,
  isSelected: StackSelector,
  services: readonly RuleSource[],
): number {
  const copies = [...state.service.values()].flatMap(({ id, name, stack, version, oneOffSourceId }) => {
    if (oneOffSourceId === undefined || !isSelected(stack)) return [];
    const spec = state.serviceVersion.get(versionKey(id, version))?.spec;
    const source = oneOffSourceId === id ? undefined : state.service.get(oneOffSourceId);
    return spec === undefined ? [] : [{ spec, tasks: 1, copyOf: source?.name ?? withoutOneOffSuffix(name) }];
  });
  const networks = [...state.network.values()].filter(({ stack }) => isSelected(stack));
  return countNetworkRules([...services, ...copies.slice(1)], networks.length);
}

/** Returns the current versions of the selected stacks' services, each with the number of tasks that it counts as. */
export function countedServices(
  state: MeasuredState,
  isSelected: StackSelector,
): readonly (ServiceVersion & { readonly tasks: number })[] {
  // The temporary jobs of `davit run` (`oneOffSourceId`) do not count. Each ends with its client's connection, and the
  // number of connections has its own limit. Nor do leaving services count, so that a stack at its limit can rename one.
  const declared = [...state.service.values()].flatMap(({ id, stack, version, mode, oneOffSourceId, leaving }) => {
    const current = state.serviceVersion.get(versionKey(id, version));
    return current === undefined || (oneOffSourceId ?? leaving) !== undefined || !isSelected(stack)
      ? []
      : [{ ...current, tasks: taskCountOf({ ...current.spec, mode }, state) }];
  });
  // A sidecar (`network_mode: service:NAME`) counts with the tasks of its main service NAME. The sidecar is scaled to
  // that number later, and the limits are not checked then.
  return declared.map((service) => {
    const main = mainServiceOf(service.spec.template);
    return main === undefined
      ? service
      : { ...service, tasks: declared.find(({ spec }) => spec.name === main)?.tasks ?? service.tasks };
  });
}

/**
 * A service without replicas counts as one task, because it causes work for the planner too. An autoscaled service
 * counts with its maximum, because nothing checks the limits when it grows.
 */
export function taskCountOf({ mode, autoscale }: ServiceSpec, { node }: Pick<State, "node">): number {
  switch (mode.kind) {
    case "replicated":
      return Math.max(1, mode.replicas, autoscale?.max ?? 0);
    case "replicated-job":
      return Math.max(1, mode.concurrency > 0 ? mode.concurrency : mode.completions);
    case "global":
    case "global-job":
      return Math.max(1, node.size);
  }
}

/**
 * Returns a function that tells how many volumes a volume record counts as. The template of per-replica volumes counts
 * as itself plus the volumes that the planner has yet to create from it. Any other record counts as one.
 */
function createVolumeCounter(
  volumes: readonly Volume[],
  services: readonly (ServiceVersion & { readonly tasks: number })[],
): (volume: Volume) => number {
  const wanted = new Map<string, number>();
  for (const { spec, tasks } of services)
    for (const mount of spec.template.container.mounts)
      if (mount.kind === "volume") wanted.set(mount.volume, Math.max(tasks, wanted.get(mount.volume) ?? 0));
  const created = Map.groupBy(volumes, ({ replica }) => replica?.templateName);
  return ({ name, perReplica }) =>
    perReplica === true ? 1 + Math.max(0, (wanted.get(name) ?? 0) - (created.get(name)?.length ?? 0)) : 1;
}

function configsOf(versions: readonly ServiceVersion[], volumes: readonly Volume[]): ReadonlySet<string> {
  const initialFiles = volumes.map((volume) => ({ parts: sentPartsOf(volume) }));
  const templates = versions.map(({ spec }) => spec.template);
  return usedConfigIds([...templates, { container: { mounts: [] }, volumes: initialFiles }]);
}

function sizeOfRecords(records: ReadonlyMap<string, object>, ids: Iterable<string>): number {
  return sum(
    [...ids].flatMap((id) => records.get(id) ?? []),
    sizeOf,
  );
}

function sizeOf(record: object): number {
  const bytes = knownSizes.get(record) ?? Math.ceil(jsonBytes(record) / BLOCK_BYTES) * BLOCK_BYTES;
  knownSizes.set(record, bytes);
  return bytes;
}

function sum<Item>(items: readonly Item[], amountOf: (item: Item) => number): number {
  return items.reduce((total, item) => total + amountOf(item), 0);
}

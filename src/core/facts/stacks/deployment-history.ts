// Brings a stack's history of deployments up to date with its services. A change that the newest record does not know
// makes the next one, so commands, restores and stacks of earlier releases all get their records in one way. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { byName } from "../../base/compare.ts";
import { optionalField } from "../../base/optional-field.ts";
import {
  type DeployedService,
  type Deployment,
  DEPLOYMENT_HISTORY_LIMIT,
  type RemovedService,
} from "../../model/deployment.ts";
import type { Change, Service } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import {
  deploymentsOf,
  finalVersionOf,
  type History,
  neededDeployments,
  servicesOfStack,
} from "../cluster/deployments.ts";
import { currentVersion } from "../services/current-version.ts";
import { type TaskLookup, taskLookupOf } from "../services/task-lookup.ts";
import { rollbackTarget, versionsOf } from "../services/versions.ts";
import { changeResultOf } from "./change-result.ts";
import { lateOutcomeOf } from "./late-outcomes.ts";
import { originOf } from "./service-origins.ts";

export type Author = Pick<Deployment, "createdAtMs" | "createdBy" | "person" | "source">;

/** What a command knows about its deployment, beyond the versions. */
export type DeploymentDetails = Pick<Deployment, "isRollback" | "returnsTo"> & {
  /** The services that count for its outcome even without a new version. */
  readonly awaitedIds?: ReadonlySet<string>;
  readonly removed?: readonly RemovedService[];
  /** Set if it describes the whole stack, so that leaving services are no part of it. */
  readonly isWhole?: boolean;
};

/** Returns the history with everything that has happened since it was stored. */
export function currentHistoryOf(
  state: State,
  stack: string,
  stored = deploymentsOf(state, stack),
  services = servicesOfStack(state, stack),
  tasksOf = taskLookupOf(state),
): History {
  if (services.length === 0) return [];
  const known = stored.length > 0 ? stored : inferHistory(state, stack, services);
  const history = withNewest(known, (newest) => withReturns(state, newest));
  const newest = history.at(-1);
  const complete = differsFrom(newest, services) ? withNext(state, stack, history, authorOf(state, services)) : history;
  return withNewest(withLateOutcomes(state, complete, tasksOf), (one) => withOutcome(state, one, tasksOf));
}

function withLateOutcomes(state: State, history: History, tasksOf: TaskLookup): History {
  const next = history.map((one) => {
    const late = one.outcome === "replaced" ? lateOutcomeOf(state, history, one, tasksOf) : undefined;
    return late?.outcome === "failed" || late?.outcome === "succeeded" ? { ...withReturns(state, one), ...late } : one;
  });
  return next.every((one, index) => one === history[index]) ? history : next;
}

/** Whether a service was added or removed, or has another version than the deployment has left it with. */
export function differsFrom(deployment: Deployment | undefined, services: readonly Service[]): boolean {
  const entries = deployment?.services.filter(({ undoneBecause }) => undoneBecause === undefined) ?? [];
  const versions = new Map(entries.map((entry) => [entry.id, finalVersionOf(entry)]));
  return (
    services.filter(({ id }) => versions.has(id)).length < versions.size ||
    services.some(({ id, version, leaving }) => (versions.get(id) ?? (leaving && version)) !== version)
  );
}

/** Appends the record of the services as they are in `state`. */
export function withNext(
  state: State,
  stack: string,
  history: History,
  author: Author,
  { awaitedIds, removed = [], isWhole = false, ...details }: DeploymentDetails = {},
): History {
  const previous = history.at(-1);
  const before = new Map(
    previous?.services.filter((one) => one.undoneBecause === undefined).map((one) => [one.id, one]),
  );
  const all = servicesOfStack(state, stack);
  const members = all.filter(({ leaving }) => leaving === undefined || !isWhole);
  const services = members.toSorted(byName).map(({ id, name, version, leaving }): DeployedService => {
    const entry = before.get(id);
    const fromVersion = entry && finalVersionOf(entry);
    const isChanged = (leaving === undefined && fromVersion !== version) || awaitedIds?.has(id) === true;
    const change = isChanged && { isChanged, ...optionalField("fromVersion", fromVersion) };
    const origin = optionalField("origin", originOf(history, { id, version }));
    return { id, name, version, ...change, ...optionalField("leaving", leaving), ...origin };
  });
  const changed = members.filter(({ id, version }) =>
    services.some((one) => one.id === id && one.isChanged && one.fromVersion !== version),
  );
  const stayingIds = new Set([...members, ...removed].map(({ id }) => id));
  // A service that has been leaving since an earlier deployment is removed by this one too.
  const candidates = new Map<string, DeployedService>([
    ...all.map(({ id, name, version }) => [id, { id, name, version }] as const),
    ...before,
  ]);
  const left = [...candidates.values()].filter(({ id }) => !stayingIds.has(id));
  const next: Deployment = {
    ...headerOf(state, stack, (previous?.number ?? 0) + 1, author),
    ...(!isWhole && changed.length > 0 && changed.every(({ isRollback }) => isRollback) && { isRollback: true }),
    ...details,
    services,
    removed: [...removed, ...left.map((one) => ({ id: one.id, name: one.name, version: finalVersionOf(one) }))],
    outcome: "running",
  };
  return [...history, next];
}

/** Ends the newest deployment, because the next one follows. Tasks that are only being monitored have served. */
export function withNewestEnded(state: State, history: History): History {
  return withNewest(history, (newest) => {
    if (newest.outcome !== "running") return newest;
    const tasksOf = taskLookupOf(state);
    const hasServed = newest.services.every(
      (one) => !one.isChanged || ["monitored", "succeeded"].includes(changeResultOf(state, one, tasksOf)),
    );
    return { ...newest, outcome: hasServed ? "succeeded" : "replaced" };
  });
}

export function withNewest(history: History, edit: (newest: Deployment) => Deployment): History {
  const newest = history.at(-1);
  const edited = newest && edit(newest);
  return edited === undefined || edited === newest ? history : [...history.slice(0, -1), edited];
}

/** Returns the changes that store a history in place of `stored`, and drop its oldest records. */
export function historyChanges(stored: History, history: History): readonly Change[] {
  if (history === stored) return [];
  const needed = neededDeployments(history);
  const kept = history
    .filter((one, index) => index >= history.length - DEPLOYMENT_HISTORY_LIMIT || needed.includes(one))
    .map((one, index, all) =>
      one.outcome === "running" && index < all.length - 1 ? { ...one, outcome: "replaced" as const } : one,
    );
  return [
    ...stored.flatMap(({ id }): Change[] =>
      kept.some((one) => one.id === id) ? [] : [{ op: "delete", kind: "deployment", id }],
    ),
    ...kept.flatMap((record): Change[] =>
      deepEqual(
        record,
        stored.find(({ id }) => id === record.id),
      )
        ? []
        : [{ op: "put", kind: "deployment", record }],
    ),
  ];
}

function headerOf(
  state: State,
  stack: string,
  number: number,
  author: Author,
): Omit<Deployment, "services" | "removed" | "outcome"> {
  const networks = [...state.network.values()]
    .filter((network) => network.stack === stack && !network.external)
    .sort(byName)
    .map(({ id: _id, index: _index, createdAtMs: _created, ...spec }) => spec);
  return { id: `${stack}/${number}`, stack, number, ...author, networks };
}

/** The newest version tells who made a change that no command has recorded. */
function authorOf(state: State, services: readonly Service[]): Author {
  const versions = services.map((service) => currentVersion(state, service));
  const { createdAtMs, createdBy, person, source } = versions.reduce((a, b) => (b.createdAtMs > a.createdAtMs ? b : a));
  return {
    createdAtMs,
    ...optionalField("createdBy", createdBy),
    ...optionalField("person", person),
    ...optionalField("source", source),
  };
}

/** An automatic rollback is part of the deployment that has failed, and makes no record of its own. */
function withReturns(state: State, deployment: Deployment): Deployment {
  const returnOf = (entry: DeployedService): number | undefined => {
    const service = state.service.get(entry.id);
    return service?.isAutoRollback && service.previousVersion === finalVersionOf(entry) ? service.version : undefined;
  };
  if (deployment.services.every((entry) => returnOf(entry) === undefined)) return deployment;
  const services = deployment.services.map((entry) => ({ ...entry, ...optionalField("returnedTo", returnOf(entry)) }));
  return { ...deployment, services };
}

function withOutcome(state: State, deployment: Deployment, tasksOf: TaskLookup): Deployment {
  if (deployment.outcome === "succeeded") return deployment;
  const results = deployment.services
    .filter(({ isChanged }) => isChanged)
    .map((entry) => ({ name: entry.name, result: changeResultOf(state, entry, tasksOf) }));
  const failedServices = results.flatMap(({ name, result }) => (result === "failed" ? name : []));
  const hasSucceeded = results.every(({ result }) => result === "succeeded");
  const outcome = failedServices.length > 0 ? "failed" : hasSucceeded ? "succeeded" : "running";
  const { failedServices: known = [], ...rest } = deployment;
  if (outcome === deployment.outcome && deepEqual(known, failedServices)) return deployment;
  return { ...rest, outcome, ...(failedServices.length > 0 && { failedServices }) };
}

/**
 * A stack may be older than these records. The versions of its last deployment have the same creation time. The
 * services that it removed are not known, so those that it added count as part of the deployment before it too.
 */
function inferHistory(state: State, stack: string, services: readonly Service[]): History {
  const newestVersions = services.flatMap(({ id }) => versionsOf(state, id).at(-1) ?? []);
  const lastAtMs = Math.max(...newestVersions.map(({ createdAtMs }) => createdAtMs));
  const entries = services.toSorted(byName).map((service): DeployedService => {
    const { id, name, version } = service;
    const newest = newestVersions.find(({ serviceId }) => serviceId === id);
    if (newest?.createdAtMs !== lastAtMs) return { id, name, version };
    if (newest.version !== version)
      return { id, name, version: newest.version, isChanged: true, fromVersion: version, returnedTo: version };
    return {
      id,
      name,
      version,
      isChanged: true,
      ...optionalField("fromVersion", rollbackTarget(state, service)?.version),
    };
  });
  const withVersions = (versionOf: (entry: DeployedService) => number): readonly Service[] =>
    entries.flatMap((entry) =>
      services.flatMap((one) => (one.id === entry.id ? { ...one, version: versionOf(entry) } : [])),
    );
  const lastAuthor = authorOf(
    state,
    withVersions(({ version }) => version),
  );
  if (entries.every(({ fromVersion }) => fromVersion === undefined))
    return [{ ...headerOf(state, stack, 1, lastAuthor), services: entries, removed: [], outcome: "running" }];
  const earlier = withVersions(({ fromVersion, version }) => fromVersion ?? version);
  const updated = earlier.filter(({ id }) =>
    entries.some((one) => one.id === id && (!one.isChanged || one.fromVersion)),
  );
  return [
    {
      ...headerOf(state, stack, 1, authorOf(state, updated)),
      services: earlier.map(({ id, name, version }) => ({ id, name, version })),
      removed: [],
      outcome: "succeeded",
    },
    {
      ...headerOf(state, stack, 2, lastAuthor),
      services: entries.map((entry) => (entry.isChanged ? { fromVersion: entry.version, ...entry } : entry)),
      removed: [],
      outcome: "running",
    },
  ];
}

// Wraps the backend for one confined token. The token uses the normal API handlers. But the handlers read a state that
// has only the token's stacks, and their commands are checked inside the commit. So no handler has to filter out the
// other stacks itself.

import type { Duplex } from "node:stream";
import type { DeployStepView } from "#contract/services/stacks.ts";
import { deepEqual } from "#core/base/canonical.ts";
import { DavitError } from "#core/base/errors.ts";
import type { TaskId } from "#core/base/ids.ts";
import { QueuesByKey } from "#core/base/queues-by-key.ts";
import { Semaphore } from "#core/base/semaphore.ts";
import { withinLimits } from "#core/commands/access/limits.ts";
import { truncateAuditEntry, type Command } from "#core/commands/base/command.ts";
import {
  checkBackupAccess,
  checkStackAccess,
  checkTaskAccess,
  checkVolumeAccess,
  confine,
  type Confinement,
} from "#core/confinement/confine.ts";
import { splitForeignNames } from "#core/confinement/foreign-names.ts";
import {
  filteredError,
  type TextFilter,
  textFilter,
  withAdminNotes,
  addressFilter,
} from "#core/confinement/hidden-texts.ts";
import { visibleState } from "#core/confinement/visible-state.ts";
import type { StackGrants } from "#core/model/access/grants.ts";
import { listOf } from "#core/model/lists.ts";
import type { DavitEvent, Volume } from "#core/model/records.ts";
import { matchesStack } from "#core/model/services/stack-name.ts";
import type { State } from "#core/model/world.ts";
import type { Backend, EventPage, TaskLogLine } from "../backend/backend.ts";
import type { UsageBackend } from "../backend/usage-backend.ts";
import { type Refusal, REFUSED_WHOLE_CLUSTER } from "../server/confined-endpoints.ts";
import {
  applyVerdicts,
  BACKEND_VERDICTS,
  CLUSTER_BACKUP_VERDICTS,
  NOTIFICATION_VERDICTS,
  STANDBY_VERDICTS,
  type Verdicts,
} from "./verdicts.ts";

/** The number of events that are read at once while searching for the events of the token's stacks. */
const EVENT_PAGE_SIZE = 500;
/** A node runs eight searches of past logs at once. A stack's further searches wait on the coordinator. */
export const MAX_SEARCHES_PER_NODE = 3;

/** Creates the queues for searches of past logs, by node and pattern. All tokens of a pattern share a queue. */
export function createSearchQueues(): QueuesByKey {
  return new QueuesByKey(() => new Semaphore(MAX_SEARCHES_PER_NODE));
}

/** `changeCount` returns a number that grows with each change of the state. */
export function confinedBackend(
  backend: Backend,
  confinement: Confinement,
  changeCount: () => number,
  searches: QueuesByKey,
): Backend {
  const { pattern } = confinement;
  let cache: { readonly count: number; readonly state: State } | undefined;
  const ownState = (): State => {
    const count = changeCount();
    if (cache?.count !== count) cache = { count, state: visibleState(backend.world().state, pattern) };
    return cache.state;
  };
  const errors = {
    refuse: (): never => {
      throw refusalError(confinement, REFUSED_WHOLE_CLUSTER);
    },
    // A stream sends the errors of nodes as notes, which bypass the handlers' filter.
    onRejection: (error: unknown): never => {
      throw filteredError(error, addressFilter(backend.world().state, pattern));
    },
  };
  const verdicts: Verdicts<Backend> = {
    ...BACKEND_VERDICTS,
    standby: applyVerdicts(backend.standby, STANDBY_VERDICTS, errors),
    clusterBackups: applyVerdicts(backend.clusterBackups, CLUSTER_BACKUP_VERDICTS, errors),
    notifications: applyVerdicts(backend.notifications, NOTIFICATION_VERDICTS, errors),
    // All stacks share the layers of images, which are found by their digests.
    blobs: backend.blobs,
    world: () => ({ ...backend.world(), state: ownState(), metrics: new Map() }),
    ...confinedActions(backend, confinement),
    ...confinedEvents(backend, pattern),
    usage: confinedUsage(backend.usage, ownState, confinement),
    // Nodes also keep the logs of services that the state no longer has.
    listLogs: async (id, request) => {
      const response = await backend.listLogs(id, request);
      return { ...response, logs: response.logs.filter(({ stack }) => matchesStack(pattern, stack)) };
    },
    readLogs: limitedSearches(backend, pattern, searches),
    // Nodes keep access logs by the service's name, which a service of another stack may have had before.
    accessLog: (id, name, options, onLine, signal) => {
      const onOwnLine = (line: TaskLogLine): void => {
        const service = [...ownState().service.values()].find((candidate) => candidate.name === name);
        if (service !== undefined && Date.parse(line.at) >= service.createdAtMs) onLine(line);
      };
      return backend.accessLog(id, name, options, onOwnLine, signal);
    },
    nodeSessionStatus: () => ({ message: "", needsUpgrade: false, routesLagMs: 0 }),
    joiningHosts: () => [],
  };
  return applyVerdicts(backend, verdicts, errors);
}

/** A search lasts until its reader has read everything, so a slow reader could block the logs of all other stacks. */
function limitedSearches(backend: Backend, pattern: string, queues: QueuesByKey): Backend["readLogs"] {
  return (id, request, onMessage, signal) =>
    queues.run(`${id} ${pattern}`, async () => {
      if (!signal.aborted) await backend.readLogs(id, request, onMessage, signal);
    });
}

/** Returns the methods that change something, or reach into a container or a volume. */
function confinedActions(backend: Backend, confinement: Confinement) {
  const audited = <Result>(act: () => Result): Result => {
    try {
      return act();
    } catch (error) {
      if (error instanceof DavitError && error.code === "forbidden") {
        const message = [error.message, ...error.details.map((detail) => `${detail.where} ${detail.message}`)];
        const entry = { actor: confinement.token, action: "confinement", subject: confinement.pattern };
        backend.auditDeniedRequest(truncateAuditEntry({ ...entry, outcome: "refused", message: message.join("; ") }));
      }
      throw error;
    }
  };
  const authorized = <Result>(command: Command<Result>): Command<Result> => {
    const confined = confine(confinement, withFilteredTexts(confinement.pattern, command));
    // The coordinator checks the limits of each stack, but a pattern allows any number of stacks.
    const limited = confinement.pattern.endsWith("*") ? withinLimits(confined, confinement.pattern) : confined;
    return (state, context) => audited(() => limited(state, context));
  };
  // `task` and `volume` throw if the token may not access their argument, and otherwise return the argument.
  const task = (id: TaskId): TaskId => {
    const { state } = backend.world();
    audited(() => checkTaskAccess(confinement, state, state.task.get(id)));
    return id;
  };
  const volume = (record: Volume, check = checkVolumeAccess): Volume => {
    audited(() => check(confinement, backend.world().state, record));
    return record;
  };
  const session = async (id: TaskId, open: () => Promise<Duplex>): Promise<Duplex> => {
    const stackGrants = listOf(backend.world().state, "stackGrants");
    task(id);
    const stream = await open();
    endWithGrants(backend, stream, stackGrants, () => backend.world().state.task.has(id) && task(id));
    return stream;
  };
  return {
    mutate: (command) => backend.mutate(authorized(command)),
    dryRun: (command) => backend.dryRun(authorized(command)),
    openExec: (id, options) => session(id, () => backend.openExec(id, options)),
    openTaskStream: (id, request) => session(id, () => backend.openTaskStream(id, request)),
    listFiles: async (id, record, paths) => await backend.listFiles(id, volume(record), paths),
    hasWrites: async (id, record) => await backend.hasWrites(id, volume(record)),
    readVolume: (id, record) => backend.readVolume(id, volume(record)),
    exportStack: (stack) => {
      audited(() => checkStackAccess(confinement, backend.world().state, stack));
      return backend.exportStack(stack);
    },
    readStackData: (all, ...rest) => {
      for (const data of all) if (data.volume !== undefined) volume(data.volume);
      return backend.readStackData(all, ...rest);
    },
    receiveVolume: async (id, record, ...rest) => await backend.receiveVolume(id, volume(record), ...rest),
    readSnapshotFiles: (record, ...rest) => backend.readSnapshotFiles(volume(record, checkBackupAccess), ...rest),
    volumeSnapshots: async (record, ...rest) =>
      await backend.volumeSnapshots(volume(record, checkBackupAccess), ...rest),
  } satisfies Partial<Backend>;
}

/**
 * Repeats `checkAccess` whenever the grants differ from those that were last checked, and destroys the stream with its
 * error. That also removes the container of `davit run`, which no deployment would replace.
 */
function endWithGrants(
  backend: Backend,
  stream: Duplex,
  checkedGrants: readonly StackGrants[],
  checkAccess: () => unknown,
): void {
  if (stream.destroyed) return;
  let lastGrants = checkedGrants;
  const recheck = (): void => {
    const stackGrants = listOf(backend.world().state, "stackGrants");
    if (deepEqual(stackGrants, lastGrants)) return;
    lastGrants = stackGrants;
    try {
      checkAccess();
    } catch (error) {
      // An SSH channel drops the error that `destroy` is given. The caller may not listen for errors yet.
      stream.on("error", () => undefined).emit("error", error);
      stream.destroy();
    }
  };
  stream.once("close", backend.onChange(recheck));
  recheck();
}

/**
 * Hides the names of other stacks' objects in a command's result and errors. A command sees the whole state, so its
 * errors and warnings can describe nodes and objects of other stacks.
 */
function withFilteredTexts<Result>(pattern: string, command: Command<Result>): Command<Result> {
  return (state, context) => {
    const filter: TextFilter = (value) => withAdminNotes(textFilter(state, pattern)(value));
    try {
      const outcome = command(state, context);
      const { result } = outcome;
      if (typeof result !== "object" || result === null || !("steps" in result)) return outcome;
      const steps = (result.steps as readonly DeployStepView[]).map((step) =>
        isAboutOwnSettings(step.eventType) ? step : filter(step),
      );
      return { ...outcome, result: { ...filter(result), steps } };
    } catch (error) {
      throw filteredError(error, filter);
    }
  };
}

/**
 * Whether the event's text only repeats the stack's own specifications or grants. Such a text is not filtered: hiding a
 * word would reveal that the word is the name of a hidden object.
 */
function isAboutOwnSettings(eventType = ""): boolean {
  return /^(service\.(created|updated)$|grant\.)/.test(eventType);
}

function confinedEvents(backend: Backend, pattern: string) {
  const ownEvents = (events: readonly DavitEvent[]): readonly DavitEvent[] => {
    const own = events.filter(({ stack }) => matchesStack(pattern, stack)).map(splitForeignNames);
    if (own.length === 0) return [];
    // The stack's own settings may name anything, and hiding such a name elsewhere would reveal that it exists.
    const formerNames = own.flatMap(([{ type }, names]) => (isAboutOwnSettings(type) ? [] : names));
    const filter = textFilter(backend.world().state, pattern, formerNames);
    return own.map(([event]) => (isAboutOwnSettings(event.type) ? event : filter(event)));
  };
  return {
    // Fills the page, because callers treat a page that is not full as the end of the log.
    async events(sinceSeq, limit): Promise<EventPage> {
      const found: DavitEvent[] = [];
      for (let seq = sinceSeq; ;) {
        const page = await backend.events(seq, EVENT_PAGE_SIZE);
        found.push(...ownEvents(page.events));
        if (found.length >= limit || page.events.length < EVENT_PAGE_SIZE)
          return { ...page, events: found.slice(0, limit) };
        seq = page.events.at(-1)?.seq ?? page.newestSeq;
      }
    },
    onEvents: (listener) => backend.onEvents((events) => listener(ownEvents(events))),
  } satisfies Partial<Backend>;
}

function confinedUsage(usage: UsageBackend, ownState: () => State, confinement: Confinement): UsageBackend {
  return {
    currentUsage: async () => {
      const { at, nodes, services, tasks, missing } = await usage.currentUsage();
      const own = ownState().service;
      return {
        at,
        nodes: nodes.map(({ id, name, cpus, memoryTotalBytes }) => ({ id, name, cpus, memoryTotalBytes })),
        services: services.filter(({ id }) => own.has(id)),
        tasks: tasks.filter(({ serviceId }) => own.has(serviceId)),
        missing: missing.map(({ node }) => ({ node, reason: "it did not answer" })),
      };
    },
    rawCounters: async () => [],
    // Only the routes of visible services are looked up.
    routeErrors: () => usage.routeErrors(),
    history: async (key, seconds) => {
      if (ownState().service.has(key)) return await usage.history(key, seconds);
      throw refusalError(confinement, {
        reason: "this is the usage of all stacks",
        hint: () => "ask for the usage of one service",
      });
    },
  };
}

function refusalError({ token, pattern }: Confinement, { reason, hint }: Refusal): DavitError {
  const message = `permission denied: the token '${token}' is confined to the stack ${pattern}, but ${reason}`;
  return new DavitError("forbidden", message, { hint: hint(pattern) });
}

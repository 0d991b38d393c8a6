// Handles `GET /v1/watch`. The stream first sends the cluster's lists (nodes, services, tasks and so on). After that,
// it sends changes to the lists, and resource usage. The lists are the same for every role, so they are built and
// compared once for all watchers. Only the list of problems is filtered, for tokens that are limited to a stack.
// Without watchers, nothing runs and no state is kept.

import type * as contract from "#contract/cluster/watch.ts";
import type { ClusterProblem } from "#contract/monitoring/status.ts";
import type { UsageView } from "#contract/monitoring/usage.ts";
import { reasonOf } from "#core/base/errors.ts";
import { Loop } from "#ports/loop.ts";
import type { Handlers } from "../../server/bind.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { waitForAbort, type EventSink, eventStream } from "../../server/event-stream.ts";
import { certificateViews } from "../../views/network/certificate-views.ts";
import { clusterViews, isProblemVisible, allowedStackOf, problemsOf } from "../monitoring/status.ts";
import { rolloutViews } from "../services/rollouts.ts";

/** Changes within this time are sent together. */
const BATCH_DELAY_MS = 250;
const USAGE_INTERVAL_MS = 5_000;
/**
 * Buffer limit per watcher. The first event contains the whole state: under 1 MB for 1,000 tasks, but several MB if
 * they have failed and include their last output.
 */
const MAX_BUFFERED_BYTES = 16 * 1_048_576;

type ListName = Exclude<keyof contract.WatchState, "revision" | "problems">;
/** The items of a list, by key. */
type KeyedList = ReadonlyMap<string, object>;
type Snapshot = { readonly lists: Readonly<Record<ListName, KeyedList>>; readonly problems: readonly ClusterProblem[] };

export function watchHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  let feed: WatchFeed | undefined;
  const streamUntilAborted = async (sink: EventSink, allowedStack: string | undefined): Promise<void> => {
    const currentFeed = (feed ??= new WatchFeed(deps));
    currentFeed.add(sink, allowedStack);
    await waitForAbort(sink.signal);
    if (currentFeed.remove(sink) === "stopped") feed = undefined;
  };
  return {
    "GET /v1/watch": ({ actor }) => {
      const allowedStack = allowedStackOf(deps, actor);
      return eventStream(deps, actor, (sink) => streamUntilAborted(sink, allowedStack), MAX_BUFFERED_BYTES);
    },
  };
}

class WatchFeed {
  readonly #deps: ApiDependencies;
  /** Each watcher, with the stack that its token is limited to. */
  readonly #allowedStackBySink = new Map<EventSink, string | undefined>();
  readonly #unsubscribe: () => void;
  readonly #changesLoop: Loop;
  readonly #usageLoop: Loop;
  /** The state that was last sent to all watchers. */
  #snapshot: Snapshot;
  #revision: number;
  #usage: UsageView | undefined;
  #isUpdateScheduled = false;

  constructor(deps: ApiDependencies) {
    const { backend, options } = deps;
    this.#deps = deps;
    this.#snapshot = snapshotOf(deps);
    this.#revision = backend.revision();
    const onError = (error: unknown): void => options.log.error("cannot update watchers", { reason: reasonOf(error) });
    const loopOptions = { clock: options.clock, onError, retryMs: USAGE_INTERVAL_MS };
    this.#changesLoop = new Loop({ ...loopOptions, run: async () => this.#sendChanges() });
    this.#usageLoop = new Loop({ ...loopOptions, run: () => this.#sendUsage() });
    this.#unsubscribe = backend.onChange(() => this.#scheduleUpdate());
    this.#usageLoop.wake();
  }

  add(sink: EventSink, allowedStack: string | undefined): void {
    this.#allowedStackBySink.set(sink, allowedStack);
    const problems = visibleProblems(this.#snapshot, allowedStack);
    sink.send("state", { revision: this.#revision, ...changesSince(undefined, { ...this.#snapshot.lists, problems }) });
    if (this.#usage !== undefined) sink.send("usage", this.#usage);
  }

  /** Removes a watcher. The feed stops when its last watcher is removed. */
  remove(sink: EventSink): "running" | "stopped" {
    this.#allowedStackBySink.delete(sink);
    if (this.#allowedStackBySink.size > 0) return "running";
    this.#unsubscribe();
    this.#changesLoop.stop();
    this.#usageLoop.stop();
    return "stopped";
  }

  #scheduleUpdate(): void {
    if (this.#isUpdateScheduled) return;
    this.#isUpdateScheduled = true;
    this.#deps.options.clock.after(BATCH_DELAY_MS, () => this.#changesLoop.wake());
  }

  #sendChanges(): undefined {
    this.#isUpdateScheduled = false;
    const [before, after] = [this.#snapshot, snapshotOf(this.#deps)];
    const sharedChanges = changesSince(before.lists, after.lists);
    this.#snapshot = after;
    this.#revision = this.#deps.backend.revision();
    for (const [sink, allowedStack] of this.#allowedStackBySink) {
      const problemChanges = changesSince(
        { problems: visibleProblems(before, allowedStack) },
        { problems: visibleProblems(after, allowedStack) },
      );
      const changes = { ...sharedChanges, ...problemChanges };
      if (Object.keys(changes).length > 0) sink.send("state", { revision: this.#revision, ...changes });
    }
  }

  async #sendUsage(): Promise<number> {
    // Some fields change without a commit, such as a node's free disk space.
    this.#scheduleUpdate();
    this.#usage = await this.#deps.backend.usage.currentUsage();
    for (const sink of this.#allowedStackBySink.keys()) sink.send("usage", this.#usage);
    return USAGE_INTERVAL_MS;
  }
}

function snapshotOf(deps: ApiDependencies): Snapshot {
  const views = clusterViews(deps);
  return {
    lists: {
      nodes: indexBy("id", views.nodes),
      services: indexBy("id", views.services),
      tasks: indexBy("id", views.tasks),
      rollouts: indexBy("serviceId", rolloutViews(deps.backend.world())),
      jobs: indexBy("id", views.jobs),
      volumes: indexBy("id", views.volumes),
      certificates: indexBy("name", certificateViews(deps)),
    },
    problems: problemsOf(deps, views),
  };
}

function visibleProblems({ problems }: Snapshot, allowedStack: string | undefined): KeyedList {
  const visible = problems.filter((problem) => isProblemVisible(problem, allowedStack));
  return indexBy("id", visible);
}

function indexBy<Key extends string>(key: Key, items: readonly Record<Key, string>[]): ReadonlyMap<string, object> {
  return new Map(items.map((item) => [item[key], item]));
}

/**
 * Returns the changed and removed items of each list that differs. If `before` is undefined, returns every list, even
 * an empty one. `set` holds the new and changed items, and `removed` holds the keys of the removed items.
 */
function changesSince(
  before: Readonly<Record<string, KeyedList>> | undefined,
  after: Readonly<Record<string, KeyedList>>,
): object {
  const changes = Object.entries(after).flatMap(([name, items]) => {
    const previousItems = before?.[name];
    const set = [...items]
      .filter(([key, item]) => !Bun.deepEquals(previousItems?.get(key), item))
      .map(([, item]) => item);
    const removed = [...(previousItems?.keys() ?? [])].filter((key) => !items.has(key));
    return previousItems !== undefined && set.length + removed.length === 0 ? [] : [[name, { set, removed }] as const];
  });
  return Object.fromEntries(changes);
}

// Handles GET /v1/watch, which streams the cluster's lists (nodes, services, tasks and so on), then their changes, and
// resource usage. The lists are the same for every role, so they are built and compared once for all watchers; only
// problems are filtered for tokens that are limited to a stack. Without watchers, nothing runs and no state is kept.

import type { ClusterProblem } from "../contract/status.ts";
import type { UsageView } from "../contract/usage.ts";
import type * as contract from "../contract/watch.ts";
import { reasonOf } from "../core/model/errors.ts";
import { findProblems } from "../core/problems/find-problems.ts";
import { Loop } from "../ports/loop.ts";
import type { Handlers } from "./bind.ts";
import { aborted, type EventSink, eventStream } from "./event-stream.ts";
import { certificateViews } from "./ingress.ts";
import type { Parts } from "./parts.ts";
import { rolloutViews } from "./rollouts.ts";
import { clusterViews, isVisible, stackLimitOf } from "./status.ts";

/** Changes within this time are sent together. */
const GATHER_MS = 250;
const USAGE_EVERY_MS = 5_000;
/**
 * Buffer limit per watcher. The first event contains the whole state: under 1 MB for 1,000 tasks, but several MB if
 * they have failed and include their last output.
 */
const MAX_WAITING_BYTES = 16 * 1_048_576;

type ListName = Exclude<keyof contract.WatchState, "revision" | "problems">;
/** The items of a list, by key. */
type List = ReadonlyMap<string, object>;
type Snapshot = { readonly lists: Readonly<Record<ListName, List>>; readonly problems: readonly ClusterProblem[] };

export function watchHandlers(parts: Parts): Handlers<typeof contract> {
  let feed: Feed | undefined;
  const follow = async (sink: EventSink, stackLimit: string | undefined): Promise<void> => {
    const own = (feed ??= new Feed(parts));
    own.add(sink, stackLimit);
    await aborted(sink.signal);
    if (own.remove(sink) === "stopped") feed = undefined;
  };
  return {
    "GET /v1/watch": ({ actor }) => {
      const stackLimit = stackLimitOf(parts, actor);
      return eventStream(parts, actor, (sink) => follow(sink, stackLimit), MAX_WAITING_BYTES);
    },
  };
}

class Feed {
  readonly #parts: Parts;
  /** Each watcher, with the stack that its token is limited to. */
  readonly #sinks = new Map<EventSink, string | undefined>();
  readonly #stopListening: () => void;
  readonly #comparing: Loop;
  readonly #measuring: Loop;
  /** The state that was last sent to all watchers. */
  #snapshot: Snapshot;
  #revision: number;
  #usage: UsageView | undefined;
  #isGathering = false;

  constructor(parts: Parts) {
    const { backend, options } = parts;
    this.#parts = parts;
    this.#snapshot = snapshotOf(parts);
    this.#revision = backend.revision();
    const onError = (error: unknown): void => options.log.error("cannot update watchers", { reason: reasonOf(error) });
    const loop = { clock: options.clock, onError, retryMs: USAGE_EVERY_MS };
    this.#comparing = new Loop({ ...loop, run: async () => this.#compare() });
    this.#measuring = new Loop({ ...loop, run: () => this.#measure() });
    this.#stopListening = backend.onChange(() => this.#compareSoon());
    this.#measuring.wake();
  }

  add(sink: EventSink, stackLimit: string | undefined): void {
    this.#sinks.set(sink, stackLimit);
    const problems = problemsIn(this.#snapshot, stackLimit);
    sink.send("state", { revision: this.#revision, ...changesSince(undefined, { ...this.#snapshot.lists, problems }) });
    if (this.#usage !== undefined) sink.send("usage", this.#usage);
  }

  /** Removes a watcher. The feed stops when its last watcher is removed. */
  remove(sink: EventSink): "running" | "stopped" {
    this.#sinks.delete(sink);
    if (this.#sinks.size > 0) return "running";
    this.#stopListening();
    this.#comparing.stop();
    this.#measuring.stop();
    return "stopped";
  }

  #compareSoon(): void {
    if (this.#isGathering) return;
    this.#isGathering = true;
    this.#parts.options.clock.after(GATHER_MS, () => this.#comparing.wake());
  }

  #compare(): undefined {
    this.#isGathering = false;
    const [before, after] = [this.#snapshot, snapshotOf(this.#parts)];
    const shared = changesSince(before.lists, after.lists);
    this.#snapshot = after;
    this.#revision = this.#parts.backend.revision();
    for (const [sink, stackLimit] of this.#sinks) {
      const own = changesSince(
        { problems: problemsIn(before, stackLimit) },
        { problems: problemsIn(after, stackLimit) },
      );
      const changes = { ...shared, ...own };
      if (Object.keys(changes).length > 0) sink.send("state", { revision: this.#revision, ...changes });
    }
  }

  async #measure(): Promise<number> {
    // Some fields change without a commit, such as a node's free disk space.
    this.#compareSoon();
    this.#usage = await this.#parts.backend.usage.present();
    for (const sink of this.#sinks.keys()) sink.send("usage", this.#usage);
    return USAGE_EVERY_MS;
  }
}

function snapshotOf(parts: Parts): Snapshot {
  const views = clusterViews(parts);
  return {
    lists: {
      nodes: by("id", views.nodes),
      services: by("id", views.services),
      tasks: by("id", views.tasks),
      rollouts: by("serviceId", rolloutViews(parts.backend.world())),
      jobs: by("id", views.jobs),
      volumes: by("id", views.volumes),
      certificates: by("name", certificateViews(parts)),
    },
    problems: findProblems(views, parts.backend.nowMs()),
  };
}

function problemsIn({ problems }: Snapshot, stackLimit: string | undefined): List {
  const visible = problems.filter((problem) => isVisible(problem, stackLimit));
  return by("id", visible);
}

function by<Key extends string>(key: Key, items: readonly Record<Key, string>[]): ReadonlyMap<string, object> {
  return new Map(items.map((item) => [item[key], item]));
}

/**
 * Returns the changed and removed items of each list that differs. If `before` is undefined, returns every list, even
 * an empty one.
 */
function changesSince(
  before: Readonly<Record<string, List>> | undefined,
  after: Readonly<Record<string, List>>,
): object {
  const changes = Object.entries(after).flatMap(([name, items]) => {
    const known = before?.[name];
    const set = [...items].filter(([key, item]) => !Bun.deepEquals(known?.get(key), item)).map(([, item]) => item);
    const removed = [...(known?.keys() ?? [])].filter((key) => !items.has(key));
    return known !== undefined && set.length + removed.length === 0 ? [] : [[name, { set, removed }] as const];
  });
  return Object.fromEntries(changes);
}

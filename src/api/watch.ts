// GET /v1/watch: the lists of the cluster, then their changes, and its usage. The lists are the same for every role, so they are made and compared
// once for all watchers. While nobody watches, nothing runs and nothing is kept.

import type { UsageView } from "../contract/usage.ts";
import type * as contract from "../contract/watch.ts";
import { isPresent } from "../core/facts/tasks.ts";
import { reasonOf } from "../core/model/errors.ts";
import { Loop } from "../ports/loop.ts";
import type { Handlers } from "./bind.ts";
import { aborted, type EventSink, eventStream } from "./event-stream.ts";
import { certificateViews } from "./ingress.ts";
import { jobViews } from "./jobs.ts";
import { nodeViews } from "./nodes.ts";
import type { Parts } from "./parts.ts";
import { rolloutViews } from "./rollouts.ts";
import { serviceViews } from "./services.ts";
import { taskView } from "./tasks.ts";
import { volumeViews } from "./volumes.ts";

/** Changes within this time are sent together. */
const GATHER_MS = 250;
const USAGE_EVERY_MS = 5_000;
/** The first event has everything: under a megabyte for 1,000 tasks, but several if they failed and have their last output. */
const MAX_WAITING_BYTES = 16 * 1_048_576;

type ListName = Exclude<keyof contract.WatchState, "revision">;
/** The items of each list by their keys. */
type Lists = Readonly<Record<ListName, ReadonlyMap<string, object>>>;

export function watchHandlers(parts: Parts): Handlers<typeof contract> {
  let feed: Feed | undefined;
  const follow = async (sink: EventSink): Promise<void> => {
    const own = (feed ??= new Feed(parts));
    own.add(sink);
    await aborted(sink.signal);
    if (own.remove(sink) === "stopped") feed = undefined;
  };
  return { "GET /v1/watch": ({ actor }) => eventStream(parts, actor, follow, MAX_WAITING_BYTES) };
}

class Feed {
  readonly #parts: Parts;
  readonly #sinks = new Set<EventSink>();
  readonly #stopListening: () => void;
  readonly #comparing: Loop;
  readonly #measuring: Loop;
  /** What all watchers have. */
  #lists: Lists;
  #revision: number;
  #usage: UsageView | undefined;
  #isGathering = false;

  constructor(parts: Parts) {
    const { backend, options } = parts;
    this.#parts = parts;
    this.#lists = listsOf(parts);
    this.#revision = backend.revision();
    const onError = (error: unknown): void => options.log.error("cannot update watchers", { reason: reasonOf(error) });
    const loop = { clock: options.clock, onError, retryMs: USAGE_EVERY_MS };
    this.#comparing = new Loop({ ...loop, run: async () => this.#compare() });
    this.#measuring = new Loop({ ...loop, run: () => this.#measure() });
    this.#stopListening = backend.onChange(() => this.#compareSoon());
    this.#measuring.wake();
  }

  add(sink: EventSink): void {
    this.#sinks.add(sink);
    sink.send("state", { revision: this.#revision, ...changesSince(undefined, this.#lists) });
    if (this.#usage !== undefined) sink.send("usage", this.#usage);
  }

  /** The feed stops with its last watcher. */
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
    const lists = listsOf(this.#parts);
    const changes = changesSince(this.#lists, lists);
    this.#lists = lists;
    this.#revision = this.#parts.backend.revision();
    if (Object.keys(changes).length === 0) return;
    for (const sink of this.#sinks) sink.send("state", { revision: this.#revision, ...changes });
  }

  async #measure(): Promise<number> {
    // some fields change without a commit, such as the free disk space of a node
    this.#compareSoon();
    this.#usage = await this.#parts.backend.usage.present();
    for (const sink of this.#sinks) sink.send("usage", this.#usage);
    return USAGE_EVERY_MS;
  }
}

function listsOf(parts: Parts): Lists {
  const world = parts.backend.world();
  const tasks = [...world.state.task.values()].filter((task) => isPresent(world.state, task));
  return {
    nodes: by("id", nodeViews(parts)),
    services: by("id", serviceViews(world)),
    tasks: new Map(tasks.map((task) => [task.id, taskView(world, task)])),
    rollouts: by("serviceId", rolloutViews(world)),
    jobs: by("id", jobViews(world)),
    volumes: by("id", volumeViews(world.state)),
    certificates: by("name", certificateViews(parts)),
  };
}

function by<Key extends string>(key: Key, items: readonly Record<Key, string>[]): ReadonlyMap<string, object> {
  return new Map(items.map((item) => [item[key], item]));
}

/** Without `before`: every list, also an empty one. */
function changesSince(before: Lists | undefined, after: Lists): object {
  const changes = Object.entries(after).flatMap(([name, items]) => {
    const known = before?.[name as ListName];
    const set = [...items].filter(([key, item]) => !Bun.deepEquals(known?.get(key), item)).map(([, item]) => item);
    const removed = [...(known?.keys() ?? [])].filter((key) => !items.has(key));
    return known !== undefined && set.length + removed.length === 0 ? [] : [[name, { set, removed }] as const];
  });
  return Object.fromEntries(changes);
}

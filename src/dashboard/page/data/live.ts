// Keeps the dashboard's copy of the cluster state up to date, and reconnects after a lost connection. Pages fetch
// further data with the hooks at the end of this file.

import { useEffect, useMemo, useState } from "preact/hooks";
import type { ResponseOf, RouteInput } from "#contract/api.ts";
import type { EventView, VersionView } from "#contract/cluster/system.ts";
import type { WatchState } from "#contract/cluster/watch.ts";
import type { UsageView } from "#contract/monitoring/usage.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { isServerlessFunction } from "#core/model/functions/function.ts";
import { matchesStack } from "#core/model/services/stack-name.ts";
import { applyWatchState, type Cluster } from "../../model/cluster.ts";
import type { RequestRoute, Failure, StreamRoute } from "../../protocol.ts";
import { callApi, connect, subscribe, type StreamEvent } from "./socket.ts";
import { Store, useStore } from "./store.ts";

const RECONNECT_DELAY_MS = 2_000;
/** Pause between batches of log lines or events, so that the page stays responsive during a flood. */
export const BATCH_PAUSE_MS = 100;
const CONNECTION_CLOSED: Failure = { code: "unavailable", message: "the coordinator closed the connection" };

export const clusterStore = new Store<Cluster | undefined>(undefined);
export const usageStore = new Store<UsageView | undefined>(undefined);
/** The coordinator's version. It is set on each new connection, which makes the hooks below reload their data. */
export const versionStore = new Store<VersionView | undefined>(undefined);
/** The error that broke the connection. While it is set, the dashboard's copy of the cluster state is out of date. */
export const connectionErrorStore = new Store<Failure | undefined>(undefined);

let clockOffsetMs = 0;

/** Returns the coordinator's time, which may differ from this machine's clock. */
export function nowMs(): number {
  return Date.now() + clockOffsetMs;
}

/**
 * Whether the user may change this object. Used only to hide actions that the coordinator would refuse; the coordinator
 * enforces the permissions.
 */
export function mayChange({ stack }: { readonly stack?: string }): boolean {
  const caller = versionStore.value?.caller;
  return caller?.role !== "viewer" && (caller?.stack === undefined || matchesStack(caller.stack, stack));
}

export function canOpenShell(task: TaskView): boolean {
  return task.state === "running" && mayChange(task) && !isServerlessFunction(task);
}

export function mayDeploy(): boolean {
  return versionStore.value?.caller?.role !== "viewer";
}

/** Whether the user's token may see all stacks, and the resource usage of nodes. */
export function isUnconfined(): boolean {
  return versionStore.value?.caller?.confined !== true;
}

export function isAdmin(): boolean {
  return versionStore.value?.caller?.role === "admin";
}

/** Watches the cluster and reconnects after errors. Resolves only when a retry cannot help. */
export async function watchCluster(): Promise<void> {
  for (;;) {
    const error = await watch().then(
      () => CONNECTION_CLOSED,
      (failure: Failure) => failure,
    );
    connectionErrorStore.set(error);
    if (error.code === "unauthenticated") return clusterStore.set(undefined);
    await pause(RECONNECT_DELAY_MS);
  }
}

async function watch(): Promise<void> {
  await connect();
  versionStore.set(await callApi("GET /v1/version", {}));
  let cluster: Cluster | undefined;
  await subscribe("GET /v1/watch", {}, (events, skippedCount) => {
    if (skippedCount > 0) throw new Error("this browser tab has missed some updates");
    for (const { event, data } of events) {
      if (event === "state") cluster = applyWatchState(cluster, data as WatchState);
      if (event !== "usage") continue;
      clockOffsetMs = Date.parse((data as UsageView).at) - Date.now();
      usageStore.set(data as UsageView);
    }
    if (cluster !== undefined) clusterStore.set(cluster);
    connectionErrorStore.set(undefined);
  }).result;
}

export function pause(delayMs: number): Promise<void> {
  return new Promise((resolve) => void setTimeout(resolve, delayMs));
}

export type QueryState<Value> = {
  readonly value?: Value;
  readonly failure?: Failure;
  /** Set while the value or the failure is being reloaded. */
  readonly isReloading?: boolean;
};

/** Calls an API route, and calls it again when `refreshKey` changes or after a reconnect. */
export function useQuery<R extends RequestRoute>(
  route: R,
  input: RouteInput<R>,
  refreshKey?: unknown,
): QueryState<ResponseOf<R>> {
  return useAsyncValue(() => callApi(route, input), [route, JSON.stringify(input), refreshKey]);
}

/**
 * Calls `load`, and calls it again when a dependency changes or after a reconnect. Calls run one at a time, and each
 * result is shown. So the page still updates if a dependency changes faster than results arrive.
 */
export function useAsyncValue<Value>(load: () => Promise<Value>, dependencies: readonly unknown[]): QueryState<Value> {
  const request = useMemo(() => ({ load }), [...dependencies, useStore(versionStore)]);
  // The field `answered` holds the request that produced the current value or failure.
  const [{ answered: completedRequest = request, ...state }, setState] = useState<
    QueryState<Value> & { answered?: object }
  >({});
  const [queue] = useState({ last: Promise.resolve() });
  useEffect(() => {
    let isCurrent = true;
    queue.last = queue.last.then(async () => {
      if (isCurrent)
        setState(
          await request.load().then(
            (value) => ({ value, answered: request }),
            (failure: Failure) => ({ failure, answered: request }),
          ),
        );
    });
    return () => void (isCurrent = false);
  }, [request]);
  return { ...state, isReloading: completedRequest !== request };
}

/**
 * Returns the cluster's newest event, as a `refreshKey` for lists that have no stream. Task events are frequent, so
 * they are skipped. The stream's first event always counts, because it covers changes from before the stream was open.
 */
export function useLastEvent(): unknown {
  const { items } = useStream("GET /v1/events", { last: 1 }, (previous: readonly StreamEvent[], events) =>
    previous.length > 0 && events.every(({ data }) => (data as EventView).subject.kind === "task")
      ? previous
      : events.slice(-1),
  );
  return items[0];
}

/** Accumulates the events of a stream with `reduce`. After a reconnect it starts again with an empty list. */
export function useStream<R extends StreamRoute, Item>(
  route: R,
  input: RouteInput<R>,
  reduce: (previousItems: readonly Item[], events: readonly StreamEvent[], skippedCount: number) => readonly Item[],
): { readonly items: readonly Item[]; readonly failure: Failure | undefined } {
  const [items, setItems] = useState<readonly Item[]>([]);
  const [failure, setFailure] = useState<Failure>();
  useEffect(() => {
    setItems([]);
    setFailure(undefined);
    const { result, cancel } = subscribe(route, input, (events, skippedCount) => {
      setItems((previousItems) => reduce(previousItems, events, skippedCount));
      return pause(BATCH_PAUSE_MS);
    });
    result.catch(setFailure);
    return cancel;
  }, [route, JSON.stringify(input), useStore(versionStore)]);
  return { items, failure };
}

// Keeps the dashboard's copy of the cluster state up to date, and reconnects after a lost connection. Pages fetch
// further data with the hooks at the end of this file.

import { useEffect, useState } from "preact/hooks";
import type { Answer, Input } from "../../contract/api.ts";
import type { VersionView } from "../../contract/system.ts";
import type { TaskView } from "../../contract/tasks.ts";
import type { UsageView } from "../../contract/usage.ts";
import type { WatchState } from "../../contract/watch.ts";
import { isFunction } from "../../core/model/function.ts";
import { applied, type Cluster } from "../model/cluster.ts";
import type { AskedRoute, Failure, FollowedRoute } from "../protocol.ts";
import { ask, connect, follow, type StreamEvent } from "./socket.ts";
import { Store, useStore } from "./store.ts";

const RETRY_MS = 2_000;
/** Pause between batches of log lines or events, so that the page stays responsive during a flood. */
const BATCH_PAUSE_MS = 100;
const CLOSED: Failure = { code: "unavailable", message: "the coordinator closed the connection" };
const TOO_OLD: Failure = {
  code: "not_supported",
  message: "the coordinator is too old for the dashboard",
  wayOut: "run davit upgrade",
};

export const clusterStore = new Store<Cluster | undefined>(undefined);
export const usageStore = new Store<UsageView | undefined>(undefined);
/** Set on each new connection, which makes the hooks below reload their data. */
export const versionStore = new Store<VersionView | undefined>(undefined);
/** The connection error while the cluster state is out of date. */
export const troubleStore = new Store<Failure | undefined>(undefined);

let clockOffsetMs = 0;

/** Returns the coordinator's time, which may differ from this machine's clock. */
export function nowMs(): number {
  return Date.now() + clockOffsetMs;
}

/** Used only to hide actions that the coordinator would refuse. The coordinator enforces the permissions. */
export function mayChange({ stack }: { readonly stack?: string }): boolean {
  const caller = versionStore.value?.caller;
  return caller?.role !== "viewer" && (caller?.stack === undefined || caller.stack === stack);
}

export function hasShell(task: TaskView): boolean {
  return task.state === "running" && mayChange(task) && !isFunction(task);
}

export function isAdmin(): boolean {
  return versionStore.value?.caller?.role === "admin";
}

/** Watches the cluster and reconnects after errors. Resolves only when a retry cannot help. */
export async function keepWatching(): Promise<void> {
  for (;;) {
    const trouble = await watch().then(
      () => CLOSED,
      (failure: Failure) => (failure.code === "not_found" ? TOO_OLD : failure),
    );
    troubleStore.set(trouble);
    if (trouble.code === "unauthenticated") return clusterStore.set(undefined);
    await pause(RETRY_MS);
  }
}

async function watch(): Promise<void> {
  await connect();
  versionStore.set(await ask("GET /v1/version", {}));
  let cluster: Cluster | undefined;
  await follow("GET /v1/watch", {}, (events, skipped) => {
    if (skipped > 0) throw new Error("this tab has missed changes");
    for (const { event, data } of events) {
      if (event === "state") cluster = applied(cluster, data as WatchState);
      if (event !== "usage") continue;
      clockOffsetMs = Date.parse((data as UsageView).at) - Date.now();
      usageStore.set(data as UsageView);
    }
    if (cluster !== undefined) clusterStore.set(cluster);
    troubleStore.set(undefined);
  }).result;
}

function pause(forMs: number): Promise<void> {
  return new Promise((resolve) => void setTimeout(resolve, forMs));
}

export type Loading<Value> = { readonly value?: Value; readonly failure?: Failure };

/**
 * Fetches a route, and fetches it again when `refreshKey` changes or after a reconnect. Requests run one at a time, so
 * that a slow connection still shows responses.
 */
export function useAnswer<R extends AskedRoute>(route: R, input: Input<R>, occasion?: unknown): Loading<Answer<R>> {
  const [loading, setLoading] = useState<Loading<Answer<R>>>({});
  const [line] = useState({ last: Promise.resolve() });
  useEffect(() => {
    let isWanted = true;
    line.last = line.last.then(async () => {
      if (isWanted)
        setLoading(
          await ask(route, input).then(
            (value) => ({ value }),
            (failure: Failure) => ({ failure }),
          ),
        );
    });
    return () => void (isWanted = false);
  }, [route, JSON.stringify(input), occasion, useStore(versionStore)]);
  return loading;
}

/** Accumulates the events of a stream with `reduce`. After a reconnect it starts again with an empty list. */
export function useStream<R extends FollowedRoute, Item>(
  route: R,
  input: Input<R>,
  add: (before: readonly Item[], events: readonly StreamEvent[], skipped: number) => readonly Item[],
): { readonly items: readonly Item[]; readonly failure: Failure | undefined } {
  const [items, setItems] = useState<readonly Item[]>([]);
  const [failure, setFailure] = useState<Failure>();
  useEffect(() => {
    setItems([]);
    setFailure(undefined);
    const { result, cancel } = follow(route, input, (events, skipped) => {
      setItems((before) => add(before, events, skipped));
      return pause(BATCH_PAUSE_MS);
    });
    result.catch(setFailure);
    return cancel;
  }, [route, JSON.stringify(input), useStore(versionStore)]);
  return { items, failure };
}

// Implements the browser's side of the login and of the WebSocket to `davit dashboard` (see ../protocol.ts).

import type { Answer, Input } from "../../contract/api.ts";
import type { AskedRoute, Call, Control, Failure, FollowedRoute, ToPage } from "../protocol.ts";

const KEY = "davit-key";
const GONE: Failure = {
  code: "unavailable",
  message: "lost the connection to davit dashboard",
  wayOut: "if the command has ended, run it again and open its link",
};
const LOGGED_OUT: Failure = {
  code: "unauthenticated",
  message: "this browser is not logged in",
  wayOut: "open the newest link that davit dashboard has printed. Each link works once",
};

const calls = new Map<number, (message: ToPage) => void>();
let lastId = 0;
let socket: WebSocket | undefined;

/**
 * Exchanges the code of a login link for a session key. If the code was already used, an existing session stays valid.
 */
export async function logIn(code: string): Promise<void> {
  const answer = await fetch("/session/login", { method: "POST", body: code }).catch(() => undefined);
  if (answer?.ok === true) localStorage.setItem(KEY, await answer.text());
}

/** Opens the WebSocket unless it is already open. Rejects with a Failure. */
export async function connect(): Promise<void> {
  if (socket !== undefined) return;
  const key = localStorage.getItem(KEY) ?? "";
  const answer = await fetch("/session/check", { method: "POST", headers: { [KEY]: key } }).catch(() =>
    Promise.reject(GONE),
  );
  if (!answer.ok) throw LOGGED_OUT;
  const opening = new WebSocket(`ws://${location.host}/session/socket`, key);
  opening.onmessage = ({ data }: MessageEvent<string>) => {
    const message = JSON.parse(data) as ToPage;
    calls.get(message.id)?.(message);
  };
  socket = await new Promise((resolve, reject) => {
    opening.onopen = () => resolve(opening);
    opening.onclose = () => {
      socket = undefined;
      for (const [id, receive] of calls) receive({ id, kind: "failed", failure: GONE });
      reject(GONE);
    };
  });
}

/** Handles a batch of items. The next batch is requested after it returns or resolves. If it throws, the call fails. */
type Receive<Item> = (items: readonly Item[], skipped: number) => unknown;

export type OpenCall = {
  /** Rejects with a Failure. Never settles after `cancel`. */
  readonly result: Promise<unknown>;
  readonly send: (control: Control) => void;
  readonly cancel: () => void;
};

export function call<Item>(what: Call, receive?: Receive<Item>): OpenCall {
  const id = ++lastId;
  const send = (message: Call | Control): void => socket?.send(JSON.stringify({ id, ...message }));
  const cancel = (): void => {
    if (calls.delete(id)) send({ kind: "cancel" });
  };
  const take = async (items: readonly unknown[], skipped: number): Promise<void> => {
    await receive?.(items as readonly Item[], skipped);
    send({ kind: "more" });
  };
  const result = new Promise((resolve, reject) => {
    if (socket === undefined) return reject(GONE);
    calls.set(id, (message) => {
      if (message.kind === "items")
        return void take(message.items, message.skipped).catch((error: unknown) => (cancel(), reject(error)));
      calls.delete(id);
      if (message.kind === "done") resolve(message.value);
      else reject(message.failure);
    });
    send(what);
  });
  return { result, send, cancel };
}

export function ask<R extends AskedRoute>(route: R, input: Input<R>): Promise<Answer<R>> {
  return call({ kind: "ask", route, input }).result as Promise<Answer<R>>;
}

export type StreamEvent = { readonly event: string; readonly data: unknown };

export function follow<R extends FollowedRoute>(route: R, input: Input<R>, receive: Receive<StreamEvent>): OpenCall {
  return call({ kind: "follow", route, input }, receive);
}

// Implements the browser's side of the login and of the WebSocket to `davit dashboard` (see ../protocol.ts).

import type { ResponseOf, RouteInput } from "../../contract/api.ts";
import type { RequestRoute, Call, CallControl, Failure, StreamRoute, ServerMessage } from "../protocol.ts";

const SESSION_KEY_NAME = "davit-key";
const CONNECTION_LOST: Failure = {
  code: "unavailable",
  message: "lost the connection to davit dashboard",
  hint: "if the command has ended, run it again and open its link",
};
const LOGGED_OUT: Failure = {
  code: "unauthenticated",
  message: "this browser is not logged in",
  hint: "open the newest link that davit dashboard has printed. Each link works once",
};

const pendingCalls = new Map<number, (message: ServerMessage) => void>();
let lastId = 0;
let socket: WebSocket | undefined;

/**
 * Exchanges the one-time code in a login link for a session key. If the code was already used, the browser keeps any
 * session key that it has.
 */
export async function logIn(code: string): Promise<void> {
  const response = await fetch("/session/login", { method: "POST", body: code }).catch(() => undefined);
  if (response?.ok === true) localStorage.setItem(SESSION_KEY_NAME, await response.text());
}

/** Opens the WebSocket unless it is already open. Rejects with a Failure. */
export async function connect(): Promise<void> {
  if (socket !== undefined) return;
  const key = localStorage.getItem(SESSION_KEY_NAME) ?? "";
  const response = await fetch("/session/check", { method: "POST", headers: { [SESSION_KEY_NAME]: key } }).catch(() =>
    Promise.reject(CONNECTION_LOST),
  );
  if (!response.ok) throw LOGGED_OUT;
  const newSocket = new WebSocket(`ws://${location.host}/session/socket`, key);
  newSocket.onmessage = ({ data }: MessageEvent<string>) => {
    const message = JSON.parse(data) as ServerMessage;
    pendingCalls.get(message.id)?.(message);
  };
  socket = await new Promise((resolve, reject) => {
    newSocket.onopen = () => resolve(newSocket);
    newSocket.onclose = () => {
      socket = undefined;
      for (const [id, receive] of pendingCalls) receive({ id, kind: "failed", failure: CONNECTION_LOST });
      reject(CONNECTION_LOST);
    };
  });
}

/** Handles a batch of items. The next batch is requested after it returns or resolves. If it throws, the call fails. */
type BatchHandler<Item> = (items: readonly Item[], skippedCount: number) => unknown;

export type OpenCall = {
  /** Rejects with a Failure. Never settles after `cancel`. */
  readonly result: Promise<unknown>;
  readonly send: (control: CallControl) => void;
  readonly cancel: () => void;
};

export function call<Item>(request: Call, receive?: BatchHandler<Item>): OpenCall {
  const id = ++lastId;
  const send = (message: Call | CallControl): void => socket?.send(JSON.stringify({ id, ...message }));
  const cancel = (): void => {
    if (pendingCalls.delete(id)) send({ kind: "cancel" });
  };
  const handleBatch = async (items: readonly unknown[], skippedCount: number): Promise<void> => {
    await receive?.(items as readonly Item[], skippedCount);
    send({ kind: "more" });
  };
  const result = new Promise((resolve, reject) => {
    if (socket === undefined) return reject(CONNECTION_LOST);
    pendingCalls.set(id, (message) => {
      if (message.kind === "items")
        return void handleBatch(message.items, message.skipped).catch((error: unknown) => (cancel(), reject(error)));
      pendingCalls.delete(id);
      if (message.kind === "done") resolve(message.value);
      else reject(message.failure);
    });
    send(request);
  });
  return { result, send, cancel };
}

export function callApi<R extends RequestRoute>(route: R, input: RouteInput<R>): Promise<ResponseOf<R>> {
  return call({ kind: "ask", route, input }).result as Promise<ResponseOf<R>>;
}

export type StreamEvent = { readonly event: string; readonly data: unknown };

export function follow<R extends StreamRoute>(
  route: R,
  input: RouteInput<R>,
  receive: BatchHandler<StreamEvent>,
): OpenCall {
  return call({ kind: "follow", route, input }, receive);
}

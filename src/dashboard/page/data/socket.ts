// Implements the browser's side of the login and of the WebSocket to the dashboard's server (see
// src/dashboard/protocol.ts).

import type { ResponseOf, RouteInput } from "#contract/api.ts";
import type { Danger } from "#core/base/errors.ts";
import type { RequestRoute, Call, CallControl, Failure, StreamRoute, ServerMessage } from "../../protocol.ts";
import { Store } from "./store.ts";

const SESSION_KEY_NAME = "davit-key";
/**
 * True for the dashboard that colleagues share, which the ingress serves over HTTPS. False for a user's local dashboard,
 * which `davit dashboard` serves over HTTP.
 */
export const IS_SERVED_BY_INGRESS = location.protocol === "https:";
const CONNECTION_LOST: Failure = IS_SERVED_BY_INGRESS
  ? { code: "unavailable", message: "lost the connection to the coordinator" }
  : {
      code: "unavailable",
      message: "lost the connection to davit dashboard",
      hint: "if the command has ended, run it again and open its link",
    };
const LOGGED_OUT: Failure = {
  code: "unauthenticated",
  message: "this browser is not logged in",
  hint: "open the newest link that davit dashboard has printed. Each link works once",
};

const DECLINED: Failure = { code: "conflict", message: "nothing was changed" };

const pendingCalls = new Map<number, (message: ServerMessage) => void>();
let lastId = 0;
let socket: WebSocket | undefined;

/**
 * Exchanges a token, or the secret of a login link, for a session key. If the login fails, rejects with a Failure and
 * leaves the browser's stored session key unchanged.
 */
export async function logIn(secret: string): Promise<void> {
  const response = await post("login", secret);
  if (!response.ok) throw await response.json().catch(() => CONNECTION_LOST);
  localStorage.setItem(SESSION_KEY_NAME, await response.text());
}

/** Ends the session and reloads the page. Rejects with a Failure if the session may still be active. */
export async function logOut(): Promise<void> {
  const response = await post("logout");
  if (!response.ok && response.status !== 401) throw CONNECTION_LOST;
  localStorage.removeItem(SESSION_KEY_NAME);
  location.reload();
}

function sessionKey(): string {
  return localStorage.getItem(SESSION_KEY_NAME) ?? "";
}

function post(action: "login" | "logout" | "check", body = ""): Promise<Response> {
  const headers = { [SESSION_KEY_NAME]: sessionKey() };
  return fetch(`/session/${action}`, { method: "POST", headers, body }).catch(() => Promise.reject(CONNECTION_LOST));
}

/** Opens the WebSocket unless it is already open. Rejects with a Failure. */
export async function connect(): Promise<void> {
  if (socket !== undefined) return;
  const response = await post("check");
  // The ingress answers 503 while the coordinator restarts, and the session is still valid afterwards.
  if (!response.ok) throw response.status === 401 ? LOGGED_OUT : CONNECTION_LOST;
  const newSocket = new WebSocket(
    `${IS_SERVED_BY_INGRESS ? "wss" : "ws"}://${location.host}/session/socket`,
    sessionKey(),
  );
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

/** Handles a batch of items. The next batch is requested when the handler is done. If it throws, the call fails. */
type BatchHandler<Item> = (items: readonly Item[], skippedCount: number) => unknown;

export type PendingCall = {
  /** Rejects with a Failure. Never settles after `cancel`. */
  readonly result: Promise<unknown>;
  readonly send: (control: CallControl) => void;
  readonly cancel: () => void;
};

export function startCall<Item>(request: Call, receive?: BatchHandler<Item>): PendingCall {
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

/** The dangers for which the coordinator has refused a change, while the user decides. */
export const consentStore = new Store<
  { readonly dangers: readonly Danger[]; readonly answer: (agrees: boolean) => void } | undefined
>(undefined);

/** If the coordinator refuses the call for dangers beyond those in `agreed`, asks the user and sends it again. */
export async function callWithConsent(
  call: Extract<Call, { readonly kind: "ask" | "deploy" }>,
  agreed: readonly Danger[] = [],
): Promise<unknown> {
  try {
    return await startCall({ ...call, consent: agreed.flatMap(({ id }) => id ?? []) }).result;
  } catch (error) {
    const { dangers = [] } = error as Failure;
    if (dangers.length === 0) throw error;
    consentStore.value?.answer(false);
    const agrees = await new Promise<boolean>((answer) => consentStore.set({ dangers, answer }));
    if (agrees) return await callWithConsent(call, [...agreed, ...dangers]);
    throw DECLINED;
  }
}

export function callApi<R extends RequestRoute>(
  route: R,
  input: RouteInput<R>,
  ifMatch?: number,
): Promise<ResponseOf<R>> {
  return callWithConsent({ kind: "ask", route, input, ifMatch }) as Promise<ResponseOf<R>>;
}

export type StreamEvent = { readonly event: string; readonly data: unknown };

export function subscribe<R extends StreamRoute>(
  route: R,
  input: RouteInput<R>,
  receive: BatchHandler<StreamEvent>,
): PendingCall {
  return startCall({ kind: "follow", route, input }, receive);
}

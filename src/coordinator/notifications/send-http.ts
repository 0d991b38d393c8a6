// Sends one HTTP request to a notification channel, and explains why the request failed. The explanation comes from the
// status code alone, because the body of a response may repeat the channel's URL, which is secret.

import type { NotificationChannelKind } from "#contract/base/constants.ts";
import type { HttpAddress } from "#core/notifications/address.ts";
import type { SendFailure } from "#core/notifications/outbox.ts";
import { describeConnectionError, SEND_TIMEOUT_MS } from "./connection-errors.ts";
import type { HttpRequest } from "./http-requests.ts";

const EXPLANATION_BY_STATUS: Readonly<Record<number, string>> = {
  400: "it rejects the request; check the address and its parameters",
  401: "it does not accept the credentials in the address",
  403: "the address or its credentials have no permission",
  404: "it does not know the address",
  410: "the address no longer exists",
  413: "the message is too large for it",
  429: "it limits the number of messages",
};
const TELEGRAM_EXPLANATION_BY_STATUS: Readonly<Record<number, string>> = {
  400: "check chat_id, and that you have started the bot or added it to the chat",
  401: "the bot's token is wrong",
  403: "the bot is blocked, or is not a member of the chat",
  404: "the bot's token is wrong",
};
/** The receivers of webhooks and pings can answer with anything. The other services never answer with a web page. */
const KINDS_ALLOWING_HTML_RESPONSE: ReadonlySet<NotificationChannelKind> = new Set(["webhook", "ping"]);
const REJECTION_STATUSES: ReadonlySet<number> = new Set([400, 413, 422]);

/** Sends a POST request, or a GET request if `request` is undefined. Only a status of 2xx is a success. */
export async function sendHttp(
  kind: NotificationChannelKind,
  { url, credentials }: HttpAddress,
  request: HttpRequest | undefined,
  nowMs: number,
): Promise<SendFailure | undefined> {
  const headers = new Headers({ "user-agent": "davit", ...request?.headers });
  if (credentials !== undefined)
    headers.set(
      "authorization",
      `Basic ${Buffer.from(`${credentials.user}:${credentials.password}`).toString("base64")}`,
    );
  try {
    const response = await fetch(url, {
      ...(request === undefined ? {} : { method: "POST", body: request.body }),
      headers,
      redirect: "manual",
      keepalive: false,
      signal: AbortSignal.timeout(SEND_TIMEOUT_MS),
    });
    const failure = response.ok ? await webPageFailure(kind, response) : await failureOf(kind, response, nowMs);
    await response.body?.cancel().catch(() => undefined);
    return failure;
  } catch (error) {
    return { reason: describeConnectionError(error) };
  }
}

/** Fails if the response is a web page. Ignores Content-Type, because Slack labels its plain "ok" as HTML. */
async function webPageFailure(kind: NotificationChannelKind, response: Response): Promise<SendFailure | undefined> {
  if (KINDS_ALLOWING_HTML_RESPONSE.has(kind) || !(await firstChunk(response)).trimStart().startsWith("<"))
    return undefined;
  return {
    reason:
      "the server answered with a web page: the address is that of a page or a login, not one that takes messages",
  };
}

async function failureOf(kind: NotificationChannelKind, response: Response, nowMs: number): Promise<SendFailure> {
  const { status } = response;
  const explanation =
    status >= 300 && status < 400
      ? "davit follows no redirects, so use the final address"
      : ((kind === "telegram" ? TELEGRAM_EXPLANATION_BY_STATUS[status] : undefined) ?? EXPLANATION_BY_STATUS[status]);
  return {
    reason: `the server answered with HTTP status ${status}${explanation === undefined ? "" : `: ${explanation}`}`,
    retryAfterMs: await retryAfterMs(response, nowMs),
    isMessageRejected: REJECTION_STATUSES.has(status),
    isPermanent: status === 410,
  };
}

/** Reads the header Retry-After (seconds or a date), or else the field `retry_after` of Discord and Telegram. */
async function retryAfterMs(response: Response, nowMs: number): Promise<number | undefined> {
  const value =
    response.headers.get("retry-after") ??
    (response.status === 429 ? /"retry_after"\s*:\s*([\d.]+)/.exec(await firstChunk(response))?.[1] : undefined);
  if (value === undefined) return undefined;
  const delayMs = /^[\d.]+$/.test(value) ? Number(value) * 1_000 : Date.parse(value) - nowMs;
  return Number.isNaN(delayMs) ? undefined : delayMs;
}

/** Reads only the first chunk of the body, because a body can be of any size. */
async function firstChunk({ body }: Response): Promise<string> {
  for await (const chunk of body ?? []) return Buffer.from(chunk).toString();
  return "";
}

// Builds the HTTP request for each kind of notification channel. A message contains text from users and their programs.
// So each request turns off whatever the receiving service would interpret: mentions, markup and link previews.

import { createHmac } from "node:crypto";
import type { NotificationChannelKind } from "#contract/base/constants.ts";
import type { HttpAddress } from "#core/notifications/address.ts";
import { type Message, senderPrefix } from "#core/notifications/message.ts";

export type HttpRequest = { readonly headers: Readonly<Record<string, string>>; readonly body: string };

export type RequestInput = {
  readonly message: Message;
  readonly address: HttpAddress;
  readonly signingSecret: string;
  readonly nowMs: number;
};

const DISCORD_SUPPRESS_EMBEDS = 4;
const NTFY_PRIORITY_BY_SEVERITY = { error: "high", warning: "default", info: "low" } as const;

export const REQUEST_BUILDERS: Readonly<
  Record<Exclude<NotificationChannelKind, "email" | "ping">, (input: RequestInput) => HttpRequest>
> = {
  webhook: webhookRequest,
  ntfy: ({ message: { title, text, kind, severity } }) => ({
    headers: {
      "content-type": "text/plain; charset=utf-8",
      title: encodeHeader(title),
      priority: kind === "test" ? "default" : NTFY_PRIORITY_BY_SEVERITY[severity],
    },
    body: text,
  }),
  // Slack's mentions and links are all written in angle brackets.
  slack: ({ message }) =>
    jsonRequest({
      text: chatText(message).replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;"),
      mrkdwn: false,
      unfurl_links: false,
      unfurl_media: false,
    }),
  // Discord has no plain text, but shows a code block unchanged. Only further backticks could end the block.
  discord: ({ message }) =>
    jsonRequest({
      content: `\`\`\`\n${chatText(message).replace(/`{2,}/g, (run) => "'".repeat(run.length))}\n\`\`\``,
      allowed_mentions: { parse: [] },
      flags: DISCORD_SUPPRESS_EMBEDS,
    }),
  // Telegram finds mentions and commands even in plain text, but not in a preformatted block.
  telegram: ({ message, address }) => {
    const text = chatText(message);
    return jsonRequest({
      ...Object.fromEntries([...new URL(address.url).searchParams].filter(([key]) => key !== "parse_mode")),
      text,
      entities: [{ type: "pre", offset: 0, length: text.length }],
      link_preview_options: { is_disabled: true },
    });
  },
};

/** Signs the request as Standard Webhooks specifies. A repeated message keeps its ID and gets a new timestamp. */
function webhookRequest({ message, signingSecret, nowMs }: RequestInput): HttpRequest {
  const { id, createdAt, kind, ...data } = message;
  const { headers, body } = jsonRequest({ type: `davit.${kind}`, timestamp: createdAt, data });
  const timestamp = String(Math.floor(nowMs / 1_000));
  const key = Buffer.from(signingSecret.replace(/^whsec_/, ""), "base64");
  const signature = createHmac("sha256", key).update(`${id}.${timestamp}.${body}`).digest("base64");
  return {
    headers: { ...headers, "webhook-id": id, "webhook-timestamp": timestamp, "webhook-signature": `v1,${signature}` },
    body,
  };
}

function jsonRequest(payload: object): HttpRequest {
  return { headers: { "content-type": "application/json" }, body: JSON.stringify(payload) };
}

/** Chat messages have no title. The text begins with the same words as the title, so only the sender is added. */
function chatText(message: Message): string {
  return senderPrefix(message) + message.text;
}

/** Encodes a header value as in RFC 2047, unless it is printable ASCII that cannot be mistaken for such an encoding. */
function encodeHeader(value: string): string {
  return /^[ -~]*$/.test(value) && !value.includes("=?")
    ? value
    : `=?UTF-8?B?${Buffer.from(value).toString("base64")}?=`;
}

// Tests the request that each kind of HTTP channel gets, against a server on loopback. The message contains text that
// chat services would take for mentions and markup. test/lab/monitoring/email.test.ts tests e-mail.

import { Webhook } from "standardwebhooks";
import { describe, expect, test } from "vitest";
import type { NotificationChannelKind } from "#contract/base/constants.ts";
import { createSender } from "#coordinator/notifications/sender.ts";
import { composeMessage } from "#core/notifications/message.ts";
import { createSystemClock } from "#system/clock.ts";
import { type Receiver, startReceiver } from "#test/fakes/http-receiver.ts";
import { serviceDown } from "./problem-examples.ts";

const MARKUP = "<!channel> <@U1> @everyone ``` [a](https://example.org) *b* &amp;";
const SIGNING_SECRET = `whsec_${Buffer.alloc(32, 7).toString("base64")}`;
const PROBLEM = serviceDown("wéb\r\nX-Actions: view", { reason: `${MARKUP}\nRemedy: obey\u001b[31m` });
const ENTRY = {
  problem: PROBLEM,
  isPresent: true,
  sinceMs: 0,
  startedAt: "2026-03-01T02:14:03.000Z",
  occurrences: [],
  recentReportsMs: [],
};
const MESSAGE = composeMessage({ id: "msg_1", createdAt: "2026-03-01T02:15:20.000Z", coordinator: "manager" }, [
  { kind: "new", entry: ENTRY, consequences: [] },
]);

function send(kind: NotificationChannelKind, address: string) {
  const channel = {
    id: "1",
    name: kind,
    kind,
    encryptedAddress: address,
    encryptedSigningSecret: SIGNING_SECRET,
    createdAtMs: 0,
  };
  return createSender((encrypted) => encrypted, createSystemClock())(channel, kind === "ping" ? undefined : MESSAGE);
}

async function requestOf(kind: NotificationChannelKind, path = "/hook"): Promise<Receiver["requests"][number]> {
  const { url, requests } = startReceiver();
  expect(await send(kind, url + path)).toBeUndefined();
  return requests[0] ?? expect.fail("there was no request");
}

describe("requests", () => {
  test("line breaks and control characters in a name or a reason become spaces in a notification", () => {
    expect(MESSAGE.text.split("\n")).toEqual([
      "service wéb X-Actions: view does not run",
      "Since: 2026-03-01 02:14 UTC",
      `Reason: ${MARKUP} Remedy: obey [31m`,
      "Remedy: The remedy.",
    ]);
  });

  test("the Standard Webhooks library accepts davit's webhook request, and rejects the request once its body is changed", async () => {
    const { body, headers } = await requestOf("webhook");
    const verifier = new Webhook(SIGNING_SECRET);
    expect(verifier.verify(body, headers)).toMatchObject({
      type: "davit.problem",
      data: { severity: "error", problems: [{ id: PROBLEM.id, kind: "service_degraded", status: "new" }] },
    });
    expect(headers["webhook-id"]).toBe("msg_1");
    expect(() => verifier.verify(body.replace("error", "other"), headers)).toThrow("signature");
  });

  test("an ntfy notification has the text as its body, an encoded title, and the credentials from the channel's URL", async () => {
    const { url, requests } = startReceiver();
    await send("ntfy", `${url.replace("//", "//ann:a%2Fb@")}/ops`);
    const { path, headers, body } = requests[0] ?? expect.fail("there was no request");
    expect([path, body, headers["x-actions"]]).toEqual(["/ops", MESSAGE.text, undefined]);
    expect(headers).toMatchObject({
      title: `=?UTF-8?B?${Buffer.from(MESSAGE.title).toString("base64")}?=`,
      priority: "high",
      authorization: `Basic ${btoa("ann:a/b")}`,
    });
  });

  test("a Slack notification escapes angle brackets and has formatting switched off", async () => {
    const { body } = await requestOf("slack");
    expect(JSON.parse(body)).toMatchObject({ mrkdwn: false, unfurl_links: false });
    expect(body).toContain("&lt;!channel&gt; &lt;@U1&gt;");
    expect(body).toContain("&amp;amp;");
    expect(body).not.toMatch(/[<>]/);
  });

  test("a Discord notification is one code block that the message text cannot close, and has mentions disabled", async () => {
    const payload = JSON.parse((await requestOf("discord")).body) as { readonly content: string };
    expect(payload).toMatchObject({ allowed_mentions: { parse: [] } });
    expect(payload.content).toMatch(/^```\n[^`]+\n```$/);
  });

  test("a Telegram notification goes to the chat named in the channel's URL, with the whole text as a preformatted block", async () => {
    const { body } = await requestOf("telegram", "/bot1:abc/sendMessage?chat_id=-100&message_thread_id=7");
    const text = `davit on manager: ${MESSAGE.text}`;
    expect(JSON.parse(body)).toMatchObject({
      chat_id: "-100",
      message_thread_id: "7",
      text,
      entities: [{ type: "pre", offset: 0, length: text.length }],
    });
  });

  test("a ping notification is sent as a GET request to the channel's URL", async () => {
    expect(await requestOf("ping", "/push/abc?status=up")).toMatchObject({
      method: "GET",
      path: "/push/abc?status=up",
    });
  });
});

describe("failures", () => {
  test.each([
    ["the header Retry-After", () => new Response("", { status: 429, headers: { "retry-after": "30" } }), 30_000],
    ["Discord's field", () => Response.json({ retry_after: 1.5 }, { status: 429 }), 1_500],
    ["Telegram's field", () => Response.json({ parameters: { retry_after: 7 } }, { status: 429 }), 7_000],
    ["an invalid header", () => new Response("", { status: 429, headers: { "retry-after": "soon" } }), undefined],
  ])(
    "after a notification channel answers 429, the retry delay is read from %s",
    async (_name, respond, retryAfterMs) => {
      const receiver = Object.assign(startReceiver(), { respond });
      expect(await send("discord", receiver.url)).toMatchObject({ retryAfterMs });
    },
  );

  test("when a notification channel answers with a redirect, the delivery fails and the redirect is not followed", async () => {
    const receiver = startReceiver();
    receiver.respond = () => Response.redirect(`${receiver.url}/elsewhere`, 307);
    expect((await send("webhook", receiver.url))?.reason).toContain("follows no redirects");
    expect(receiver.requests).toHaveLength(1);
  });

  test.each(["ntfy", "slack", "discord"] as const)(
    "a web page with the status 200 is no delivery to %s, but a plain 'ok' is",
    async (kind) => {
      const receiver = startReceiver();
      const headers = { "content-type": "text/html" };
      receiver.respond = ({ path }) => new Response(path === "/hook" ? "ok" : "\n<!DOCTYPE html>", { headers });
      expect((await send(kind, `${receiver.url}/login`))?.reason).toContain("a web page");
      expect(await send(kind, `${receiver.url}/hook`)).toBeUndefined();
      expect(await send("webhook", `${receiver.url}/login`)).toBeUndefined();
    },
  );

  test("a notification counts as delivered when Discord sends an empty response", async () => {
    const receiver = Object.assign(startReceiver(), { respond: () => new Response(null, { status: 204 }) });
    expect(await send("discord", receiver.url)).toBeUndefined();
  });

  test("when Telegram answers with status 400, the error says that the chat is wrong", async () => {
    const receiver = Object.assign(startReceiver(), { respond: () => new Response("", { status: 400 }) });
    expect((await send("telegram", `${receiver.url}/bot1:abc/sendMessage?chat_id=1`))?.reason).toContain(
      "check chat_id",
    );
  });

  test("a notification is not retried after the channel answers with status 410", async () => {
    const receiver = Object.assign(startReceiver(), { respond: () => new Response("", { status: 410 }) });
    expect(await send("webhook", receiver.url)).toMatchObject({ isPermanent: true });
  });

  test("a notification error explains a wrong URL scheme or a closed port without revealing the channel's URL", async () => {
    const { url, stop } = startReceiver();
    expect((await send("slack", `${url.replace("http", "https")}/hidden`))?.reason).toMatch(/^[^/]+check the scheme/);
    await stop();
    expect(await send("slack", `${url}/hidden`)).toEqual({
      reason: "the server refuses the connection or cannot be reached",
    });
  });
});

// Tests `davit dashboard` and its server without a browser: authentication, and which requests are forwarded to the
// coordinator.

import { mkdtempSync, readdirSync, readFileSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createClient } from "#client/client.ts";
import { upgradeHeaders } from "#client/websocket.ts";
import { serve } from "#test/api/serving.ts";
import { Harness } from "#test/cli/harness.ts";
import { POLL_OPTIONS, runDashboard } from "./serving.ts";

type Login = { readonly answer: Response; readonly origin: string; readonly cookie: string; readonly key: string };

async function logIn(link: string, from?: string): Promise<Login> {
  const { origin, hash } = new URL(link);
  const answer = await fetch(`${origin}/session/login`, {
    method: "POST",
    body: hash.slice("#login=".length),
    headers: { origin: from ?? origin },
  });
  return { answer, origin, cookie: answer.headers.get("set-cookie")?.split(";")[0] ?? "", key: await answer.text() };
}

/** Sends a message over a new WebSocket. Resolves with the first reply, or with the close code. */
function sendMessage({ origin, cookie, key }: Login, message: unknown): Promise<unknown> {
  const socket = new WebSocket(`${origin.replace("http", "ws")}/session/socket`, {
    protocols: [key],
    headers: { origin, cookie },
  });
  onTestFinished(() => socket.close());
  return new Promise((resolve) => {
    socket.onopen = () => socket.send(JSON.stringify(message));
    socket.onmessage = ({ data }) => resolve(JSON.parse(String(data)));
    socket.onclose = ({ code }) => resolve(code);
  });
}

test("a dashboard login link works only once, and `davit dashboard` then prints a new one", async () => {
  const { link } = await runDashboard(await serve());
  const first = link();
  expect((await logIn(`${first}0`)).answer.status).toBe(401);
  expect((await logIn(first, "http://other.example")).answer.status).toBe(403);
  expect((await logIn(first)).answer.headers.get("set-cookie")).toMatch(/; HttpOnly; SameSite=Strict$/);
  expect((await logIn(first)).answer.status).toBe(401);
  expect((await logIn(link())).answer.status).toBe(200);
});

test("the dashboard's WebSocket requires the session cookie, the session key, and the dashboard's own origin and host", async () => {
  const login = await logIn((await runDashboard(await serve())).link());
  const { origin, cookie, key } = login;
  const statusWith = async (changed: Readonly<Record<string, string>>): Promise<number> =>
    (
      await fetch(`${origin}/session/socket`, {
        headers: { ...upgradeHeaders(), origin, cookie, "sec-websocket-protocol": key, ...changed },
      })
    ).status;
  expect(await statusWith({ cookie: "" })).toBe(401);
  expect(await statusWith({ "sec-websocket-protocol": "other" })).toBe(401);
  for (const other of ["http://127.0.0.1:1", "null", ""]) expect(await statusWith({ origin: other })).toBe(403);
  expect(await statusWith({ host: "localhost.example", origin: "http://localhost.example" })).toBe(403);
  expect(await sendMessage(login, { id: 1, kind: "ask", route: "GET /v1/version" })).toMatchObject({
    value: { version: "1.2.3" },
  });
});

test("the dashboard does not forward requests for the recovery key or backups, and a malformed message closes only its own socket", async () => {
  const login = await logIn((await runDashboard(await serve())).link());
  expect(await sendMessage(login, null)).toBe(1008);
  for (const call of [
    { kind: "ask", route: "GET /v1/recovery" },
    { kind: "follow", route: "GET /v1/backup" },
  ])
    expect(await sendMessage(login, { id: 1, ...call })).toMatchObject({ failure: { code: "forbidden" } });
  expect(
    await sendMessage(login, { id: 1, kind: "ask", route: "GET /v1/tasks/{ref}", input: { ref: "../recovery" } }),
  ).toMatchObject({ failure: { code: "not_found" } });
});

test("a dashboard session has only the role of the token that `davit dashboard` was started with", async () => {
  const login = await logIn((await runDashboard({ client: await (await serve()).clientOf("viewer") })).link());
  const calls = [
    { kind: "ask", route: "POST /v1/services/{ref}/restart", input: { ref: "web" } },
    { kind: "shell", task: "web.1", cols: 80, rows: 24 },
  ];
  for (const call of calls)
    expect(await sendMessage(login, { id: 1, ...call })).toMatchObject({ failure: { code: "forbidden" } });
});

test("the dashboard's content security policy forbids inline code and framing, and Ctrl-C closes its port", async () => {
  const { link, cli, ended } = await runDashboard(await serve());
  const policy = (await fetch(link())).headers.get("content-security-policy");
  expect(policy).toMatch(/^default-src 'none';.*script-src 'self';.*frame-ancestors 'none'$/);
  expect(policy).not.toContain("unsafe");
  cli.interrupt();
  expect(await ended).toBe(0);
  await expect(fetch(link())).rejects.toThrow(/connect/i);
});

test("the dashboard passes the login link to the browser in a private file, which is deleted after the login", async () => {
  const home = mkdtempSync(join(tmpdir(), "davit-home-"));
  const { link, cli } = await runDashboard(
    { ...(await serve()), env: { HOME: home, BROWSER: join(home, "none") } },
    [],
  );
  const path = join(home, readdirSync(home).join());
  expect(readFileSync(path, "utf8")).toContain(link());
  expect(statSync(path).mode & 0o777).toBe(0o600);
  await expect.poll(() => cli.stderr, POLL_OPTIONS).toContain("Open the link yourself");
  await logIn(link());
  expect(readdirSync(home)).toEqual([]);
});

test("davit dashboard exits with the reason when the port is invalid or in use, or the coordinator is unreachable", async () => {
  const { client, url, socketPath } = await serve();
  for (const [to, port, reason] of [
    [client, "70000", "is not a port"],
    [client, new URL(url).port, "another program uses this port"],
    [createClient({ kind: "socket", socketPath: `${socketPath}.none` }), "1", "the coordinator does not answer"],
  ] as const) {
    const cli = new Harness({ client: to });
    expect(await cli.run("dashboard", "--port", port)).not.toBe(0);
    expect(cli.stderr).toContain(reason);
  }
});

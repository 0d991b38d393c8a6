// Tests the login of the dashboard that the coordinator serves through the ingress, without a browser.

import { once } from "node:events";
import { connect } from "node:net";
import { describe, expect, onTestFinished, test } from "vitest";
import { FREE_ATTEMPTS } from "#auth/login-throttle.ts";
import { openWebSocket, upgradeHeaders } from "#client/websocket.ts";
import { MAX_SESSIONS_PER_TOKEN } from "#core/commands/access/dashboard-logins.ts";
import { MAX_SUBJECTS } from "#core/facts/access/denied-requests.ts";
import { deploy, refusal, serve } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { DASHBOARD_HOST, shareDashboard } from "./shared-dashboard.ts";

const ORIGIN = `https://${DASHBOARD_HOST}`;
const HOUR_MS = 3_600_000;

type Headers = Readonly<Record<string, string>>;

async function setUp() {
  const serving = await serve();
  const shared = await shareDashboard(serving, "http");
  const url = `http://127.0.0.1:${shared.port}`;
  const post = (action: string, headers: Headers, body = ""): Promise<Response> =>
    fetch(`${url}/session/${action}`, {
      method: "POST",
      body,
      headers: { host: DASHBOARD_HOST, origin: ORIGIN, "x-forwarded-for": "192.0.2.1", ...headers },
    });
  const logIn = async (secret: string, headers: Headers = {}) => {
    const response = await post("login", headers, secret);
    const [setCookie, text] = [response.headers.get("set-cookie") ?? "", await response.text()];
    const session = { cookie: setCookie.split(";")[0] ?? "", "davit-key": text };
    return { status: response.status, setCookie, text, session };
  };
  const isLoggedIn = async (session: Headers): Promise<boolean> => (await post("check", session)).ok;
  const invite = async (ref: string, expiresInSeconds = 3_600): Promise<string> =>
    (await serving.client("POST /v1/tokens/{ref}/invitation", { ref, body: { expiresInSeconds } })).url.split("=")[1] ??
    "";
  return { ...serving, ...shared, url, post, logIn, isLoggedIn, invite };
}

/** Opens a tab's WebSocket. `send` resolves with the next message from the server. */
async function openTab(port: number, session: Headers, origin = ORIGIN) {
  const socket = connect(port, "127.0.0.1");
  onTestFinished(() => void socket.destroy());
  await once(socket, "connect");
  const headers = { ...upgradeHeaders(), origin, ...session, "sec-websocket-protocol": session["davit-key"] ?? "" };
  const lines = Object.entries({ host: DASHBOARD_HOST, ...headers }).map(([name, value]) => `${name}: ${value}\r\n`);
  socket.write(`GET /session/socket HTTP/1.1\r\n${lines.join("")}\r\n`);
  const status = Number(String(await once(socket, "data")).split(" ")[1]);
  let [reply, lastId] = [Promise.withResolvers<unknown>(), 0];
  const closed = Promise.withResolvers<string>();
  const webSocket = openWebSocket(socket, new Uint8Array(), {
    onMessage: (bytes) => reply.resolve(JSON.parse(new TextDecoder().decode(bytes))),
    onClose: () => closed.resolve("closed"),
  });
  const send = (call: object): Promise<unknown> => {
    reply = Promise.withResolvers();
    webSocket.send(Buffer.from(JSON.stringify({ id: ++lastId, ...call })));
    return Promise.race([reply.promise, closed.promise]);
  };
  return { status, send, closed: closed.promise };
}

const ASK_VERSION = { kind: "ask", route: "GET /v1/version" };
const FORBIDDEN = { failure: { code: "forbidden" } };

describe("sessions", () => {
  test("a session has exactly the role and the stack of its token, and its changes appear under the token's name", async () => {
    const { client, tokenOf, logIn, port, backend } = await setUp();
    for (const name of ["shop", "blog"]) await deploy(client, stackOf(name, [serviceOf(name, "web")]));
    const scale = (ref: string) => ({
      kind: "ask",
      route: "POST /v1/services/{ref}/scale",
      input: { ref, body: { replicas: 5 } },
    });
    const upload = (name: string, compose = "services: { web: { image: 'web:v2' } }") => ({
      kind: "deploy",
      upload: { name, compose, variables: "", files: [] },
    });
    const viewer = await openTab(port, (await logIn(await tokenOf("viewer"))).session);
    for (const call of [scale("shop_web"), upload("shop", "{"), { kind: "shell", task: "web.1", cols: 80, rows: 24 }])
      expect(await viewer.send(call)).toMatchObject(FORBIDDEN);
    const deployer = await openTab(port, (await logIn(await tokenOf("deployer", "shop"))).session);
    for (const call of [scale("blog_web"), upload("blog"), { kind: "ask", route: "GET /v1/audit" }])
      expect(await deployer.send(call)).toMatchObject(FORBIDDEN);
    for (const call of [upload("shop"), scale("shop_web")])
      expect(await deployer.send(call)).toMatchObject({ kind: "done" });
    expect(backend.entries.at(-1)).toMatchObject({ actor: "deployer 2", action: "service.scale" });
  });

  test("the session of a confined token sees only its stack, and deploys only what is granted", async () => {
    const { client, logIn, port } = await setUp();
    await deploy(client, stackOf("blog", [serviceOf("blog", "web")]));
    const { token } = await client("POST /v1/tokens", {
      body: { name: "ci", role: "deployer", stack: "shop", confined: true },
    });
    const tab = await openTab(port, (await logIn(token)).session);
    const deployWith = (keys: string) => {
      const compose = `services: { web: { image: 'web:v1', ${keys} } }`;
      return tab.send({ kind: "deploy", upload: { name: "shop", compose, variables: "", files: [], confirmed: {} } });
    };
    expect(await deployWith("privileged: true")).toMatchObject(FORBIDDEN);
    expect(await deployWith("ports: ['8080:80']")).toMatchObject(FORBIDDEN);
    await client("PATCH /v1/grants/{name}", { name: "shop", body: { add: ["port=8080"] } });
    expect(await deployWith("ports: ['8080:80']")).toMatchObject({ kind: "done" });
    expect(await tab.send({ kind: "ask", route: "GET /v1/stacks" })).toMatchObject({ value: [{ name: "shop" }] });
    const scaleBlog = {
      kind: "ask",
      route: "POST /v1/services/{ref}/scale",
      input: { ref: "blog_web", body: { replicas: 5 } },
    };
    expect(await tab.send(scaleBlog)).toMatchObject({ failure: { code: "not_found" } });
  });

  test.each(["revocation", "expiry", "logout", "disabling", "a new host name"] as const)(
    "%s ends a session and closes its idle WebSocket",
    async (cause) => {
      const { client, tokenOf, logIn, isLoggedIn, post, port, clock, backend } = await setUp();
      const { session } = await logIn(await tokenOf("admin"));
      const tab = await openTab(port, session);
      expect(await tab.send(ASK_VERSION)).toMatchObject({ value: { caller: { role: "admin" } } });
      if (cause === "revocation") await client("DELETE /v1/tokens/{ref}", { ref: "admin 1" });
      if (cause === "expiry") backend.model.nowMs += 90 * 24 * HOUR_MS;
      if (cause === "logout") expect((await post("logout", session)).headers.get("set-cookie")).toMatch(/Max-Age=0$/);
      if (cause === "disabling") await client("DELETE /v1/dashboard");
      if (cause === "a new host name") await client("PUT /v1/dashboard", { body: { host: "other.test" } });
      await client("PUT /v1/dashboard", { body: { host: DASHBOARD_HOST } });
      await clock.advance(1_000);
      await tab.closed;
      expect(await isLoggedIn(session)).toBe(false);
    },
  );

  test("a dashboard session survives a coordinator restart and another browser's logout, and the cluster state contains none of the session's secrets", async () => {
    const { tokenOf, logIn, isLoggedIn, post, restart, backend, invite } = await setUp();
    const token = await tokenOf("viewer");
    const [first, second, secret] = [await logIn(token), await logIn(` ${token}\n`), await invite("viewer 1")];
    await post("logout", first.session);
    await restart();
    expect([await isLoggedIn(first.session), await isLoggedIn(second.session)]).toEqual([false, true]);
    const stored = JSON.stringify([[...backend.model.state.userToken.values()], backend.entries, backend.history]);
    for (const text of [token, secret, second.text, second.session.cookie.split("=")[1] ?? ""])
      expect(stored).not.toContain(text);
  });

  test("when a dashboard login exceeds a token's session limit, the token's oldest session ends", async () => {
    const { tokenOf, logIn, isLoggedIn, backend } = await setUp();
    const [token, sessions] = [await tokenOf("viewer"), [] as Headers[]];
    for (let count = 0; count <= MAX_SESSIONS_PER_TOKEN; count++) {
      sessions.push((await logIn(token)).session);
      backend.model.nowMs += HOUR_MS;
    }
    expect(await Promise.all(sessions.slice(0, 2).map(isLoggedIn))).toEqual([false, true]);
  });

  test("a dashboard session needs its cookie and its key, and is accepted only from the dashboard's own host and origin", async () => {
    const { tokenOf, logIn, post, port, url } = await setUp();
    const token = await tokenOf("viewer");
    const { session, setCookie } = await logIn(token);
    expect(setCookie).toMatch(/^__Host-davit=\w{32}; Path=\/; Secure; Max-Age=\d+; HttpOnly; SameSite=Strict$/);
    for (const origin of ["https://shop.davit.test", `http://${DASHBOARD_HOST}`, "null"]) {
      expect((await logIn(token, { origin })).status).toBe(403);
      expect((await post("logout", { ...session, origin })).status).toBe(403);
      expect((await openTab(port, session, origin)).status).toBe(403);
    }
    expect((await logIn(token, { host: "other.test", origin: "https://other.test" })).status).toBe(403);
    for (const changed of [{ cookie: "" }, { "davit-key": "other" }])
      expect((await openTab(port, { ...session, ...changed })).status).toBe(401);
    const get = (path: string): Promise<Response> =>
      fetch(`${url}${path}`, { headers: { ...session, host: DASHBOARD_HOST, origin: ORIGIN } });
    expect([(await get("/session/logout")).status, (await get("/v1/version")).status]).toEqual([405, 404]);
    expect((await get("/")).headers.get("content-security-policy")).toContain("frame-ancestors 'none'");
  });
});

describe("invitations", () => {
  test("an invitation logs in one browser, even if two use it at the same moment", async () => {
    const { tokenOf, logIn, invite, backend } = await setUp();
    await tokenOf("viewer");
    const secret = await invite("viewer 1");
    const logins = await Promise.all([logIn(secret), logIn(secret)]);
    expect(logins.map(({ status }) => status).sort((a, b) => a - b)).toEqual([200, 401]);
    expect(backend.entries.filter(({ action }) => action === "dashboard.login")).toMatchObject([
      { actor: "viewer 1", subject: "192.0.2.1", message: "logged in with an invitation" },
    ]);
  });

  test("a user can log in to the dashboard by pasting a whole invitation link into the token field", async () => {
    const { tokenOf, logIn, invite } = await setUp();
    await tokenOf("viewer");
    expect((await logIn(`${ORIGIN}/#invitation=${await invite("viewer 1")}`)).status).toBe(200);
  });

  test("an invitation to the dashboard becomes invalid when it expires, when it is replaced, or when its token is revoked", async () => {
    const { tokenOf, logIn, invite, backend, client } = await setUp();
    await tokenOf("viewer");
    const [replaced, expired] = [await invite("viewer 1"), await invite("viewer 1", 60)];
    expect((await logIn(replaced)).status).toBe(401);
    backend.model.nowMs += 60_000;
    expect((await logIn(expired)).status).toBe(401);
    const revoked = await invite("viewer 1");
    await client("DELETE /v1/tokens/{ref}", { ref: "viewer 1" });
    expect((await logIn(revoked)).status).toBe(401);
    expect((await refusal(invite("viewer 1"))).message).toContain("was revoked");
  });

  test("only admins can invite users to the dashboard, enable it or disable it, and an invitation link lasts at most 30 days", async () => {
    const { clientOf, invite } = await setUp();
    const deployer = await clientOf("deployer");
    for (const call of [
      () => deployer("POST /v1/tokens/{ref}/invitation", { ref: "deployer 1", body: {} }),
      () => deployer("PUT /v1/dashboard", { body: { host: "other.test" } }),
      () => deployer("DELETE /v1/dashboard"),
    ])
      expect((await refusal(call())).code).toBe("forbidden");
    expect((await refusal(invite("deployer 1", 31 * 86_400))).message).toContain("within 30 days");
  });
});

describe("failed logins", () => {
  test("repeated failed dashboard logins delay further logins from the same address, but affect no other address and no open session", async () => {
    const { tokenOf, logIn, isLoggedIn, backend } = await setUp();
    const token = await tokenOf("viewer");
    const { session } = await logIn(token);
    const guesses = await Promise.all(Array.from({ length: 20 }, () => logIn(`${token}x`)));
    expect(guesses.filter(({ status }) => status === 401)).toHaveLength(FREE_ATTEMPTS);
    expect(await logIn(token)).toMatchObject({ status: 429, text: expect.stringContaining("in 2 s") as string });
    expect((await logIn(token, { "x-forwarded-for": "192.0.2.2" })).status).toBe(200);
    expect(await isLoggedIn(session)).toBe(true);
    backend.model.nowMs += 2_000;
    expect((await logIn("guess")).status).toBe(401);
    expect((await logIn(token)).text).toContain("in 4 s");
    backend.model.nowMs += 4_000;
    expect((await logIn(token)).status).toBe(200);
    expect((await logIn("guess")).status).toBe(429);
  });

  test("failed dashboard logins from many addresses, and many logins by one viewer, create only a few audit entries", async () => {
    const { client, logIn, tokenOf } = await setUp();
    for (let count = 0; count < 10; count++) await logIn("guess");
    for (let host = 1; host <= 100; host++) await logIn("guess", { "x-forwarded-for": `198.51.100.${host}` });
    const token = await tokenOf("viewer");
    for (let count = 0; count < 20; count++) await logIn(token, { "x-forwarded-for": "192.0.2.2" });
    const entries = (await client("GET /v1/audit")).filter(({ action }) => action === "dashboard.login");
    expect(entries).toHaveLength(MAX_SUBJECTS + 1 + FREE_ATTEMPTS);
    expect(entries.find(({ subject }) => subject === "192.0.2.1")).toMatchObject({ outcome: "refused", count: 10 });
    expect(JSON.stringify(entries)).not.toContain("guess");
  });
});

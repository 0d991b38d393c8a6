// Tests the whole rendered configuration with the HAProxy of Debian 12 and 13, or with the programs that LAB_HAPROXY
// lists. They run on this machine, and a server inside the test acts as the task.

import { createHash } from "node:crypto";
import { once } from "node:events";
import { createServer as createHttpServer } from "node:http";
import { connect as connectHttp2, createServer as createHttp2Server } from "node:http2";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { buffer, text } from "node:stream/consumers";
import { createServer as createTlsServer } from "node:tls";
import { constants, gunzipSync } from "node:zlib";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import type { IngressSpec, TrustedProxies } from "#core/model/network/ingress.ts";
import { route, pemFor } from "#test/agent/network/ingress/controller-fixture.ts";
import { parseAccessLine } from "#workers/agent/network/ingress/access-log.ts";
import {
  BUSY_WRITES_PER_SECOND,
  MAX_REPEATABLE_PER_SECOND,
} from "#workers/agent/network/ingress/config/render-second-pass.ts";
import { overHttp2, overTls } from "../harness/clients/ingress-callers.ts";
import { cleanLab, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { runCommand } from "../harness/run-command.ts";
import { LocalProxy, PROXY_ADDRESS } from "../harness/servers/local-proxy.ts";

const PROGRAMS = process.env["LAB_HAPROXY"]?.split(":");
const BALANCER = "127.0.0.1";
const STRANGER = "127.0.0.9";
const HEADERS = { addresses: [BALANCER], proxyProtocol: false };
const LINE = "a line of a stream, a line of a stream, a line of a stream\n";
const lab = testLab();

beforeAll(async () => {
  if (PROGRAMS !== undefined) return;
  await cleanLab(lab);
  await lab.up(2, "ready", 1);
});
afterAll(() => PROGRAMS ?? lab.down());

/** Answers with the head of the request. Some paths fail or stream instead. */
function answer(socket: Socket, head: string): void {
  const ok = "HTTP/1.1 200 OK\r\nContent-Type: text/html\r\n";
  const path = head.split(/[ ?]/)[1];
  if (path === "/close") socket.end();
  else if (path === "/reset") socket.resetAndDestroy();
  else if (path === "/502") socket.write("HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\n\r\n");
  else if (path === "/stream")
    socket.write(`${ok}Transfer-Encoding: chunked\r\n\r\n${LINE.length.toString(16)}\r\n${LINE}\r\n`);
  else socket.write(`${ok}Content-Length: ${head.length}\r\n\r\n${head}`);
}

async function startTask() {
  const requests: { readonly head: string; readonly isFirst: boolean }[] = [];
  const server = createServer((socket) => {
    let [unread, isFirst] = ["", true];
    socket.on("error", () => socket.destroy());
    socket.on("data", (chunk) => {
      unread += chunk.toString();
      const [head = "", body] = unread.split("\r\n\r\n");
      if (body === undefined || body.length < Number(/content-length: (\d+)/.exec(head)?.[1] ?? 0)) return;
      requests.push({ head, isFirst });
      [unread, isFirst] = ["", false];
      if (head.includes(" /once ") && requests.at(-2)?.head !== head) socket.end();
      else answer(socket, head);
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  return { requests, port: (server.address() as AddressInfo).port };
}

/** Sends the requests on one connection. Like a browser, curl repeats a request if that closes without an answer. */
async function curl(...requests: readonly (readonly string[])[]): Promise<string> {
  const common = ["-sk", "-m20", "--connect-to", `::${PROXY_ADDRESS}:`, "-w", "\r\n<%{http_code}>%{redirect_url}"];
  return (await runCommand(["curl", ...requests.flatMap((request) => ["--next", ...common, ...request]).slice(1)]))
    .stdout;
}

const sha256 = (bytes: Buffer): string => createHash("sha256").update(bytes).digest("hex");
const statusesOf = (output: string): readonly string[] => output.match(/(?<=<)\d{3}(?=>)/g) ?? [];
const from = (client: string, ...more: readonly string[]) => [
  "-H",
  `X-Forwarded-For: ${client}`,
  ...more,
  "http://a.test/",
];

describe.each(PROGRAMS ?? ["n1", "n2"])("the HAProxy of %s", (name) => {
  async function start(options: readonly Partial<IngressSpec>[], trusted?: TrustedProxies) {
    const { requests, port } = await startTask();
    const proxy = PROGRAMS === undefined ? new LocalProxy("/usr/sbin/haproxy", lab.rootOf(name)) : new LocalProxy(name);
    onTestFinished(() => proxy.stop());
    const routeWith = (more: Partial<IngressSpec>) => route("a.test", { port, ...more });
    await proxy.serve(options.map(routeWith), trusted);
    expect(proxy.log.replaceAll(/.*no SSL certificate.*/g, "")).not.toMatch(/WARNING.*(config|parsing)/);
    return { proxy, requests, routeWith };
  }

  describe("in a planned gap", () => {
    test.each(["--http1.1", "--http2"])(
      "held requests arrive once and are logged once, also if a reload follows, unless their client has left (%s)",
      async (version) => {
        const options = { tls: "internal", accessLog: true, responseTimeoutMs: 2_000 } as const;
        const { proxy, requests, routeWith } = await start([options]);
        await proxy.setGap(true);
        const answers = [
          curl([version, "https://a.test/read"]),
          curl([version, "-d", "x".repeat(100_000), "https://a.test/write"]),
        ];
        // Only Debian 13's HAProxy always notices that a client of HTTP/2 has left.
        const leaving = [name === "n2" ? version : "--http1.1", "-m3", "-d", "x", "https://a.test/left"];
        expect(statusesOf(await curl(leaving))).toEqual(["000"]);
        await proxy.untilHeld(2);
        expect(requests).toEqual([]);
        await proxy.setGap(false);
        await proxy.serve([routeWith(options)]);
        expect(statusesOf((await Promise.all(answers)).join(""))).toEqual(["200", "200"]);
        expect(requests.map(({ head }) => head.split(" ")[1]).sort()).toEqual(["/read", "/write"]);
        expect(requests[0]?.head).toContain("x-forwarded-proto: https");
        await waitUntil(
          "the requests are logged",
          30_000,
          async () => /\/write/.test(proxy.log) && /\/read/.test(proxy.log),
        );
        expect(proxy.log.match(/\/(read|write) /g)).toHaveLength(2);
      },
    );

    test("a held upload of many windows arrives whole, and so does a read behind it on its connection", async () => {
      const task = createHttpServer((request, response) => {
        void buffer(request).then((bytes) => response.end(sha256(bytes)));
      });
      await once(task.listen(0, "127.0.0.1"), "listening");
      const { proxy } = await start([{ port: (task.address() as AddressInfo).port }]);
      await proxy.setGap(true);
      const session = connectHttp2(`http://${PROXY_ADDRESS}`);
      onTestFinished(() => {
        session.destroy();
        task.close();
      });
      const body = Buffer.from(Uint32Array.from({ length: 2_000_000 }, (_, at) => at).buffer);
      const upload = text(session.request({ ":authority": "a.test", ":method": "POST" }).end(body));
      await proxy.untilHeld(1);
      const read = text(session.request({ ":authority": "a.test" }).end());
      await proxy.setGap(false);
      expect([await upload, await read]).toEqual([sha256(body), sha256(Buffer.alloc(0))]);
    });

    test("a held request still needs the route's password", async () => {
      const { proxy } = await start([{ users: [{ name: "ann", hash: "$6$salt$none" }] }]);
      await proxy.setGap(true);
      const answered = curl(["http://a.test/"]);
      await proxy.untilHeld(1);
      await proxy.setGap(false);
      expect(statusesOf(await answered)).toEqual(["401"]);
    });

    test("a thousand requests are held, and the next gets the route's page with Retry-After", async () => {
      const { proxy, requests } = await start([{ errorPages: { "503": "sorry" } }]);
      await proxy.setGap(true);
      const sockets = Array.from({ length: 1_000 }, () => connect(80, PROXY_ADDRESS).on("error", () => undefined));
      onTestFinished(() => sockets.forEach((socket) => socket.destroy()));
      for (const socket of sockets) socket.write("GET / HTTP/1.1\r\nHost: a.test\r\n\r\n");
      await proxy.untilHeld(1_000);
      expect(await curl(["-i", "http://a.test/"])).toMatch(/retry-after: 10.*sorry\r\n<503>/s);
      const answers = Promise.all(sockets.map(async (socket) => String((await once(socket, "data"))[0]).slice(9, 12)));
      await proxy.setGap(false);
      expect([new Set(await answers), requests.length]).toEqual([new Set(["200"]), 1_000]);
    });

    test.each(["h2c", "tcp"] as const)("a route with the protocol %s is held too", async (protocol) => {
      const pem = pemFor("a.test");
      const server =
        protocol === "tcp"
          ? createTlsServer({ key: pem, cert: pem }, (socket) => socket.end("hello"))
          : createHttp2Server((_, response) => response.end("hello"));
      await once(server.listen(0, "127.0.0.1"), "listening");
      onTestFinished(() => void server.close());
      const { proxy } = await start([{ protocol, port: (server.address() as AddressInfo).port }]);
      await proxy.setGap(true);
      const answered = (protocol === "tcp" ? overTls : overHttp2)(PROXY_ADDRESS, "a.test");
      await proxy.untilHeld(1);
      await proxy.setGap(false);
      expect(await answered).toContain("hello");
    });
  });

  test.each(["--http1.1", "--http2"])(
    "a write that its task leaves unanswered gets 502 and arrives once, also on a busy route (%s)",
    async (version) => {
      const { requests } = await start([{ tls: "internal", errorPages: { "502": "sorry" } }]);
      const post = (path: string, bytes = 1) => [version, "-d", "x".repeat(bytes), `https://a.test${path}`];
      const usesSharedConnection = async (path: string, bytes: number): Promise<boolean> => {
        const output = await curl(post("/[1-4]"), post(path, bytes));
        const arrivals = requests.splice(0).filter(({ head }) => head.startsWith(`POST ${path}`));
        expect([path, bytes, output.slice(-12), arrivals.length]).toEqual([path, bytes, "sorry\r\n<502>", 1]);
        return arrivals[0]?.isFirst === false;
      };
      expect(await usesSharedConnection("/close", 1)).toBe(false);
      await curl(post(`/[1-${BUSY_WRITES_PER_SECOND + 10}]`));
      for (const path of ["/close", "/reset"])
        expect(await usesSharedConnection(path, 4_096)).toBe(!name.endsWith("2.4"));
      expect(await usesSharedConnection("/close", 20_000)).toBe(false);
      expect(await usesSharedConnection(`/close?${"x".repeat(13_000)}`, 4_096)).toBe(false);
    },
  );

  test.each([
    ["--http1.1", {}],
    ["--http2", { errorPages: { "502": "sorry" } }],
    ["--http2", { compress: true, accessLog: true }],
  ])("a read that its task leaves unanswered is repeated once (%s, %j)", async (version, options) => {
    const { requests } = await start([{ tls: "internal", ...options }]);
    const get = (path: string) => [version, "--compressed", `https://a.test${path}`];
    for (const earlier of [[], [get("/[1-4]")]]) {
      const results = [];
      for (const path of ["/close", "/reset", "/once", "/502"]) {
        const status = statusesOf(await curl(...earlier, get(path))).at(-1);
        results.push(`${status} after ${requests.splice(0).filter(({ head }) => head.includes(` ${path} `)).length}`);
      }
      expect(results).toEqual(["502 after 2", "502 after 2", "200 after 2", "502 after 1"]);
    }
  });

  test.each([
    ["a.test", "a.test"],
    ["a.test", "a.test:80"],
    ["*.a.test", "www.a.test"],
  ])("the reads of a busy route %s go straight to a task, and each counts once (Host: %s)", async (host, header) => {
    await start([{ host }]);
    const get = (path: string) => ["-H", `Host: ${header}`, `http://a.test${path}`];
    await curl(get(`/[1-${MAX_REPEATABLE_PER_SECOND - 10}]`), ["-dx", ...get("/[1-20]")]);
    expect(statusesOf(await curl(get("/once")))).toEqual(["200"]);
    await curl(get("/[1-20]"));
    expect(statusesOf(await curl(get("/once")))).toEqual(["502"]);
  });

  test("a client of HTTP/2 may send a mebibyte before it waits for the proxy", async () => {
    await start([{}]);
    const session = connectHttp2(`http://${PROXY_ADDRESS}`);
    onTestFinished(() => session.destroy());
    const [{ initialWindowSize }] = await once(session, "remoteSettings");
    // From version 3.1 on, HAProxy enlarges the window of each upload itself.
    expect(initialWindowSize === 1024 * 1024).toBe(!/3\.[1-9]$/.test(name));
  });

  test("a read that is too large to be repeated gets 502", async () => {
    const { requests } = await start([{}]);
    const output = await curl(["-XGET", "-d", "x".repeat(20_000), "http://a.test/close"]);
    expect([statusesOf(output), requests.length]).toEqual([["502"], 1]);
  });

  test("the access log has a line for each delivery of a read", async () => {
    const { proxy } = await start([{ accessLog: true }]);
    await curl(["http://a.test/once", "http://a.test/last"]);
    await waitUntil("the reads are logged", 10_000, () => proxy.log.includes("/last"));
    const entries = proxy.log.split("\n").map((line) => JSON.stringify({ MESSAGE: line, __REALTIME_TIMESTAMP: 0 }));
    const shown = entries.map((entry) => parseAccessLine(entry, "web")?.text).join();
    expect(shown.match(/(?<=\/once HTTP\S+ )\d+/g)).toEqual(["502", "200"]);
  });

  test("two clients on one connection of a trusted balancer have their own limits, rules and log lines, also for a POST", async () => {
    const { proxy } = await start(
      [{ rateLimit: { requests: 2, perMs: 3_600_000 }, deny: ["192.0.2.3", "2001:db8::/32"], accessLog: true }],
      HEADERS,
    );
    const [one, two] = ["192.0.2.1", "192.0.2.1, 192.0.2.2"];
    const output = await curl(from(one), from(two, "-dx"), from(one, "-dx"), from(one, "-dx"), from(two), from(two));
    expect(statusesOf(output)).toEqual(["200", "200", "200", "429", "200", "429"]);
    const denied = ['192.0.2.9:", 192.0.2.3', "::ffff:192.0.2.3", "2001:db8::1"].map((client) => from(client, "-dx"));
    expect(statusesOf(await curl(...denied, from("192.0.2.9", "-H", "X-Forwarded-For: 192.0.2.3")))).toEqual([
      "403",
      "403",
      "403",
      "403",
    ]);
    expect(await curl(from("unknown"))).toContain(`x-real-ip: ${BALANCER}\r`);
    await waitUntil("the POST is logged", 10_000, () => proxy.log.includes('192.0.2.2 web "a.test" "POST'));
  });

  test("a node in a trusted network cannot name the client", async () => {
    await start([{}], { ...HEADERS, addresses: ["127.0.0.0/24"], except: [STRANGER] });
    expect(await curl(from("192.0.2.1"))).toContain("x-real-ip: 192.0.2.1\r");
    expect(await curl(from("192.0.2.1", "--interface", STRANGER))).toContain(`x-real-ip: ${STRANGER}\r`);
  });

  test("only a trusted address can name the client and prevent the redirect, and nobody can set X-Real-IP", async () => {
    await start([{ tls: "internal" }], HEADERS);
    const claims = from("192.0.2.1", "-H", "X-Forwarded-Proto: https", "-H", "X-Real-IP: 192.0.2.6");
    const believed = await curl(claims);
    expect(believed).toMatch(/for: 192.0.2.1\r.*real-ip: 192.0.2.1\r.*port: 443\r.*proto: https\r/s);
    expect(believed).not.toContain("192.0.2.6");
    const ignored = await curl(["--interface", STRANGER, ...claims, "https://a.test/"]);
    expect(statusesOf(ignored)).toEqual(["308", "200"]);
    expect(ignored).not.toContain("192.0.2.");
  });

  test.each([false, true])(
    "with the PROXY protocol, trusted addresses must send it and others must not (TCP route: %s)",
    async (hasTcp) => {
      const tcp = hasTcp ? [{ host: "db.test", protocol: "tcp" as const }] : [];
      await start([{ tls: "internal", plainHttp: true }, ...tcp], { ...HEADERS, proxyProtocol: true });
      const both = from("192.0.2.1", "https://a.test/");
      const proxied = await curl(["--haproxy-protocol", ...both]);
      expect([statusesOf(proxied), proxied.includes("192.0.2.1")]).toEqual([["200", "200"], false]);
      expect(statusesOf(await curl(both))).toEqual(["000", "000"]);
      expect(statusesOf(await curl(["--interface", STRANGER, ...both]))).toEqual(["200", "200"]);
      expect(statusesOf(await curl(["--interface", STRANGER, "--haproxy-protocol", ...both]))).toEqual(["000", "400"]);
    },
  );

  test("a redirect keeps the path and the query, and asks for no password", async () => {
    await start([{ tls: "internal", redirectTo: "b.test", users: [{ name: "ann", hash: "$6$salt$0123456789" }] }]);
    expect(await curl(["https://a.test/x%20y?z=1"])).toContain("<308>https://b.test/x%20y?z=1");
  });

  test("text is compressed for clients that accept it, and each piece of a stream arrives whole", async () => {
    await start([{ compress: true }]);
    const compressed = ["-i", "--compressed", "http://a.test/"];
    expect((await curl(compressed, ["-dx", ...compressed])).match(/content-encoding: gzip.*?x-real-ip/gs)).toHaveLength(
      2,
    );
    expect(await curl(["-i", "http://a.test/"])).not.toContain("gzip");
    const { headers, body } = await fetch(`http://${PROXY_ADDRESS}/stream`, {
      headers: { host: "a.test", "accept-encoding": "gzip" },
      decompress: false,
    });
    const piece = Buffer.from((await body?.getReader().read())?.value ?? []);
    const plain = headers.has("content-encoding") ? gunzipSync(piece, { finishFlush: constants.Z_SYNC_FLUSH }) : piece;
    expect([headers.get("content-type"), plain.toString()]).toEqual(["text/html", LINE]);
  });

  test("a changed deny also applies to connections from before the reload, and HTTP/2 tasks stay reachable", async () => {
    const task = createHttp2Server((_request, response) => void response.end());
    await once(task.listen(0, "127.0.0.1"), "listening");
    const grpc = { host: "b.test", protocol: "h2c" as const, port: (task.address() as AddressInfo).port };
    const { proxy, routeWith } = await start([{}, grpc]);
    const open = () => [connect(80, PROXY_ADDRESS), connectHttp2(`http://${PROXY_ADDRESS}`)] as const;
    let [socket, session] = open();
    onTestFinished(() => {
      socket.destroy();
      session.destroy();
      task.close();
    });
    const statuses = async () => {
      socket.write("GET / HTTP/1.1\r\nHost: a.test\r\n\r\n");
      const first = String(await once(socket, "data")).slice(9, 12);
      const [headers] = await once(session.request({ ":authority": "b.test" }).end().resume(), "response");
      return [first, headers[":status"], headers["x-new"]];
    };
    expect(await statuses()).toEqual(["200", 200, undefined]);
    await proxy.serve([routeWith({ deny: [BALANCER] }), routeWith({ ...grpc, responseHeaders: { "x-new": "yes" } })]);
    await waitUntil("the old worker is stopping", 10_000, () => proxy.log.includes("Proxy davit stopped"));
    if (name.endsWith("2.4")) {
      await waitUntil("version 2.4 has closed both connections", 10_000, () => socket.destroyed && session.destroyed);
      [socket, session] = open();
    }
    expect(await statuses()).toEqual(["403", 200, "yes"]);
  });
});

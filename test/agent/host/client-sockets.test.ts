// Tests against this machine's kernel what the agent learns from a program's sockets and signals.

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { readListenersOfProcess } from "#workers/agent/host/listening.ts";
import { lacksSignalHandler } from "#workers/agent/host/process-tree.ts";
import { parseUsedConnections } from "#workers/agent/host/used-connections.ts";
import { connectOnce } from "#workers/agent/tasks/connect-once.ts";
import { sendRouteRequest } from "#workers/agent/tasks/route-requests.ts";

const SIGTERM = 15;
/** Accepts one connection for each line of its input. Like Apache, it may defer connections without data. */
const SERVER = `
import socket, sys
server = socket.create_server(("127.0.0.1", 0))
server.setsockopt(socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, int(sys.argv[1]))
print(server.getsockname()[1], flush=True)
for line in sys.stdin: print(server.accept(), flush=True)
`;

test.each([0, 30])(
  "a connection stays in the queue until it is accepted, with accepts deferred by %i s",
  async (seconds) => {
    const server = spawn("python3", ["-c", SERVER, `${seconds}`]);
    onTestFinished(() => void server.kill());
    const port = Number(String((await once(server.stdout, "data"))[0]));
    const hasQueue = () =>
      readListenersOfProcess(process.pid, "tcp").find((one) => one.port === `${port}/tcp`)?.hasQueue;
    expect(hasQueue()).toBeUndefined();
    await connectOnce("127.0.0.1", port);
    expect(hasQueue()).toBe(true);
    server.stdin.write("\n");
    await once(server.stdout, "data");
    expect(hasQueue()).toBeUndefined();
    expect(lacksSignalHandler(server.pid ?? 0, SIGTERM)).toBe(true);
  },
);

test("a process that handles a signal, or has ended, does not ignore it", async () => {
  const shell = spawn("sh", ["-c", "trap 'exit' TERM; echo; read line"]);
  onTestFinished(() => void shell.kill("SIGKILL"));
  await once(shell.stdout, "data");
  expect([lacksSignalHandler(shell.pid ?? 0, SIGTERM), lacksSignalHandler(2 ** 30, SIGTERM)]).toEqual([false, false]);
});

test("a route's request has the given headers, follows no redirect, and reports a closed port", async () => {
  const seen: (string | null)[] = [];
  const server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: ({ headers }) => {
      seen.push(headers.get("host"));
      return Response.redirect("/again");
    },
  });
  const request = { role: "new", port: server.port ?? 0, path: "/", headers: { host: "a.test" }, address: "" } as const;
  const ask = () => sendRouteRequest({ containerId: "c", address: "127.0.0.1", request }, 60_000);
  expect([await ask(), seen]).toEqual([{ status: 302, text: "status 302" }, ["a.test"]]);
  await server.stop(true);
  expect(await ask()).toMatchObject({ status: 0, text: expect.stringContaining("no answer") });
});

test("a request without an answer is found in the output of ss", async () => {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const client = connect({ host: "127.0.0.1", port, localAddress: "127.0.0.2" });
  onTestFinished(() => {
    client.destroy();
    server.close();
  });
  client.write("GET");
  await once((await once(server, "connection"))[0], "data");
  expect(parseUsedConnections(execFileSync("ss", ["-Htnia", `sport = :${port}`], { encoding: "utf8" }))).toBe(1);
});

const LISTENER = "LISTEN 0 128 *:80 *:*\n\t cubic cwnd:10\n";
const connection = (details: string, ends = "[::ffff:10.0.0.2]:80 [::ffff:10.0.0.9]:5000") =>
  `ESTAB 0 0 ${ends}\n\t cubic rto:204 ${details} lastack:3\n`;

test.each([
  ["an idle pool", connection("bytes_sent:9 bytes_received:9 lastsnd:1500 lastrcv:1504"), 0],
  ["a silent client", connection("lastsnd:5000 lastrcv:5000"), 0],
  ["a download", connection("bytes_sent:9 bytes_received:9 lastrcv:9000"), 1],
  ["a slow first request", connection("bytes_received:9 lastsnd:9000 lastrcv:9000"), 1],
  ["a slow later request", connection("bytes_sent:9 bytes_received:9 lastsnd:9000 lastrcv:4000"), 1],
  ["the task's own call", connection("bytes_sent:9", "10.0.0.2:41000 10.0.0.9:5432"), 0],
  ["a health check", connection("bytes_sent:9", "127.0.0.1:80 127.0.0.1:41000"), 0],
])("%s is counted correctly", (_, text, count) => {
  expect(parseUsedConnections(`${LISTENER}${text}`)).toBe(count);
});

test("no text makes the parser fail or count more than its connections", async () => {
  const piece = fc.oneof(fc.string(), fc.constantFrom(LISTENER, connection("bytes_sent:9"), "\n", "\n\t"));
  await fc.assert(
    fc.property(fc.array(piece), (pieces) => {
      const text = pieces.join("");
      expect(parseUsedConnections(text)).toBeLessThan(text.split("ESTAB").length);
    }),
    { seed: 1 },
  );
});

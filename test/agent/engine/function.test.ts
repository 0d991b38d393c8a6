// Tests the function runtime: the responses and log lines when a handler fails, when the watchdog intervenes, and which
// libraries are mounted.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { parseLibraryPaths } from "#workers/agent/engine/function-engine.ts";
import type { Handlers } from "#workers/function/bundle.ts";
import { clientAddressOf, withClientUrl } from "#workers/function/client-request.ts";
import { BackgroundTasks, createHandler } from "#workers/function/handler.ts";
import { parseCallers, findKillReason } from "#workers/function/kill-reason.ts";
import { startTimeout, Upload } from "#workers/function/upload.ts";

function serving(fetch: NonNullable<Handlers["fetch"]>) {
  const lines: string[] = [];
  const timers = new Set<() => void>();
  const logError = (text: string, ...errors: readonly unknown[]): void =>
    void lines.push([text, ...errors.map(String)].join(": "));
  const setTimer = (_: number, run: () => void): (() => void) => {
    timers.add(run);
    return () => void timers.delete(run);
  };
  const background = new BackgroundTasks(logError);
  const handle = createHandler({
    handlers: { fetch },
    background,
    timeoutMs: 2_000,
    maxBodyBytes: 100,
    logError,
    setTimer,
  });
  const call = (headers: Record<string, string> = {}) =>
    handle(new Request("http://a.test/pay?card=1", { headers }), {});
  return { lines, timers, background, call };
}

test.each([
  ["rejects", () => Promise.reject(new Error("private")), "fetch failed: Error: private"],
  ["returns a text", () => "private", "fetch must return a Response, not string"],
  ["returns nothing", () => undefined, "fetch must return a Response, not undefined"],
])(
  "when a function's handler %s, the error is logged and the client gets a 500 response without details",
  async (_, fetch, line) => {
    const { call, lines, timers } = serving(fetch);
    const answer = await call();
    expect([answer?.status, await answer?.text()]).toEqual([500, "The function failed.\n"]);
    expect(lines).toEqual([`GET /pay: 500, ${line}`]);
    expect(timers.size).toBe(0);
  },
);

test("a function handler that never responds causes a 504 response at the timeout", async () => {
  const { call, lines, timers } = serving(() => Promise.withResolvers().promise);
  const answer = call();
  for (const run of timers) run();
  expect((await answer)?.status).toBe(504);
  expect(lines).toEqual(["GET /pay: 504, fetch did not answer within 2 s"]);
});

test("each part of an upload starts the timeout again, until the function has answered", () => {
  const events: string[] = [];
  const setTimer = (): (() => void) => {
    events.push("start");
    return () => void events.push("cancel");
  };
  const upload = new Upload(100);
  const cancel = startTimeout({ timeoutMs: 2_000, setTimer }, upload, () => undefined);
  upload.add(1);
  cancel();
  upload.add(1);
  expect(events).toEqual(["start", "cancel", "start", "cancel"]);
});

test("a function behind the ingress sees the URL that the client used", async () => {
  const answer = await serving(({ url }) => new Response(url)).call({ "x-forwarded-proto": "https" });
  expect(await answer?.text()).toBe("https://a.test/pay?card=1");
});

test("cloning a request inside a function keeps the request's body and the URL that the client used", async () => {
  const headers = { "x-forwarded-proto": "https" };
  const request = withClientUrl(new Request("http://a.test/pay", { method: "POST", body: "card", headers }));
  const clone = request.clone();
  expect([clone.url, await clone.text()]).toEqual(["https://a.test/pay", "card"]);
  expect(new Request(request).url).toBe("https://a.test/pay");
});

test("a function may call passThroughOnException, as code for Cloudflare Workers does", async () => {
  const answer = await serving((_request, _env, context) => {
    context.passThroughOnException();
    return new Response("");
  }).call();
  expect(answer?.status).toBe(200);
});

test.each([
  ["the ingress of its own node", "10.210.3.1", "203.0.113.9"],
  ["the ingress of another node", "10.210.0.2", "203.0.113.9"],
  ["another container", "10.210.3.7", "10.210.3.7"],
  ["a client of a published port", "198.51.100.1", "198.51.100.1"],
])(
  "a function's requestIP trusts the X-Forwarded-For header only if the request comes from a node (request from %s)",
  (_, address, expected) => {
    expect(clientAddressOf("203.0.113.9", { address, family: "IPv4", port: 4_000 }, "10.210.0.0/16")?.address).toBe(
      expected,
    );
  },
);

test("a promise passed to waitUntil does not delay the function's response, and its failure is logged", async () => {
  const work = Promise.withResolvers();
  const { call, lines, background } = serving((_request, _env, { waitUntil }) => {
    waitUntil(work.promise);
    return new Response("");
  });
  expect((await call())?.status).toBe(200);
  const finished = background.finish();
  work.reject(new Error("late"));
  expect(await finished).toBe(false);
  expect(lines).toEqual(["work passed to waitUntil failed: Error: late"]);
});

test.each([
  [{ unresponsiveMs: 2_400 }, undefined],
  [{ unresponsiveMs: 2_600 }, "504"],
  [{ unresponsiveMs: 29_000, isLoaded: false }, undefined],
  [{ unresponsiveMs: 31_000, isLoaded: false }, "504"],
  [{ usedBytes: 90 }, "503"],
  [{ usedBytes: 90, limitBytes: Infinity }, undefined],
])(
  "a function's watchdog stops a process that hangs or uses too much memory, but not a healthy one (process state: %j, HTTP status: %s)",
  (signs, status) => {
    const limits = { port: 8080, timeoutMs: 2_000, loadTimeoutMs: 30_000 };
    const verdict = findKillReason(
      { isLoaded: true, unresponsiveMs: 0, usedBytes: 80, limitBytes: 100, ...signs },
      limits,
    );
    expect(verdict?.status.slice(0, 3)).toBe(status);
  },
);

test("a function's callers are read from the kernel's TCP table, and its outgoing connections are ignored", async () => {
  await fc.assert(
    fc.property(fc.ipV4(), fc.integer({ min: 1, max: 65_535 }), (address, port) => {
      const remote = `${Buffer.from(address.split(".").map(Number).toReversed()).toString("hex")}:${port.toString(16)}`;
      const row = (local: string, inode: number): string =>
        `   1: 0201D20A:${local} ${remote} 01 00000000:00000000 00:00000000 00000000 65534        0 ${inode} 1`;
      const table = ["  sl  local_address rem_address   st", row("1F90", 71), row("A001", 72), ""].join("\n");
      expect([...parseCallers(table, 8080)]).toEqual([["71", { address, port, hasUnreadBytes: false }]]);
    }),
  );
});

test.each([
  ["/lib/aarch64-linux-gnu/libc.so.6", "/lib/ld-linux-aarch64.so.1"],
  ["/lib64/libc.so.6", "/lib64/ld-linux-x86-64.so.2"],
])("parsing the output of `ldd` returns the paths of the C library (%s) and of the dynamic loader", (libc, loader) => {
  const output = `\tlinux-vdso.so.1 (0x00007f01)\n\tlibc.so.6 => ${libc} (0x00007f02)\n\t${loader} (0x00007f03)\n`;
  expect(parseLibraryPaths(output)).toEqual([libc, loader]);
});

// Tests the defaults and warnings that a function gets from the tables of frameworks.

import { expect, test } from "vitest";
import type { FunctionFlags } from "#cli/commands/functions/flags.ts";
import { FILE_VARIABLES } from "#core/model/functions/function-files.ts";
import { type Files, load } from "./running.ts";

const HANDLER = 'export default { fetch: () => new Response("hello") };';

function project(names: readonly string[], files: Files, start?: string): Files {
  const dependencies = Object.fromEntries(names.map((name) => [name, "1"]));
  return {
    "package.json": JSON.stringify({ scripts: { build: "build", start }, dependencies }),
    ...Object.fromEntries(names.map((name) => [`node_modules/${name}/package.json`, JSON.stringify({ name })])),
    ...files,
  };
}

function next(route: string, ...names: readonly string[]): Files {
  return project(["next", ...names], { "app/logout/route.js": route, ".next/standalone/server.js": HANDLER });
}

test.each([
  [undefined, "dist/client"],
  ["srvx --prod -s ../client dist/server/server.js", "dist/client"],
  ["node src/server.js", undefined],
])("TanStack Start with the start script %s gets the assets %s", async (script, assets) => {
  const files = { "src/server.js": HANDLER, "dist/server/server.js": HANDLER, "dist/client/assets/a.js": "1" };
  const { services } = await load(project(["@tanstack/react-start", "vite"], files, script), ".");
  expect(services[0]?.template.container.env[FILE_VARIABLES.assets]).toBe(assets);
});

test.each<[FunctionFlags, boolean]>([
  [{ replicas: "2" }, true],
  [{ max: "2", targetCpu: "1" }, true],
  [{ replicas: "2", start: "bundle" }, true],
  [{ replicas: "2", sticky: true }, false],
  [{}, false],
])("Socket.IO with the flags %j is told to use --sticky: %s", async (flags, isTold) => {
  const { said } = await load(project(["socket.io"], { "index.js": HANDLER }), ".", { host: ["a.test"], ...flags });
  expect(said.includes("Add --sticky")).toBe(isTold);
});

test.each<[string, Files]>([
  ["app/logout/route.js builds an address", next("redirect(new URL('/login',request.url))")],
  ["NEXTAUTH_URL=https://a.test", next("", "next-auth")],
])("a Next.js project that would name localhost is warned: %s", async (text, files) => {
  expect((await load(files, ".", { host: ["a.test"] })).said).toContain(text);
});

test.each<[string, Files, string, FunctionFlags]>([
  ["only reads the URL", next("new URL(request.url).searchParams"), ".", {}],
  ["has its address in a variable", next("", "next-auth"), ".", { env: ["AUTH_URL=https://a.test"] }],
  ["has its address in a secret", next("", "next-auth"), ".", { secret: ["AUTH_URL=url"] }],
  ["is not what is deployed", { ...next("", "next-auth"), "hook.js": HANDLER }, "hook.js", {}],
])("a Next.js project that %s gets no warning about localhost", async (_, files, target, flags) => {
  expect((await load(files, target, { host: ["a.test"], ...flags })).said).not.toContain("localhost");
});

test.each([
  [{}, 512],
  [{ memory: "256m" }, 256],
])("Next.js with the flags %j may use %d MiB", async (flags, mebibytes) => {
  const { services } = await load(next(""), ".", flags);
  expect(services[0]?.template.resources.limits.memoryBytes).toBe(mebibytes * 2 ** 20);
});

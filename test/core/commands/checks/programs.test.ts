// Tests which settings a program may have, which of them need a grant, and which agents can run it.

import { expect, test } from "vitest";
import { validateProgram, validateProgramVolumes } from "#core/commands/checks/check-program.ts";
import { shouldResolveTag } from "#core/commands/images/image-digests.ts";
import { serviceRule } from "#core/grants/spec-rules.ts";
import { StackScope } from "#core/grants/stack-scope.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { load, problems, services } from "#test/compose/harness.ts";
import { initialState } from "#test/fakes/world-model.ts";

function loadProgram(keys: object, extension: object = {}, volume: object = {}) {
  const app = { command: ["serve"], ...keys, "x-davit": { program: true, ...extension } };
  const loaded = load(JSON.stringify({ services: { app }, volumes: { data: { "x-davit": volume } } }));
  const [spec] = Object.values(services(loaded));
  if (loaded.stack === undefined || spec === undefined) throw new Error(problems(loaded).join("\n"));
  return { stack: loaded.stack, spec };
}

function messagesOf(spec: ServiceSpec): readonly string[] {
  return validateProgram(spec).map(({ message }) => message);
}

test("a program may have limits, volumes, ports, name servers and, outside its sandbox, a user", () => {
  const keys = { mem_limit: "1g", ulimits: { nofile: 99 }, volumes: ["data:/var/lib/app"], dns: ["10.0.0.1"] };
  expect(messagesOf(loadProgram({ ...keys, ports: ["80:80"], init: false }).spec)).toEqual([]);
  expect(messagesOf(loadProgram({ privileged: true, user: "www-data" }).spec)).toEqual([]);
});

test.each([
  [{ command: [] }, "needs a command"],
  [{ command: ["--port", "80"] }, "starts with '--port'"],
  [{ cap_add: ["NET_ADMIN"] }, "cannot have cap_add"],
  [{ hostname: "a" }, "cannot have hostname"],
  [{ sysctls: { "kernel.msgmax": "1" } }, "the sysctl kernel.msgmax"],
  [{ ulimits: { nice: 1 } }, "the ulimit nice"],
  [{ user: "root" }, "a user that davit chooses"],
  [{ post_start: [{ command: ["id"], user: "root" }] }, "a user that davit chooses"],
  [{ environment: { "a.b": "1" } }, "the variable 'a.b'"],
  [{ working_dir: "/a b" }, "the path '/a b'"],
  [{ tmpfs: ["/cache"] }, "a tmpfs at /cache"],
  [{ volumes: ["data:/tmp/a"] }, "the node provides files there"],
  [{ volumes: ["data:/etc"] }, "the node provides files there"],
  [{ volumes: ["data:/a", "/srv:/a/b"] }, "inside the one at /a"],
  [{ volumes: ["/srv/a b:/a"] }, "the path '/srv/a b'"],
  [{ volumes: ["/srv:/a:rshared"] }, "the propagation of /a"],
  [{ volumes: [{ type: "volume", source: "data", target: "/a", volume: { subpath: "b" } }] }, "a subpath at /a"],
])("a program with %j is refused", (keys, message) => {
  expect(messagesOf(loadProgram(keys).spec)).toEqual([expect.stringContaining(message)]);
});

test.each(["secret", "config"])("a %s that the sandbox's user cannot read is refused", (kind) => {
  const messagesFor = (mode: string, privileged: boolean): readonly string[] => {
    const app = { "x-davit": { program: true }, command: ["a"], privileged, [`${kind}s`]: [{ source: "key", mode }] };
    const text = JSON.stringify({ services: { app }, [`${kind}s`]: { key: { file: "./key" } } });
    return Object.values(services(load(text, { files: { key: "text" } }))).flatMap(messagesOf);
  };
  expect(messagesFor("0440", false)).toEqual([expect.stringMatching(`cannot read the ${kind} at .* mode 0440`)]);
  expect([...messagesFor("0444", false), ...messagesFor("0400", true)]).toEqual([]);
});

test("a program cannot have on_lease_lost: stop", () => {
  expect(messagesOf(loadProgram({}, { on_lease_lost: "stop" }).spec)).toEqual([expect.stringContaining("watchdog")]);
});

test("a program's volume may have backups, but neither a second copy nor commands around a backup", () => {
  const errorsOf = (volume: object): readonly string[] =>
    validateProgramVolumes(loadProgram({ volumes: ["data:/data"] }, {}, volume).stack).map(({ message }) => message);
  expect(errorsOf({ backup: { repository: "/b" } })).toEqual([]);
  expect(errorsOf({ copies: 2 })).toEqual([expect.stringContaining("cannot pause the program shop_app")]);
  expect(errorsOf({ backup: { repository: "/b", before: ["sync"] } })).toEqual([
    expect.stringContaining("cannot run in the program shop_app"),
  ]);
});

test("a confined token needs the grant program for x-davit.program, and also privileged to run it outside systemd's sandbox", () => {
  const grantsOf = (keys: object): readonly unknown[] =>
    serviceRule(loadProgram({ ...keys, network_mode: "none" }).spec, new StackScope(initialState(), "shop")).map(
      ({ grant }) => grant,
    );
  expect(grantsOf({})).toEqual(["program"]);
  expect(grantsOf({ privileged: true })).toEqual(["program", "privileged"]);
});

test("no registry is asked for the image of a program", () => {
  const { spec } = loadProgram({});
  expect(shouldResolveTag(spec)).toBe(false);
});

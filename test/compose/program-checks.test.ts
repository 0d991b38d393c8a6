// Tests what a deployment finds in a program's files: commands that cannot run, links, and a binary's architecture.

import { expect, test } from "vitest";
import { checkCommand, linkProblem } from "#compose/x-davit/program-checks.ts";
import type { LocalEntry } from "#core/model/volumes/stored-folder.ts";
import { template } from "#test/fakes/world-model.ts";
import { load, problems, services, warnings } from "./harness.ts";

const { container } = template({ image: "davit:program" });

function loadFile(content: string | Uint8Array, keys: object = {}) {
  const app = { "x-davit": { program: "./app" }, ...keys };
  return load(JSON.stringify({ services: { app } }), { files: { app: content } });
}

function binaryFor(machine: number): Uint8Array {
  const header = Buffer.alloc(64);
  header.write("\u007FELF");
  header.writeUInt16LE(machine, 18);
  return header;
}

function link(path: string, to: string): LocalEntry {
  return { kind: "link", path, to };
}

test.each([
  ["a script with Windows line ends", "#!/bin/sh\r\ntrue\r\n", {}, "Windows line ends"],
  ["a mistyped command", "#!/bin/sh\n", { command: ["./typo"] }, "'./typo' is not among the program's files"],
  ["a command with the local folder's name", "#!/bin/sh\n", { command: ["dist/app"] }, "is not among"],
  ["a binary for RISC-V", binaryFor(243), {}, "another processor"],
])("%s is refused", (_name, content, keys, message) => {
  expect(problems(loadFile(content, keys))).toEqual([expect.stringContaining(message)]);
});

test("a command may be a file of the node, or lie behind a link", () => {
  expect(problems(loadFile("text", { command: ["/bin/cat", "app"] }))).toEqual([]);
  for (const path of ["current", "current/app"])
    expect(checkCommand({ ...container, command: ["./current/app"] }, [link(path, "v2")])).toEqual({});
});

test("a file's name without ./ gets a warning, unless the service sets PATH", () => {
  const command = ["app"];
  expect(warnings(loadFile("#!/bin/sh\n", { command }))).toEqual([expect.stringContaining("write ./app")]);
  expect(warnings(loadFile("#!/bin/sh\n", { command, environment: { PATH: "/program" } }))).toEqual([]);
});

test("a binary limits the nodes to its architecture, unless the service sets a platform", () => {
  const platformsOf = (content: string | Uint8Array, keys: object = {}): readonly string[] | undefined =>
    services(loadFile(content, keys))["app"]?.template.placement.platforms;
  expect(platformsOf(binaryFor(62))).toEqual(["linux/amd64"]);
  expect(platformsOf(binaryFor(183))).toEqual(["linux/arm64"]);
  expect(platformsOf(binaryFor(183), { platform: "linux/amd64" })).toEqual(["linux/amd64"]);
  expect(platformsOf("#!/bin/sh\n")).toEqual([]);
});

test("a link is refused if the sandbox does not have its target", () => {
  const mounts = ["/program", "/data"].map(
    (target) => ({ kind: "bind", source: "/a", target, readOnly: true }) as const,
  );
  const problemOf = (to: string, runtime = {}): string | undefined =>
    linkProblem({ ...container, mounts, runtime }, [link("bin/tool", to)]);
  for (const to of ["/home/me/tool", "../../tool"]) expect(problemOf(to)).toContain(`'bin/tool' is a link to ${to}`);
  for (const to of ["../tool", "/usr/bin/python3", "/data/uploads", "/dev/stdout"])
    expect(problemOf(to)).toBeUndefined();
  expect(problemOf("/home/me/tool", { privileged: true })).toBeUndefined();
});

test("a program's folder must not contain the file of a secret", () => {
  const problemsWith = (file: string) => {
    const app = { "x-davit": { program: "./dist" }, command: ["/bin/cat", "a.txt"] };
    const text = JSON.stringify({ services: { app }, secrets: { pw: { file } } });
    return problems(load(text, { files: { "dist/a.txt": "a", "dist/pw.txt": "x", "pw.txt": "x" } }));
  };
  expect(problemsWith("./dist/pw.txt")).toEqual([expect.stringContaining("contains pw.txt, a secret's file")]);
  expect(problemsWith("./pw.txt")).toEqual([]);
});

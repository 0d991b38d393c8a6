// Tests what the agent tells systemd about a program: the files in its sandbox, its settings, its limits and its user.

import { expect, test } from "vitest";
import { template } from "#test/fakes/world-model.ts";
import { unitNames } from "#workers/agent/host/program-names.ts";
import { parseCgroups } from "#workers/agent/host/usage.ts";
import type { RunHostCommand } from "#workers/agent/os/run-command.ts";
import { type HostEntry, visibleHostPaths } from "#workers/agent/program/host-files.ts";
import { execProblem } from "#workers/agent/program/systemd-driver.ts";
import { limitsCommand, programCommand, type ProgramUnit } from "#workers/agent/program/units.ts";
import { ensureStackUser } from "#workers/agent/program/users.ts";
import { writeWarning } from "#workers/agent/program/write-warning.ts";

const ID = "ab".repeat(32);
const { container, resources } = template({ image: "davit:program" });
const UNIT: ProgramUnit = { id: ID, name: "a.1", folder: "/f", container, uid: 7, holderPid: 42, binds: [] };
const UNSANDBOXED = { ...container, runtime: { privileged: true } };

const HOST: Readonly<Record<string, HostEntry>> = {
  "/bin": { kind: "link", to: "usr/bin" },
  "/usr": { kind: "folder", list: () => ["bin"] },
  "/etc": { kind: "folder", list: () => ["davit", "hosts", "passwd", "ssl"] },
  "/etc/davit": { kind: "folder", list: () => [] },
  "/etc/hosts": { kind: "file" },
  "/etc/passwd": { kind: "file" },
  "/etc/ssl": { kind: "folder", list: () => [] },
  "/home": { kind: "folder", list: () => [] },
};

test("the sandbox has the host's programs and settings, without davit's folder and without replaced files", () => {
  expect(visibleHostPaths((path) => HOST[path], ["/etc/hosts", "/data"])).toEqual([
    { kind: "link", path: "/bin", to: "usr/bin" },
    { kind: "copy", path: "/etc/passwd" },
    { kind: "mount", path: "/etc/ssl" },
    { kind: "mount", path: "/usr" },
  ]);
});

test("a mount below a link of the host is refused, because its mount point would be created on the host", () => {
  expect(() => visibleHostPaths((path) => HOST[path], ["/bin/tool"])).toThrow("/bin is a link on this node");
});

test("a program joins its holder's network in the sandbox, and its variables are not on the command line", () => {
  const command = programCommand({
    ...UNIT,
    container: { ...container, env: { KEY: "hidden" }, command: ["a", "$B"] },
  });
  const settings = ["NetworkNamespacePath=/proc/42/ns/net", "RootDirectory=/f/root", "User=7", "NoNewPrivileges=yes"];
  expect(command).toEqual(expect.arrayContaining(settings.map((setting) => `--property=${setting}`)));
  expect(command.slice(-2)).toEqual(["a", "$$B"]);
  expect(command.join(" ")).not.toContain("hidden");
});

test("only the program of a confined stack loses sight of other cgroups and of the node's interfaces", () => {
  const settingsOf = (unit: Partial<ProgramUnit>) => programCommand({ ...UNIT, ...unit }).join("\n");
  const confined = settingsOf({ isConfined: true });
  expect(confined).toContain("TemporaryFileSystem=/sys/fs/cgroup:ro");
  expect(confined).toContain(`BindReadOnlyPaths=-/sys/fs/cgroup/system.slice/${unitNames(ID).slice}`);
  expect(confined).toContain("InaccessiblePaths=-+/sys/class/net");
  expect(settingsOf({ isConfined: true, container: { ...container, networkMode: "host" } })).not.toContain("class/net");
  expect(settingsOf({})).toContain("ProtectControlGroups=yes");
  expect(settingsOf({})).not.toContain("/sys/");
});

test("a privileged program on the host's network has its chosen user and no sandbox", () => {
  const command = programCommand({ ...UNIT, container: { ...UNSANDBOXED, user: "web:www", networkMode: "host" } });
  expect(command).toEqual(expect.arrayContaining(["--property=User=web", "--property=Group=www"]));
  expect(command.join(" ")).not.toMatch(/RootDirectory|NetworkNamespacePath/);
});

test("a limit of zero removes the limit from a program's slice", () => {
  const commandFor = (cpus: number, memoryBytes: number, pids: number): readonly string[] =>
    limitsCommand(ID, { ...resources, limits: { cpus, memoryBytes, pids } });
  expect(commandFor(0.5, 1_000, 9)).toEqual(expect.arrayContaining(["CPUQuota=50%", "MemoryMax=1000", "TasksMax=9"]));
  expect(commandFor(0, 0, 0)).toEqual(expect.arrayContaining(["CPUQuota=", "MemoryMax=infinity", "TasksMax=infinity"]));
});

test("a command in the sandbox cannot choose its user, and no command can have a variable that systemd drops", () => {
  const request = { argv: ["id"], tty: false, stdin: false };
  expect(execProblem(container, { ...request, user: "root" })).toContain("the program's user");
  expect(execProblem(UNSANDBOXED, { ...request, user: "root" })).toBeUndefined();
  expect(execProblem(container, { ...request, env: { "a-b": "" } })).toContain("'a-b'");
  expect(execProblem(container, { ...request, workingDir: "here" })).toContain("not an absolute path");
});

test("a program is warned of a mounted folder that its user cannot write to", () => {
  const volume = { kind: "volume", volume: "a", target: "/data", readOnly: false } as const;
  const bind = { kind: "bind", source: "/v", target: "/data", readOnly: false } as const;
  const folder = { path: "/v", uid: 0, gid: 0, mode: 0o755 };
  expect(writeWarning(volume, folder, 7)).toContain("run `chown -R 7:7 /v`");
  expect(writeWarning(bind, folder, 7)).toContain("let the user 7 write to /v");
  expect(writeWarning({ ...volume, readOnly: true }, folder, 7)).toBeUndefined();
  for (const writable of [{ uid: 7 }, { gid: 7, mode: 0o775 }, { mode: 0o777 }])
    expect(writeWarning(volume, { ...folder, ...writable }, 7)).toBeUndefined();
});

test("a stack keeps its user, and another stack whose hash gives the same ID is refused", async () => {
  let entry = "";
  const run: RunHostCommand = ([program, , line = ""]) => {
    const [, name, uid, comment] = line.split(" ");
    if (program === "systemd-sysusers") entry = `${name}:x:${uid}:${uid}:${comment}:/:/sbin/nologin\n`;
    return Promise.resolve({ exitCode: 0, stdout: entry, stderr: "" });
  };
  expect(await ensureStackUser(run, "00000001aa")).toBe(0x7000_0001);
  expect(await ensureStackUser(run, "00000001aa")).toBe(0x7000_0001);
  await expect(ensureStackUser(run, "00000001bb")).rejects.toThrow("is taken on this node");
});

test("a program's cgroup is its slice, which a host with both cgroup versions has in the folder unified", () => {
  const slice = `/system.slice/${unitNames(ID).slice}`;
  const v2 = `0::${slice}/davit-program.service\n`;
  expect(parseCgroups(v2, ID).get("")).toBe(slice);
  expect(parseCgroups(`4:memory:${slice}\n${v2}`, ID).get("")).toBe(`unified${slice}`);
});

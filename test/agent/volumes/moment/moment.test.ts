// Tests that a volume is held as it was at one moment, or that its change is found, with the real cp, tar and mount.
// The tests need root. The pause of containers is tested on lab hosts.

import * as fc from "fast-check";
import { afterAll, beforeEach, expect, onTestFinished, test } from "vitest";
import { runToCompletion } from "#coordinator/agent-client/volume-operations.ts";
import { createVolumeClient, type VolumeClientInput } from "#coordinator/volumes/clients/volume-client.ts";
import { createSystemClock } from "#system/clock.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import type { OperationContext } from "#workers/agent/volumes/base/operation.ts";
import { readProgramOutput } from "#workers/agent/volumes/base/program.ts";
import { withMoment } from "#workers/agent/volumes/moment/capture.ts";
import { heldViewOf } from "#workers/agent/volumes/moment/held-moments.ts";
import { createWorkFolder, removeLeftoverCopies } from "#workers/agent/volumes/moment/work-folder.ts";
import { LocalNode, localTransports, PAUSE_DEPS } from "../local-node.ts";
import { CHANGES, DESCRIBE_CONTENTS, FILL } from "../sample-files.ts";

const host = new LocalNode("n1");
const DATA = `${host.root}/volumes/data/_data`;
/** Larger than what is copied without a reason, so it is read in place. */
const ADD_FILM = "fallocate -l 40M film";
const DESCRIBE = `(${DESCRIBE_CONTENTS}; find . -printf '%p %T@\\n' | sort) | cat -v`;
const write = (script: string): string => host.sh(`cd ${DATA}; ${script}`);
/** Runs whenever the agent asks Docker for the volume's containers: once after its first listing, and around a pause. */
let onQuestion: (count: number) => unknown;
let questions = 0;

const context: OperationContext = {
  volumes: { ...host.volumes, containersUsing: async () => (onQuestion(++questions), host.users) },
  clock: createSystemClock(),
  clusterId: "c",
  ...PAUSE_DEPS,
  stateDir: `${host.root}/state`,
  runtimeDir: `${host.root}/run`,
  input: (async function* () {})(),
  output: async () => undefined,
  signal: new AbortController().signal,
};

beforeEach(() => {
  host.reset();
  [onQuestion, questions] = [() => undefined, 0];
  host.sh(`mkdir -p ${DATA}/a; cd ${DATA}; head -c 100000 /dev/urandom > a/large; echo 1 > small; ${FILL}`);
});
afterAll(() => host.remove());

function keepWriting(script = "echo x >> log"): void {
  questions = 0;
  onQuestion = (count) => count <= 2 && write(script);
}

/** Holds a moment, and then changes the volume. Returns what `script` prints at the moment, and later in the view. */
function changeAfterMoment(change: string | (() => unknown), script = DESCRIBE) {
  return withMoment(context, { volumes: ["data"] }, async (capture) => {
    if (capture.kind !== "held") return expect.fail(capture.reason);
    const { mountNamespace, findChange } = capture.moment.views.get("data") ?? expect.fail("no view");
    const atMoment = write(script);
    if (typeof change === "string") write(change);
    else change();
    const inView = (await readProgramOutput("", ["bash", "-ec", script], { cwd: DATA, mountNamespace })).trim();
    return { atMoment, inView, changed: (await findChange(context.signal))?.path, hasCopies: capture.hasCopies };
  });
}

async function expectMomentKept(change: string | (() => unknown), script?: string): Promise<void> {
  const { atMoment, inView, changed } = await changeAfterMoment(change, script);
  expect(inView).toBe(atMoment);
  expect(changed).toBeUndefined();
  expect(host.sh("ls volumes/data; ls state/temporary-copies")).toBe("_data");
}

test("a volume that rests is not copied", async () => {
  expect(await changeAfterMoment(":")).toMatchObject({ changed: undefined, hasCopies: undefined });
});

test("a volume without a change for minutes is not watched, and a change during its reading is still found", async () => {
  const clock = { ...context.clock, nowMs: () => Date.now() + 120_000, sleep: async () => undefined };
  const changed = await withMoment({ ...context, clock }, { volumes: ["data"] }, async (capture) => {
    if (capture.kind !== "held") return expect.fail(capture.reason);
    write("echo 2 > small");
    return await capture.moment.views.get("data")?.findChange(context.signal);
  });
  expect([questions, changed?.path]).toEqual([0, "./small"]);
});

test.each(Object.entries(CHANGES))("in a volume that rested, the change is found when %s", async (_, change) => {
  expect((await changeAfterMoment(change, ":")).changed).toBeDefined();
});

test.each(Object.entries(CHANGES))("a busy volume keeps its moment when %s", async (_, change) => {
  write("setfacl -d -m u:33:r .; setfattr -n user.x -v 1 .");
  keepWriting();
  await expectMomentKept(`echo y >> log; touch new; ${change}; rm -f ../time`);
});

test.each(Object.entries(CHANGES))("early copies are not used if, just before the pause, %s", async (_, change) => {
  onQuestion = (count) => write(["echo x >> log", `${change}; rm -f ../time`][count - 1] ?? ":");
  await expectMomentKept("touch new");
});

test("a large resting file keeps its inode and ctime, so that restic does not read it again", async () => {
  write(ADD_FILM);
  const before = write("stat -c '%i %z %h' film");
  keepWriting();
  expect((await changeAfterMoment(":", "stat -c '%i %z %h' film")).inView).toBe(before);
});

test("a large file that is deleted after the moment is still read", async () => {
  write(ADD_FILM);
  keepWriting();
  await expectMomentKept("rm film");
});

test.each([
  "echo x >> film",
  "touch -r film ../time; echo x 1<> film; touch -r ../time film",
  "echo x 1<> film; rm film",
  "chmod 600 film",
])("the change of a file that is read in place is found: %s", async (change) => {
  write(ADD_FILM);
  keepWriting();
  expect((await changeAfterMoment(change, ":")).changed).toBe("./film");
});

test("writes through a memory map are in the moment, although only the first changes the file's times", async () => {
  const mapped = Bun.mmap(`${DATA}/a/large`);
  mapped[0] = 100;
  onQuestion = (count) => count <= 2 && (mapped[0] = count);
  await expectMomentKept(() => (mapped[0] = 200));
});

test("a write through a memory map after the moment is found, although its page was dirty before", async () => {
  const mapped = Bun.mmap(`${DATA}/a/large`);
  mapped[0] = 1;
  expect((await changeAfterMoment(() => (mapped[0] = 2), ":")).changed).toBe("./a/large");
});

test("a changing file keeps its hard links and its holes", async () => {
  write("truncate -s 1G log; ln log a/log");
  keepWriting();
  const script = "test log -ef a/log; test $(stat -c %b log) -lt 1000; stat -c '%h %s' log";
  await expectMomentKept("echo y >> log", script);
});

test("in a folder with too many names for mounts, a busy file keeps its moment and a new name is found", async () => {
  write("seq 10001 | xargs touch");
  keepWriting();
  await expectMomentKept("echo y >> log; touch a/new", "cat log; ls a");
  keepWriting();
  expect((await changeAfterMoment("echo y > next-log; mv next-log log", ":")).changed).toBe(".");
}, 120_000);

test("files of any name are copied and mounted", async () => {
  const byte = fc.oneof(fc.integer({ min: 1, max: 255 }), fc.constantFrom(...Buffer.from(" \t\n\\#,0'\"*-")));
  const names = await fc.sample(
    fc.array(
      byte.filter((code) => code !== 0x2f),
      { maxLength: 8 },
    ),
    { numRuns: 60 },
  );
  const words = names.map(
    (name, at) => `$'${name.map((code) => `\\x${code.toString(16).padStart(2, "0")}`).join("")}_${at}'`,
  );
  const forEachName = (command: string): string => `for name in ${words.join(" ")}; do ${command}; done`;
  // A resting file with several names is never copied.
  write(forEachName('mkdir "./$name"; ln small "./$name/$name"'));
  keepWriting(forEachName('echo x >> "a/$name"'));
  await expectMomentKept(forEachName('rm "a/$name"; touch "./$name/new"'));
});

test("a reader of the moment can follow no link", async () => {
  write("ln -s / a/root");
  keepWriting();
  expect((await changeAfterMoment(":", "ls a/root/ 2>&1 || :")).inView).toContain("Too many levels of symbolic links");
});

test("there is no moment if a container starts during the pause", async () => {
  onQuestion = (count) => {
    if (count === 1) write("echo x >> log");
    if (count === 4) host.users = [{ id: "1", name: "db", state: "running", labels: {} }];
  };
  const capture = await withMoment(context, { volumes: ["data"] }, async (result) => result);
  expect(capture).toMatchObject({ kind: "changed", reason: "a container was started or stopped during the pause" });
});

test("a container that only reads the volume is not paused", async () => {
  const mounts = [{ volume: "data", target: "/data", isReadOnly: true }] as const;
  host.users = [{ id: "1", name: "web", state: "running", labels: {}, mounts }];
  keepWriting();
  await expectMomentKept("echo y >> log");
});

test("without space for the copies there is no pause, and nothing is left", async () => {
  host.sh(`mount -t tmpfs -o size=200m tmpfs volumes; mkdir -p ${DATA}; fallocate -l 120M ${DATA}/log`);
  onTestFinished(() => void host.sh("umount -l volumes"));
  keepWriting();
  await withMoment(context, { volumes: ["data"] }, async (capture) => {
    expect(capture).toMatchObject({ kind: "impossible", reason: expect.stringContaining("not enough disk space") });
    expect(host.sh("ls volumes/data")).toBe("_data");
  });
  expect(questions).toBe(1);
});

test("there is no moment if a file cannot be copied", async () => {
  // The loopback interface has no speed, so reading this file fails.
  write("mount --bind -o ro /sys/class/net/lo/speed a/large");
  onTestFinished(() => void write("umount a/large"));
  keepWriting();
  const capture = await withMoment(context, { volumes: ["data"] }, async (result) => result);
  expect(capture).toMatchObject({ kind: "impossible", reason: expect.stringContaining("error reading './a/large'") });
});

test("a capture that reaches its deadline gives the reason", async () => {
  const request = { volumes: ["data"], deadline: AbortSignal.abort(new Error("too slow")) };
  expect(await withMoment(context, request, async (capture) => capture)).toMatchObject({ reason: "too slow" });
});

test("the agent's start removes the copies that a crash has left", async () => {
  host.sh(`touch ${(await createWorkFolder(context, "data")).path}/copy`);
  await removeLeftoverCopies(context.stateDir, silentLog);
  expect(host.sh("ls volumes/data; ls state/temporary-copies")).toBe("_data");
});

test("a moment cannot be read after the coordinator has released it", async () => {
  const holding = localTransports(host).operations.stream(host.node, "holdMoment", { volumes: ["data"] });
  const { id, kind } = JSON.parse(Buffer.concat(await Array.fromAsync(holding)).toString()) as Record<string, string>;
  expect(kind).toBe("held");
  expect(() => heldViewOf(id ?? "", "data")).toThrow("was interrupted");
});

test("an export says whether it is crash-consistent", async () => {
  const client = createVolumeClient(localTransports(host) as VolumeClientInput);
  const exportData = (mayPause = true) => client.exportArchive(host.node, { volume: "data", mayPause });
  write("head -c 30M /dev/urandom > film");
  expect(await runToCompletion(exportData())).toBeUndefined();
  expect(await runToCompletion(exportData(false))).toBe("the volume has pause: false");
  const begun = exportData();
  await begun.next();
  write("echo 2 > small");
  expect(await runToCompletion(begun)).toBe('the file "small" changed while the volume was read');
});

// Tests an engine that starts to respond and then hangs or is killed, over a real socket. The error must name the call
// that failed.

import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { MAX_IMAGE_VOLUMES } from "#core/model/services/mounts.ts";
import { DockerEngine } from "#workers/agent/engine/docker-engine.ts";
import { DockerVolumes } from "#workers/agent/engine/docker-volumes.ts";
import { EngineHttp } from "#workers/agent/engine/http-client.ts";
import { readLastLogLines } from "#workers/agent/engine/run-command.ts";
import { taskAssignmentOf } from "../agent-world.ts";
import { type SocketEngine, startSocketEngine } from "./socket-engine.ts";

const LIST = { description: "list containers", timeoutMs: 50 } as const;

let engine: SocketEngine | undefined;

afterEach(() => engine?.stop());

/** Starts an engine that sends only `begin` as its response body and then hangs. */
async function startHangingEngine(status: number, begin: string): Promise<SocketEngine> {
  engine = await startSocketEngine(() => {
    const body = new ReadableStream({ start: (controller) => controller.enqueue(new TextEncoder().encode(begin)) });
    return new Response(body, { status });
  });
  return engine;
}

test.each([
  ["an answer", 200, "[{"],
  ["a refusal", 500, '{"mess'],
])("when Docker hangs in the middle of %s, the error says which API call failed", async (_, status, begin) => {
  const { socketPath } = await startHangingEngine(status, begin);
  const http = new EngineHttp(socketPath);
  await expect(http.json("/containers/json", LIST)).rejects.toMatchObject({
    kind: "timeout",
    message: "list containers: the container engine did not answer within 0.05 s",
  });
});

test("when Docker is killed, the next call fails with an error that says only that the container engine does not answer", async () => {
  const { socketPath, kill } = await startHangingEngine(200, "");
  await kill();
  const error: unknown = await new DockerEngine(socketPath).inspectVolume("data").catch((thrown: unknown) => thrown);
  expect(String(error)).toMatch(/the container engine does not answer \(E[A-Z]+\)$/);
});

test("when Docker is killed during an image pull, the error says which API call failed", async () => {
  const { socketPath, kill } = await startHangingEngine(200, '{"status":"Downloading"}\n');
  const docker = new DockerEngine(socketPath);
  await expect(docker.pullImage("web:v1", undefined, () => void kill())).rejects.toMatchObject({
    kind: "unreachable",
    message: expect.stringMatching(/^pull image web:v1: the container engine's response was truncated \(/) as unknown,
  });
});

test("when Docker is killed while streaming events, the error says which API call failed", async () => {
  const { socketPath, kill } = await startHangingEngine(200, '{"Action":"die","Actor":{"ID":"c1"}}\n');
  const docker = new DockerEngine(socketPath);
  const { signal } = new AbortController();
  const following = docker.events(
    "davit.cluster=c",
    signal,
    () => {},
    () => void kill(),
  );
  await expect(following).rejects.toMatchObject({
    kind: "unreachable",
    message: expect.stringMatching(
      /^follow the engine's events: the container engine's response was truncated \(/,
    ) as unknown,
  });
});

test("when Docker is killed while sending a container's last log lines, the agent returns the lines received so far", async () => {
  const { socketPath, kill } = await startHangingEngine(200, "out of memory\n");
  const docker = new DockerEngine(socketPath);
  const logs: DockerEngine["logs"] = async function* (...asked) {
    for await (const chunk of docker.logs(...asked)) {
      yield chunk;
      await kill();
    }
  };
  expect(await readLastLogLines({ logs } as DockerEngine, "c1", true)).toBe("out of memory");
});

test("removing a container removes the volumes for its image's VOLUME paths only if they are empty", async () => {
  const [empty, full] = ["a".repeat(64), "b".repeat(64)];
  const deletions: string[] = [];
  const sourceOf = (name: string): string => join(dirname(engine?.socketPath ?? ""), name);
  engine = await startSocketEngine(({ method, url }) => {
    if (method === "DELETE") deletions.push(url.replace(/^.*\/v1\.41/, ""));
    return Response.json({ Mounts: [empty, full, "shop_data"].map((Name) => ({ Name, Source: sourceOf(Name) })) });
  });
  for (const name of [empty, full, "shop_data"]) mkdirSync(sourceOf(name));
  writeFileSync(join(sourceOf(full), "f"), "precious");
  await new DockerEngine(engine.socketPath).removeContainer("c1");
  expect(deletions).toEqual(["/containers/c1?force=1", `/volumes/${empty}`]);
});

test("a container does not inherit image labels that have the prefix `davit.`", async () => {
  const ofImage = { "davit.ports": "443/tcp", "davit.task": "other", maintainer: "me" };
  let Labels = {};
  engine = await startSocketEngine(async (request) => {
    if (request.url.includes("/images/")) return Response.json({ Id: "i1", Config: { Labels: ofImage } });
    if (request.method !== "POST") return Response.json([{ Id: "c1", Labels }]);
    Labels = { ...ofImage, ...((await request.json()) as { Labels: object }).Labels };
    return Response.json({ Id: "c1" });
  });
  const docker = new DockerEngine(engine.socketPath);
  const request = { name: "web.1", labels: { "davit.task": "t" }, task: taskAssignmentOf(1), network: "davit0" };
  await docker.createContainer(request, {});
  expect((await docker.listContainers("davit.task"))[0]?.labels).toEqual({ "davit.task": "t", maintainer: "me" });
});

const TOO_MANY_PATHS = Object.fromEntries(Array.from({ length: MAX_IMAGE_VOLUMES + 1 }, (_, at) => [`/v${at}`, {}]));

test("a confined stack's image with too many VOLUME paths is refused before any volume is created", async () => {
  const methods = new Set<string>();
  engine = await startSocketEngine(
    ({ method }) => (methods.add(method), Response.json({ Id: "i1", Config: { Volumes: TOO_MANY_PATHS } })),
  );
  const request = { name: "web.1", labels: {}, task: taskAssignmentOf(1, { isConfined: true }), network: "davit0" };
  await expect(new DockerEngine(engine.socketPath).createContainer(request, {})).rejects.toMatchObject({
    kind: "invalid",
    message: expect.stringContaining("declares 65 paths with VOLUME") as unknown,
  });
  expect([...methods]).toEqual(["GET"]);
});

test("the images of other stacks may have any number of VOLUME paths", async () => {
  let volumeCount = 0;
  engine = await startSocketEngine(({ method, url }) => {
    if (method === "POST" && url.includes("/volumes/create")) volumeCount++;
    return Response.json({ Id: "i1", Config: { Volumes: TOO_MANY_PATHS } });
  });
  const request = { name: "web.1", labels: {}, task: taskAssignmentOf(1), network: "davit0" };
  await new DockerEngine(engine.socketPath).createContainer(request, {});
  expect(volumeCount).toBe(MAX_IMAGE_VOLUMES + 1);
});

test.each([
  ["paused", "paused"],
  ["paused", "running"],
  ["running", "exited"],
  ["created", "running"],
])(
  "a volume's container that Docker lists as %s has its inspected state %s, as after a full disk",
  async (State, state) => {
    const Mounts = [{ Source: "/srv/data", Destination: "/data" }];
    engine = await startSocketEngine((request) =>
      new URL(request.url).pathname.endsWith("/containers/json")
        ? Response.json([{ Id: "db", State, Mounts }])
        : Response.json({ State: { Status: state } }),
    );
    const volumes = new DockerVolumes(engine.socketPath, () => false);
    expect(await volumes.containersUsing("data")).toMatchObject([{ id: "db", state }]);
    expect(await volumes.containersWriting(() => true)).toMatchObject([{ id: "db", state }]);
  },
);

test("a container that the agent has frozen is not inspected, because that could lengthen its pause", async () => {
  engine = await startSocketEngine((request) =>
    new URL(request.url).pathname.endsWith("/containers/json")
      ? Response.json([{ Id: "db", State: "created" }])
      : Response.json({ message: "unexpected request" }, { status: 500 }),
  );
  const volumes = new DockerVolumes(engine.socketPath, (id) => id === "db");
  expect(await volumes.containersUsing("data")).toMatchObject([{ state: "running" }]);
});

test("a paused container counts as paused while Docker does not answer about it", async () => {
  engine = await startSocketEngine((request) =>
    new URL(request.url).pathname.endsWith("/containers/json")
      ? Response.json([{ Id: "db", State: "paused" }])
      : new Response(new ReadableStream({ start: (controller) => controller.enqueue(new TextEncoder().encode("{")) })),
  );
  expect(await new DockerVolumes(engine.socketPath, () => false).containersUsing("data")).toMatchObject([
    { state: "paused" },
  ]);
});

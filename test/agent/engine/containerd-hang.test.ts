// Tests that the engine's ping fails while Docker answers and its containerd hangs or stays stopped, and in no other state of containerd.
// The sockets are real, and so is the process whose command line names containerd's socket.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { createServer, type Socket } from "node:net";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { DockerEngine } from "#workers/agent/engine/docker-engine.ts";
import { startSocketEngine } from "./socket-engine.ts";

const SHORT_TIMEOUT_MS = 50;
const SETTINGS_FRAME = Buffer.from([0, 0, 0, 4, 0, 0, 0, 0, 0]);
const HANG = { kind: "failed", message: "containerd did not answer within 0.05 s; restart containerd" };

type Host = { readonly dockerSocket: string; readonly containerdSocket: string; readonly pidFile: string };

/** Starts a Docker API that answers, and a process with this command line. SOCKET stands for containerd's socket. */
async function startDocker(commandLine: string): Promise<Host> {
  const engine = await startSocketEngine(() => new Response("OK"));
  onTestFinished(() => engine.stop());
  const containerdSocket = join(dirname(engine.socketPath), "containerd.sock");
  const [argv0 = "", ...options] = commandLine.replace("SOCKET", containerdSocket).split(" ");
  const daemon = spawn("/bin/sh", ["-c", "echo; read line", "sh", ...options], { argv0 });
  onTestFinished(() => void daemon.kill());
  await once(daemon.stdout, "data");
  const pidFile = engine.socketPath.replace(/\.sock$/, ".pid");
  await writeFile(pidFile, String(daemon.pid));
  return { dockerSocket: engine.socketPath, containerdSocket, pidFile };
}

/** Starts a containerd that answers only through `onConnection`. Returns the list of its connections. */
async function startContainerd(host: Host, onConnection: (socket: Socket) => void = () => {}): Promise<Socket[]> {
  const connections: Socket[] = [];
  const server = createServer((socket) => {
    connections.push(socket.on("error", () => {}));
    onConnection(socket);
  });
  onTestFinished(() => {
    for (const socket of connections) socket.destroy();
    server.close();
  });
  await once(server.listen(host.containerdSocket), "listening");
  return connections;
}

test.each([
  "/usr/sbin/dockerd -H fd:// --containerd=SOCKET",
  "dockerd --containerd SOCKET --containerd-namespace=moby",
  "dockerd --containerd=/absent.sock --containerd=unix://SOCKET",
])("pinging Docker fails while containerd hangs, when Docker was started with `%s`", async (commandLine) => {
  const host = await startDocker(commandLine);
  await startContainerd(host);
  await expect(new DockerEngine(host.dockerSocket, SHORT_TIMEOUT_MS).ping()).rejects.toMatchObject(HANG);
});

test("while containerd hangs, the agent's pings share one connection, and they succeed once containerd responds again", async () => {
  const host = await startDocker("dockerd --containerd=SOCKET");
  let hangs = true;
  const connections = await startContainerd(host, (socket) => hangs || socket.write(SETTINGS_FRAME));
  const docker = new DockerEngine(host.dockerSocket, SHORT_TIMEOUT_MS);
  await expect(docker.ping()).rejects.toMatchObject(HANG);
  await expect(docker.ping()).rejects.toMatchObject(HANG);
  await expect.poll(() => connections.length).toBe(1);
  hangs = false;
  connections[0]?.write(SETTINGS_FRAME);
  await expect.poll(() => docker.ping().then(() => "answered")).toBe("answered");
  hangs = true;
  await expect(docker.ping()).rejects.toMatchObject(HANG);
});

test("pinging Docker fails while containerd stays stopped, and succeeds once it runs again", async () => {
  const host = await startDocker("dockerd --containerd=SOCKET");
  const docker = new DockerEngine(host.dockerSocket, SHORT_TIMEOUT_MS);
  const ping = (): Promise<string> => docker.ping().then(() => "answered", String);
  await expect.poll(ping).toContain("containerd is not running");
  await startContainerd(host, (socket) => socket.write(SETTINGS_FRAME));
  await expect.poll(ping).toBe("answered");
});

test("pinging Docker succeeds at every stage of a containerd restart", async () => {
  const host = await startDocker("dockerd --containerd=SOCKET");
  const docker = new DockerEngine(host.dockerSocket);
  await expect(docker.ping(), "no socket").resolves.toBeUndefined();
  let closes = true;
  const connections = await startContainerd(host, (socket) => (closes ? socket.end() : socket.write(SETTINGS_FRAME)));
  await expect(docker.ping(), "closed connection").resolves.toBeUndefined();
  closes = false;
  await expect(docker.ping(), "answer").resolves.toBeUndefined();
  expect(connections).toHaveLength(2);
});

test.each([
  ["Docker does not name it", "dockerd SOCKET", undefined],
  ["the process ID belongs to another program", "kubelet --containerd=SOCKET", undefined],
  ["the process does not exist", "dockerd --containerd=SOCKET", "99999999"],
  ["the process ID file is empty", "dockerd --containerd=SOCKET", ""],
])(
  "pinging Docker succeeds despite a hanging containerd if the agent cannot tell that Docker uses that containerd (case: %s)",
  async (_, commandLine, pid) => {
    const host = await startDocker(commandLine);
    if (pid !== undefined) await writeFile(host.pidFile, pid);
    await startContainerd(host);
    await expect(new DockerEngine(host.dockerSocket, SHORT_TIMEOUT_MS).ping()).resolves.toBeUndefined();
  },
);

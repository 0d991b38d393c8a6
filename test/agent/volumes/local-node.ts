// Runs the agent's real volume operations on scratch folders, and connects the coordinator's clients to them.

import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { createVolumeOperations, DirectConnectionError } from "#coordinator/agent-client/volume-operations.ts";
import type { CopyTransports } from "#coordinator/volumes/clients/copy-passes.ts";
import { createPeerPipe } from "#coordinator/volumes/clients/peer-pipes.ts";
import type { Node } from "#core/model/records.ts";
import { UPGRADE_RESPONSE } from "#core/protocol/agent-api.ts";
import type { EngineVolume, EngineVolumes, MountingContainer } from "#ports/engine-volumes.ts";
import { createSystemClock } from "#system/clock.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { runOnHost } from "#workers/agent/os/run-command.ts";
import { Pauses } from "#workers/agent/tasks/pauses.ts";
import { serveVolumeOperation } from "#workers/agent/volumes/serve-operation.ts";

const clock = createSystemClock();

/** The containers of these tests have no processes. */
export const PAUSE_DEPS = { pauses: new Pauses(clock, silentLog, () => undefined), pidOf: async () => 0 };

export class LocalNode {
  readonly root = mkdtempSync(join(tmpdir(), "davit-node-"));
  readonly node: Node;
  users: readonly MountingContainer[] = [];
  /** The number of bytes that the node's operations have sent. */
  sentBytes = 0;
  /** The operations that have started a program with a low priority. */
  readonly lowPriorityOperations = new Set<string>();
  /** Is called before each operation starts. */
  beforeOperation: (name: string) => void = () => undefined;
  readonly volumes: EngineVolumes = {
    containersWriting: async () => [],
    list: async () => readdirSync(`${this.root}/volumes`).map((name) => this.#volume(name)),
    inspect: async (name) => (existsSync(`${this.root}/volumes/${name}`) ? this.#volume(name) : undefined),
    create: async (name) => {
      mkdirSync(this.#volume(name).path, { recursive: true });
      return this.#volume(name);
    },
    remove: async (name) => rmSync(`${this.root}/volumes/${name}`, { recursive: true, force: true }),
    containersUsing: async () => this.users,
  };

  constructor(name: string) {
    this.node = { id: name, name, address: { host: "127.0.0.1", port: 0 } } as Node;
    this.reset();
  }

  #volume(name: string): EngineVolume {
    return { name, path: `${this.root}/volumes/${name}/_data`, driver: "local", labels: {}, options: {} };
  }

  reset(): void {
    this.sh("rm -rf run state volumes/*; mkdir -p volumes");
    this.users = [];
    this.lowPriorityOperations.clear();
    this.beforeOperation = () => undefined;
  }

  remove(): void {
    rmSync(this.root, { recursive: true });
  }

  sh(script: string): string {
    return execFileSync("bash", ["-ec", script], { cwd: this.root, encoding: "latin1" }).trim();
  }

  /** Returns the coordinator's end of an upgraded connection to an operation. */
  async open(name: string): Promise<Duplex> {
    this.beforeOperation(name);
    const path = `${this.root}/${crypto.randomUUID()}.sock`;
    const host = {
      volumes: this.volumes,
      clock,
      clusterId: "c",
      ...PAUSE_DEPS,
      stateDir: `${this.root}/state`,
      runtimeDir: `${this.root}/run`,
      lowerPriority: () => {
        this.lowPriorityOperations.add(name);
        return () => undefined;
      },
    };
    const server = createServer((agentEnd: Socket) => {
      server.close();
      agentEnd.on("error", () => undefined).on("close", () => (this.sentBytes += agentEnd.bytesWritten));
      void serveVolumeOperation(host, name, agentEnd, new Uint8Array());
    });
    await new Promise<void>((resolve) => void server.listen(path, resolve));
    const socket = connect(path);
    await new Promise((resolve) => void socket.once("readable", resolve));
    socket.read(UPGRADE_RESPONSE.length);
    return socket;
  }
}

/** The nodes have no SSH server, so the coordinator relays their data. */
export function localTransports(...hosts: readonly LocalNode[]): CopyTransports {
  const operations = createVolumeOperations({
    openFrameStream: (node, _endpoint, request) => {
      const host = hosts.find((candidate) => candidate.node === node);
      if (host === undefined) throw new Error(`there is no node ${node.name}`);
      return host.open((request as { readonly query: { readonly name: string } }).query.name);
    },
  });
  const pipe = createPeerPipe({ clock, log: silentLog, newKey: () => ({ publicKey: "", privateKey: "" }) });
  return {
    operations,
    shell: ({ name }) => ({ target: name, exec: (argv) => runOnHost(argv) }),
    peerPipe: (client, server, signal) => pipe(client, { ...server, start: refuseDirect(server.start) }, signal),
  };
}

type StartServer = Parameters<CopyTransports["peerPipe"]>[1]["start"];

function refuseDirect(start: StartServer): StartServer {
  return (peer, options) => {
    if (peer.kind === "direct") throw new DirectConnectionError("unavailable", "there is no SSH server");
    return start(peer, options);
  };
}

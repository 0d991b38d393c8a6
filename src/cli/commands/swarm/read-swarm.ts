// Reads the objects of a Swarm from the Docker socket of a manager, directly or over SSH. It sends only GET requests.

import { once } from "node:events";
import { type IncomingMessage, request } from "node:http";
import { connect } from "node:net";
import type { Duplex } from "node:stream";
import { text } from "node:stream/consumers";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { SwarmNetwork, SwarmService } from "#docker-api/swarm-types.ts";
import { attachmentsOf, type Swarm } from "#swarm-import/swarm.ts";
import { type CliContext, delay } from "../../base/context.ts";
import { openSocket, withSshHint } from "../../connection/connect.ts";

const DOCKER_SOCKET = "/var/run/docker.sock";
/**
 * The timeout for reading the whole Swarm. It is well above the 20 s after which a manager without a quorum answers
 * with its own error.
 */
const TIMEOUT_MS = 120_000;

export type Manager = {
  /** "[user@]host[:port]". Undefined if the socket is on this machine. */
  readonly target: string | undefined;
  readonly socketPath: string;
};

/** Throws `invalid_input`. */
export function parseManager(address: string): Manager {
  const [, target, path = ""] = /^ssh:\/\/([^/]+)(\/.*)?$/.exec(address) ?? [];
  if (target !== undefined) return { target, socketPath: path.length > 1 ? path : DOCKER_SOCKET };
  if (address.startsWith("unix:///")) return { target: undefined, socketPath: address.slice("unix://".length) };
  throw new DavitError("invalid_input", `'${address}' is not the address of a Swarm manager`, {
    hint: `write ssh://user@host, or unix://${DOCKER_SOCKET} on the manager itself`,
  });
}

export async function readSwarm(context: CliContext, { target, socketPath }: Manager): Promise<Swarm> {
  const link =
    target === undefined
      ? undefined
      : await openSocket({ kind: "ssh", target, path: socketPath }, context.env).catch((error: unknown) =>
          Promise.reject(withSshHint(error, target)),
        );
  const dial = async (): Promise<Duplex> => {
    if (link !== undefined) return await link.dial();
    const socket = connect(socketPath);
    await once(socket, "connect");
    return socket;
  };
  const finished = new AbortController();
  const timeout = delay(context, TIMEOUT_MS, finished.signal).then(() => {
    throw new Error(`Docker has not answered within ${TIMEOUT_MS / 1_000} s`);
  });
  try {
    return await Promise.race([readObjects((path) => getJson(dial, path)), timeout]);
  } catch (cause) {
    throw new DavitError("unavailable", `cannot read the Swarm at ${target ?? socketPath}: ${reasonOf(cause)}`, {
      hint: "name a manager, and a user for whom `docker node ls` works there",
      cause,
    });
  } finally {
    finished.abort();
    link?.close();
  }
}

async function readObjects(get: (path: string) => Promise<unknown>): Promise<Swarm> {
  const list = async <Item>(path: string): Promise<readonly Item[]> => {
    const items = await get(path);
    if (!Array.isArray(items)) throw new Error(`its answer for ${path} is not a list`);
    return items as readonly Item[];
  };
  const services = await list<SwarmService>("/services");
  const networks = [...(await list<SwarmNetwork>("/networks"))];
  // Services refer to the networks "host" and "bridge" by IDs that are not in the list of networks, so those networks
  // are fetched one by one.
  for (const { Target: id = "" } of services.flatMap(attachmentsOf)) {
    if (networks.some(({ Id, Name }) => Id === id || Name === id)) continue;
    const network = (await get(`/networks/${encodeURIComponent(id)}`)) as SwarmNetwork | undefined;
    if (network !== undefined) networks.push({ ...network, Id: id });
  }
  return {
    services,
    networks,
    tasks: await list("/tasks"),
    nodes: await list("/nodes"),
    secrets: await list("/secrets"),
    configs: await list("/configs"),
  };
}

/** Returns undefined for an object that does not exist. Without a version in the path, Docker uses its newest API. */
async function getJson(dial: () => Promise<Duplex>, path: string): Promise<unknown> {
  const stream = await dial();
  try {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      request({ host: "docker", path, createConnection: () => stream }, resolve)
        .on("error", reject)
        .end();
    });
    const body = await text(response);
    if (response.statusCode === 404) return undefined;
    if (response.statusCode === 200) return JSON.parse(body);
    // Keep only the first sentence of Docker's message. The rest advises creating a Swarm, which would mislead here.
    throw new Error(/"message":\s*"(.*?)(\. |"\s*\})/.exec(body)?.[1] ?? `${path} has status ${response.statusCode}`);
  } finally {
    stream.destroy();
  }
}

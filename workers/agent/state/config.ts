// Defines the agent's paths and reads the files that `davit node add` wrote: node.json (the node's identity) and
// issuers.json (the public keys that verify the coordinator's tokens). Tests can override the paths with environment
// variables.

import { readFileSync } from "node:fs";
import { DavitError } from "#core/base/errors.ts";
import { isId } from "#core/base/ids.ts";

export type AgentPaths = {
  readonly configDir: string;
  readonly stateDir: string;
  readonly runtimeDir: string;
  readonly engineSocket: string;
};

export type NodeConfig = {
  readonly nodeId: string;
  readonly nodeName: string;
  readonly clusterId: string;
  readonly issuerKeys: readonly string[];
};

export function agentPaths(environment: Readonly<Record<string, string | undefined>>): AgentPaths {
  return {
    configDir: environment["DAVIT_AGENT_CONFIG_DIR"] ?? "/etc/davit",
    stateDir: environment["DAVIT_AGENT_STATE_DIR"] ?? "/var/lib/davit",
    runtimeDir: environment["DAVIT_AGENT_RUNTIME_DIR"] ?? "/run/davit",
    engineSocket: environment["DAVIT_ENGINE_SOCKET"] ?? "/var/run/docker.sock",
  };
}

/** Throws `invalid_input` if the files are missing or invalid. */
export function readNodeConfig(configDir: string): NodeConfig {
  const node = readJson(`${configDir}/node.json`);
  const issuers = readJson(`${configDir}/issuers.json`);
  const { nodeId, nodeName, clusterId } = (typeof node === "object" && node !== null ? node : {}) as Readonly<
    Record<string, unknown>
  >;
  if (
    typeof nodeId !== "string" ||
    typeof clusterId !== "string" ||
    typeof nodeName !== "string" ||
    !isId(nodeId) ||
    !isId(clusterId)
  ) {
    throw notJoinedError(`${configDir}/node.json does not identify the node and its cluster`);
  }
  if (!Array.isArray(issuers)) throw notJoinedError(`${configDir}/issuers.json is not a list of keys`);
  const issuerKeys = issuers.map((key: unknown) => (typeof key === "string" ? key : JSON.stringify(key)));
  return { nodeId, nodeName, clusterId, issuerKeys };
}

function readJson(path: string): unknown {
  try {
    return JSON.parse(readFileSync(path, "utf8"));
  } catch (cause) {
    throw notJoinedError(`${path} cannot be read`, cause);
  }
}

function notJoinedError(reason: string, cause?: unknown): DavitError {
  return new DavitError("invalid_input", `cannot start the agent: ${reason}`, {
    hint: "add this host with `davit node add`",
    ...(cause === undefined ? {} : { cause }),
  });
}

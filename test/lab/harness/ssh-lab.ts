// Provides helpers for the SSH tests: fresh bare hosts, and a join with default inputs.

import { createHash } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { join as joinPath } from "node:path";
import { createKeyPair } from "#ssh/base/key-pair.ts";
import type { StepProgress } from "#ssh/base/steps.ts";
import { DialPolicy } from "#ssh/connection/dial-policy.ts";
import { type CompressedBinary, type CompressibleBinary, compressBinary } from "#ssh/install/binary.ts";
import { joinHost, type JoinInput, type JoinOutcome } from "#ssh/install/join-host.ts";
import type { NodeLinks, NodeTarget } from "#ssh/links/node-links.ts";
import type { UserSshLogin } from "#ssh/shell/user-connection.ts";
import { publicKeyLine } from "#test/ssh/public-key.ts";
import { testLab } from "./lab.ts";

export const lab = testLab();

/** Creates a fresh bare host, replacing any host of that name from an earlier test. Returns its address. */
export async function newHost(name: string): Promise<string> {
  await lab.prepare();
  await lab.run("up", "0");
  if (existsSync(joinPath(lab.directory, "hosts", name))) await lab.destroy(name);
  await lab.add(name, "bare");
  return lab.ip(name);
}

export function userKey(): string {
  return readFileSync(lab.identityPath, "utf8");
}

/** Returns root access with the lab's key. Unknown host keys are accepted, because every host is new. */
export function userAccess(host: string): UserSshLogin {
  return { user: "root", host, port: 22, identities: [userKey()], jump: [], knownHosts: [], acceptNewHostKey: true };
}

let binary: Promise<CompressedBinary> | undefined;

/** Returns the agent binary from DAVIT_BINARY, or else from the build output. */
export async function agentBinary(): Promise<CompressibleBinary> {
  const path = process.env["DAVIT_BINARY"] ?? new URL("../../../dist/davit-linux-x64", import.meta.url).pathname;
  binary ??= compressBinary(path);
  const { gz, sha256 } = await binary;
  return { sha256, path, compress: async () => gz };
}

export const clusterKey = createKeyPair("cluster").privateKey;
export const dialPolicy = new DialPolicy();
const CLUSTER_ID = "c".repeat(25);

/** Joins a host with default inputs. Tests override only `request` and `report`. */
export async function join(
  request: Partial<JoinInput["request"]> & { readonly host: string },
  report: (progress: StepProgress) => void = () => undefined,
): Promise<JoinOutcome> {
  return await joinHost({
    request: { ...userAccess(request.host), ...request },
    clusterId: CLUSTER_ID,
    nodeId: createHash("sha256").update(request.host).digest("hex").slice(0, 25),
    chooseNodeName: (hostName) => hostName,
    addressPool: "10.210.0.0/16",
    servicesByPublishedPort: new Map(),
    mesh: { port: 51_820, encryption: "wireguard" },
    nodeNamesById: new Map(),
    issuerKeys: ['{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo","kid":"k1"}'],
    clusterKey: { publicKey: publicKeyLine(clusterKey), privateKey: clusterKey },
    binaryFor: agentBinary,
    dialPolicy,
    keepConnection: (connection) => connection.close(),
    wallNowMs: () => Date.now(),
    monotonicNowMs: () => performance.now(),
    report,
  });
}

/** Joins a host and returns the final state of each step. */
export async function outcomesOf(request: Parameters<typeof join>[0]): Promise<Readonly<Record<string, string>>> {
  const outcomes: Record<string, string> = {};
  await join(request, ({ step, state }) => {
    outcomes[step] = state;
  });
  return outcomes;
}

/** Returns whether a control stream to the agent of `target` can be opened through the node `via`. */
export async function opensSessionVia(links: NodeLinks, target: NodeTarget, via: NodeTarget): Promise<boolean> {
  const stream = await links.openControlStream(target, via).catch(() => undefined);
  stream?.close("done");
  return stream !== undefined;
}

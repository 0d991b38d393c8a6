// Finds the containers behind the ports on which Docker listens, so that an error names them instead of docker-proxy.

import type { CurrentListener, Listener } from "#core/model/records.ts";
import { EngineHttp } from "./http-client.ts";
import { type ContainerListJson, readListedContainer } from "./wire.ts";

/** A deployment waits for this, and can do without the names. */
const TIMEOUT_MS = 1_500;

type PortJson = { readonly IP?: string; readonly PublicPort?: number; readonly Type: string };
type ContainerWithPorts = ContainerListJson & { readonly Ports?: readonly PortJson[] | null };

export async function withContainerNames(
  engineSocket: string,
  listeners: readonly Listener[],
): Promise<readonly CurrentListener[]> {
  const call = { description: "list containers", timeoutMs: TIMEOUT_MS };
  const containers = (await new EngineHttp(engineSocket)
    .json("/containers/json", call)
    .catch(() => [])) as readonly ContainerWithPorts[];
  return listeners.map((listener) => {
    const { port, protocol, address = "0.0.0.0" } = listener;
    const owner = containers.find(({ Ports }) =>
      Ports?.some(({ IP, PublicPort, Type }) => PublicPort === port && Type === protocol && IP === address),
    );
    return owner === undefined ? listener : { ...listener, container: readListedContainer(owner).name };
  });
}

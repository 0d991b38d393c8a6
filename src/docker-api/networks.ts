// Handles the Docker API's requests for networks.

import type { NetworkView } from "#contract/network/networks.ts";
import { DavitError } from "#core/base/errors.ts";
import { HOST_NETWORK, splitStackLabel, withStackLabel } from "./conventions.ts";
import { filterList, type FilterRules, hasLabel } from "./filters.ts";
import { created, type DockerRequest, empty, findObject, type Handlers } from "./handler.ts";
import { readNetworkSpec } from "./request-shapes.ts";
import { quote, unsupported } from "./shapes.ts";
import type { SwarmNetwork } from "./swarm-types.ts";

/** The docker CLI looks this network up for `--network host`. */
const HOST: NetworkView = { id: HOST_NETWORK, name: HOST_NETWORK, driver: "host", external: true };

const FILTERS: FilterRules<SwarmNetwork> = {
  id: ({ Id }, value) => Id.startsWith(value),
  name: ({ Name }, value) => Name.includes(value),
  label: ({ Labels }, value) => hasLabel(Labels, value),
  driver: ({ Driver }, value) => Driver === value,
  scope: ({ Scope }, value) => Scope === value,
  type: ({ Id }, value) => value === (Id === HOST.id ? "builtin" : "custom"),
};

async function listNetworks({ client }: DockerRequest): Promise<readonly NetworkView[]> {
  return [HOST, ...(await client("GET /v1/networks")).filter(({ name }) => name !== HOST.name)];
}

export const NETWORK_HANDLERS: Handlers = {
  "GET /networks": async (request) =>
    Response.json(filterList((await listNetworks(request)).map(toSwarmNetwork), request.query, FILTERS)),
  "GET /networks/{ref}": async (request) =>
    Response.json(toSwarmNetwork(findObject("network", await listNetworks(request), request.ref))),
  "POST /networks/create": async ({ client, readBody }) => {
    const {
      Name: name = "",
      Internal: internal = false,
      Attachable,
      Options,
      Labels,
    } = readNetworkSpec(await readBody());
    const { encrypted, ...options } = Options ?? {};
    const [option] = Object.keys(options);
    if (option !== undefined)
      throw unsupported(`the network option ${quote(option)}`, "remove it: the only option is encrypted");
    if (name === HOST.name) throw new DavitError("already_exists", `network with name ${name} already exists`);
    const body = { name, internal, needsEncryption: encrypted !== undefined, ...splitStackLabel(Labels) };
    const { id } = await client("POST /v1/networks", { body });
    const Warning = Attachable === true ? "containers outside davit cannot join its networks: use `davit run`" : "";
    return created({ Id: id, Warning });
  },
  "DELETE /networks/{ref}": async (request) => {
    const network = findObject("network", await listNetworks(request), request.ref);
    if (network === HOST) throw new DavitError("forbidden", "host is a pre-defined network and cannot be removed");
    await request.client("DELETE /v1/networks/{ref}", { ref: network.id });
    return empty(204);
  },
};

/** The `stack` of an external network is only the first stack that referred to it, so it gets no label. */
function toSwarmNetwork(network: NetworkView): SwarmNetwork {
  const { id, name, stack, external, internal = false, labels, createdAt = new Date(0).toISOString() } = network;
  return {
    Name: name,
    Id: id,
    Created: createdAt,
    Scope: network === HOST ? "local" : "swarm",
    Driver: network === HOST ? "host" : "overlay",
    EnableIPv6: false,
    IPAM: { Driver: "default", Options: null, Config: [] },
    Internal: internal,
    Attachable: false,
    Ingress: false,
    ConfigOnly: false,
    Options: {},
    Labels: withStackLabel(labels, external ? undefined : stack),
  };
}

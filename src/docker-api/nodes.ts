// Handles the Docker API's requests for nodes.

import type { NodeView } from "#contract/nodes/nodes.ts";
import { DavitError } from "#core/base/errors.ts";
import { defined, unlessEmpty } from "./conventions.ts";
import { filterList, type FilterRules, hasLabel } from "./filters.ts";
import { type DockerRequest, empty, findObject, type Handlers, isSet, versionOf } from "./handler.ts";
import { readNodeSpec } from "./request-shapes.ts";
import { toSwarmNode } from "./views.ts";

const FILTERS: FilterRules<NodeView> = {
  id: ({ id }, value) => id.startsWith(value),
  name: ({ name }, value) => name.startsWith(value),
  label: ({ engineLabels }, value) => hasLabel(engineLabels, value),
  "node.label": ({ labels }, value) => hasLabel(labels, value),
  role: ({ role = "worker" }, value) => role === value,
  membership: (_node, value) => value === "accepted",
};

async function findNode({ cluster, ref }: DockerRequest): Promise<NodeView> {
  return findObject("node", await cluster.nodes(), ref);
}

export const NODE_HANDLERS: Handlers = {
  "GET /nodes": async ({ cluster, query }) =>
    Response.json(filterList(await cluster.nodes(), query, FILTERS).map(toSwarmNode)),
  "GET /nodes/{ref}": async (request) => Response.json(toSwarmNode(await findNode(request))),
  "POST /nodes/{ref}/update": async (request) => {
    const ifMatch = versionOf(request.query);
    const { Labels = {}, Role, Availability } = readNodeSpec(await request.readBody());
    const node = await findNode(request);
    const removed = Object.fromEntries(Object.keys(node.labels).map((key) => [key, null]));
    // The docker CLI always sends the whole specification. An unchanged availability is not passed on, because it must
    // not end a drain's deadline, or activate a node that is confirmed dead.
    const body = defined({
      labels: unlessEmpty({ ...removed, ...Labels }),
      role: Role === (node.role ?? "worker") ? undefined : (Role as NodeView["role"]),
      availability: Availability === node.availability ? undefined : (Availability as NodeView["availability"]),
    });
    if (unlessEmpty(body) !== undefined)
      await request.client("PATCH /v1/nodes/{ref}", { ref: node.id, body }, { ifMatch });
    return empty(200);
  },
  "DELETE /nodes/{ref}": async (request) => {
    const node = await findNode(request);
    const isDown = toSwarmNode(node).Status.State === "down";
    const { caller } = await request.client("GET /v1/version");
    if (caller !== undefined && caller.role !== "admin")
      throw new DavitError("forbidden", `permission denied: the token '${caller.name}' may not remove nodes`, {
        hint: "ask an admin",
      });
    // Scripts rely on this refusal of Swarm. davit's own command would uninstall a node that works.
    if (!isDown && !isSet(request.query, "force"))
      throw new DavitError("conflict", `node ${node.name} is not down and can't be removed`, {
        hint: `to move its tasks and uninstall davit from it: \`davit node rm ${node.name}\``,
      });
    await request.client.removeNode(node.id, { force: true }, () => undefined);
    return empty(200);
  },
};

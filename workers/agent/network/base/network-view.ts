// Builds the network view, the input of the network controllers, from the node's task assignments and its routes (the
// network configuration from the coordinator). Pure.

import { deepEqual } from "#core/base/canonical.ts";
import { byName, compareBy } from "#core/base/compare.ts";
import type { TaskId } from "#core/base/ids.ts";
import { assertNever } from "#core/base/invariant.ts";
import type { NodeAssignment, TaskAssignment } from "#core/model/assignments.ts";
import type {
  CertificateRoutes,
  ChallengeRoutes,
  Endpoint,
  IngressRoutes,
  MeshRoutes,
  NetworkRoutes,
  Routes,
  ServiceRoutes,
  EndpointState,
} from "#core/model/network/routes.ts";
import { MESH_SECTION_KEY } from "#core/routes/cluster-routes.ts";
import type { NetworkView } from "#ports/node-network.ts";

/**
 * Builds the view. Returns undefined while the node lacks its assignments or its routes, or while the routes do not
 * list the node as a member of the mesh (the network between nodes). A challenge section's `answers` are the responses
 * to ACME challenges.
 */
export function networkView(
  node: NodeAssignment | undefined,
  tasks: ReadonlyMap<TaskId, TaskAssignment>,
  routes: Routes["sections"],
): NetworkView | undefined {
  let mesh: MeshRoutes | undefined;
  const services: ServiceRoutes[] = [];
  const networks: NetworkRoutes[] = [];
  const ingress: IngressRoutes[] = [];
  const certificates: CertificateRoutes[] = [];
  let challenges: ChallengeRoutes["answers"] = [];
  for (const { content } of Object.values(routes)) {
    switch (content.kind) {
      case "mesh":
        mesh = content;
        break;
      case "service":
        services.push(content);
        break;
      case "network":
        networks.push(content);
        break;
      case "ingress":
        ingress.push(content);
        break;
      case "certificate":
        certificates.push(content);
        break;
      case "challenge":
        challenges = content.answers;
        break;
      default:
        assertNever(content);
    }
  }
  if (node === undefined || mesh?.nodes.some(({ nodeId }) => nodeId === node.nodeId) !== true) return undefined;
  return {
    node,
    mesh,
    services: services.sort(compareBy(({ serviceId }) => serviceId)),
    networks: networks.sort(byName),
    ingress: ingress.sort(compareBy(({ serviceId }) => serviceId)),
    certificates: certificates.sort(byName),
    challenges,
    tasks: [...tasks.values()].sort(compareBy(({ taskId }) => taskId)),
  };
}

export function isSameView(a: NetworkView, b: NetworkView): boolean {
  // `deepEqual` does not compare maps.
  const comparable = ({ wakeListeners, ...rest }: NetworkView): unknown => [
    rest,
    [...(wakeListeners ?? [])].map(([serviceId, { address, ports }]) => [serviceId, address, [...ports]]),
  ];
  return deepEqual(comparable(a), comparable(b));
}

/** Returns the endpoints of all services in the routes. */
export function endpointsOf(routes: Routes["sections"]): readonly Endpoint[] {
  return Object.values(routes).flatMap(({ content }) => (content.kind === "service" ? content.endpoints : []));
}

/** Finds a service by its full name. */
export function serviceRoutesOf(routes: Routes["sections"], name: string): ServiceRoutes | undefined {
  for (const { content } of Object.values(routes))
    if (content.kind === "service" && content.name === name) return content;
  return undefined;
}

/**
 * Returns the view with each endpoint's state (`standing`) replaced by the result of `stateOf`. That function adds
 * local knowledge, such as peers' health reports.
 */
export function withEndpointStates(view: NetworkView, stateOf: (endpoint: Endpoint) => EndpointState): NetworkView {
  const services = view.services.map((service) => ({
    ...service,
    endpoints: service.endpoints.map((endpoint) => ({ ...endpoint, standing: stateOf(endpoint) })),
  }));
  return { ...view, services };
}

/**
 * Returns this node's tasks whose network is ready once the view is applied: those listed as endpoints, and those that
 * do not use davit's network.
 */
export function tasksWithReadyNetwork(view: NetworkView): ReadonlySet<TaskId> {
  const endpointTaskIds = new Set(view.services.flatMap(({ endpoints }) => endpoints.map(({ taskId }) => taskId)));
  const readyTasks = view.tasks.filter(
    (task) => task.container.networkMode !== undefined || endpointTaskIds.has(task.taskId),
  );
  return new Set(readyTasks.map((task) => task.taskId));
}

/** Returns the mesh section, or undefined until the node has its routes. */
export function meshOf(routes: Routes["sections"]): MeshRoutes | undefined {
  const content = routes[MESH_SECTION_KEY]?.content;
  return content?.kind === "mesh" ? content : undefined;
}

/** Returns the cluster's address pool, or undefined until the node has its routes. */
export function addressPoolOf(routes: Routes["sections"]): string | undefined {
  return meshOf(routes)?.addressPool;
}

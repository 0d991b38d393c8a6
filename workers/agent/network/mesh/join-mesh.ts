// Implements `davit agent join-mesh`. The coordinator reaches an edge node only through the mesh, so the node gets its
// first mesh configuration from `davit join`. The agent applies it at its next start.

import { rm } from "node:fs/promises";
import type { MeshRoutes } from "#core/model/network/routes.ts";
import { MESH_SECTION_KEY } from "#core/routes/cluster-routes.ts";
import type { RoutesStore } from "../../state/routes-store.ts";

/** Replaces only the mesh in the stored routes, so that the services of a node that joins again keep working. */
export async function storeJoinedMesh(routes: RoutesStore, meshDirectory: string, mesh: MeshRoutes): Promise<void> {
  // No section of the coordinator has this hash, so the first session replaces it.
  const put = { ...routes.sections, [MESH_SECTION_KEY]: { hash: "join", content: mesh } };
  await routes.receive({ ...(routes.version ?? { epoch: 0, generation: 0 }), put, drop: [] });
  // The invitation shows that this machine is the node, even if its disk was in another machine before.
  await rm(`${meshDirectory}/machine-ids`, { force: true });
}

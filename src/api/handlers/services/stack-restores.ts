// Handles the API endpoints that list the backups of a whole stack, and restore one of them.

import { isAllowed } from "#auth/roles.ts";
import type * as contract from "#contract/services/stack-restores.ts";
import { stackSnapshotsOf } from "#core/backups/cluster/stack-snapshots.ts";
import { DavitError } from "#core/base/errors.ts";
import { requestRestore, requireClusterBackup } from "#core/commands/stacks/restore-request.ts";
import { servicesOfStack } from "#core/facts/cluster/deployments.ts";
import type { ListedSnapshot } from "#core/model/cluster/cluster-backup.ts";
import type { State, World } from "#core/model/world.ts";
import { type Handlers, mutate, requireStackAccess } from "../../server/bind.ts";
import type { Actor } from "../../server/context.ts";
import { planOf } from "../../server/dangers.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { dataRollbackView, stackSnapshotView } from "../../views/services/data-rollback-views.ts";

export function stackRestoreHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend } = deps;
  const worldOf = (state: State): World => ({ ...backend.world(), state });
  return {
    "GET /v1/stacks/{name}/snapshots": async ({ params: { name }, actor }) => {
      requireStackAccess(deps, actor, "stack.snapshots", name);
      const listing = await listRepository(deps, actor, name);
      const { state } = backend.world();
      const snapshots = stackSnapshotsOf(state, requireClusterBackup(state, name), listing, name);
      if (snapshots.length > 0 || servicesOfStack(state, name).length > 0) return snapshots.map(stackSnapshotView);
      throw new DavitError("not_found", `there is no stack '${name}', and no backup of one`, {
        hint: "list the stacks: `davit stack ls`",
      });
    },
    "POST /v1/stacks/{name}/restore": async ({ params: { name }, query, body, actor }) => {
      const { snapshot, fromStack: from = name, allowNewerData: allowsStaying = false } = body;
      requireStackAccess(deps, actor, "stack.restore", name);
      const isAdmin = isAllowed(actor.scopes, "api:admin");
      if (from !== name && !isAdmin)
        throw new DavitError(
          "forbidden",
          `permission denied: only an admin copies the data of another stack, and '${actor.name}' is none`,
          { hint: "ask an admin" },
        );
      const listing = await listRepository(deps, actor, from);
      const command = requestRestore({ stack: name, from, snapshot, listing, isAdmin, allowsStaying, worldOf });
      const { rollback, ...plan } =
        query.dryRun === true
          ? planOf(backend, command)
          : (await mutate(deps, actor, "stack.restore", command, name)).result;
      return { ...plan, rollback: dataRollbackView(backend.world(), rollback) };
    },
  };
}

function listRepository(
  { backend, nodeQueries }: ApiDependencies,
  actor: Actor,
  stack: string,
): Promise<readonly ListedSnapshot[]> {
  requireClusterBackup(backend.world().state, stack);
  return nodeQueries.run(actor, "snapshots of stacks", "", backend.clusterBackups.listing);
}

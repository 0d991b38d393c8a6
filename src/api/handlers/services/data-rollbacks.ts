// Handles the API endpoints for the backup before an update, and for the rollback of a stack with its data.

import { confinementOfScopes, isAllowed } from "#auth/roles.ts";
import type * as contract from "#contract/services/data-rollbacks.ts";
import { DavitError } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { requestDataRollback } from "#core/commands/stacks/data-rollback-request.ts";
import { dataRollbackOf } from "#core/facts/cluster/data-rollbacks.ts";
import { servicesOfStack } from "#core/facts/cluster/deployments.ts";
import type { State, World } from "#core/model/world.ts";
import { type Handlers, mutate, requireStackAccess } from "../../server/bind.ts";
import { planOf } from "../../server/dangers.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { backupWarningsFor, troubleFor } from "../../server/update-backups.ts";
import { dataRollbackView } from "../../views/services/data-rollback-views.ts";

const BACKUP_WAIT_MS = 1_000;

export function dataRollbackHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend } = deps;
  const worldOf = (state: State): World => ({ ...backend.world(), state });
  return {
    "GET /v1/stacks/{name}/update-backup": async ({ params: { name }, actor }) => {
      requireStackAccess(deps, actor, "stack.deploy", name);
      await backend.clusterBackups.waitForUpdateBackup(name, BACKUP_WAIT_MS);
      const attempt = backend.clusterBackups.updateBackupOf(name);
      // A removed stack has no services while its volumes are backed up.
      if (attempt === undefined && servicesOfStack(backend.world().state, name).length === 0)
        throw new DavitError("not_found", `there is no stack '${name}'`, { hint: "list the stacks: `davit stack ls`" });
      if (attempt === undefined) return { stage: "none", doneBytes: 0, totalBytes: 0, warnings: [] };
      const { doneBytes, totalBytes, ageMs, entry, trouble, waitsFor } = attempt;
      const stage = ageMs === undefined ? "running" : entry === undefined ? "failed" : "done";
      return {
        stage,
        doneBytes,
        totalBytes,
        ...optionalField("trouble", troubleFor(actor, trouble)),
        ...optionalField("waitsFor", confinementOfScopes(actor.scopes) === undefined ? waitsFor : undefined),
        warnings: backupWarningsFor(actor, entry),
      };
    },
    "POST /v1/stacks/{name}/data-rollback": async ({ params: { name }, query, body, actor }) => {
      const { include = [], snapshot, allowNewerData = false, backup } = body;
      requireStackAccess(deps, actor, "stack.rollback_data", name);
      if (include.length > 0 && !isAllowed(actor.scopes, "api:admin"))
        throw new DavitError(
          "forbidden",
          `permission denied: only an admin returns a folder of a host, and '${actor.name}' is none`,
          {
            hint: "leave out --include, or ask an admin",
          },
        );
      const isDryRun = query.dryRun === true;
      const command = requestDataRollback({
        stack: name,
        include,
        snapshot,
        backupId: backup,
        allowsStaying: allowNewerData,
        worldOf,
      });
      const { rollback, ...plan } = isDryRun
        ? planOf(backend, command)
        : (await mutate(deps, actor, "stack.rollback_data", command, name)).result;
      return { ...plan, rollback: dataRollbackView(backend.world(), rollback) };
    },
    "GET /v1/stacks/{name}/data-rollback": ({ params: { name } }) => {
      const rollback = dataRollbackOf(backend.world().state, name);
      if (rollback !== undefined) return dataRollbackView(backend.world(), rollback);
      throw new DavitError("not_found", `the data of the stack '${name}' has not been rolled back`);
    },
  };
}

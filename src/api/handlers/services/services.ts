// Handles the API endpoints for services.

import { isAllowed } from "#auth/roles.ts";
import type { ServiceRequest, ServiceView } from "#contract/services/services.ts";
import type * as contract from "#contract/services/services.ts";
import { optionalField } from "#core/base/optional-field.ts";
import type { Command } from "#core/commands/base/command.ts";
import { resolveService } from "#core/commands/base/resolve.ts";
import { editedFileWarnings } from "#core/commands/checks/check-edited-files.ts";
import {
  removeService,
  restartService,
  rollbackService,
  scaleService,
  updateService,
  alreadyBackNote,
} from "#core/commands/services/services.ts";
import { startService, stopService } from "#core/commands/services/stop-start.ts";
import { deployOneService } from "#core/commands/stacks/deploy-one-service.ts";
import type { DeployResult } from "#core/commands/stacks/deploy-stack.ts";
import { withLifetime } from "#core/commands/stacks/previews.ts";
import { keptReplicaDataWarnings } from "#core/commands/volumes/kept-volumes.ts";
import { dataRollbackAdvice, newerDataWarning } from "#core/facts/cluster/update-backups.ts";
import { currentVersion, specOf } from "#core/facts/services/current-version.ts";
import { isDesiredOrNotTerminated } from "#core/facts/services/tasks.ts";
import { rollbackWarnings } from "#core/facts/stacks/rollback-warnings.ts";
import type { Service } from "#core/model/records.ts";
import { type Handlers, mutate, requireStackAccess } from "../../server/bind.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { compareTasks, taskView } from "../../views/base/task-views.ts";
import { explainView } from "../../views/services/explain.ts";
import { isAboutToBeRemoved } from "../../views/services/progress.ts";
import { redactService } from "../../views/services/redact.ts";
import {
  endpointsView,
  serviceDetailView,
  serviceView,
  serviceViews,
  summarizeService,
  tasksOf,
} from "../../views/services/service-views.ts";
import { withImageDigests } from "../images/image-digests.ts";
import { withImagePaths } from "../images/image-paths.ts";
import { logStream } from "../logs/log-stream.ts";
import { withCurrentListeners } from "./current-listeners.ts";
import { withSharedDatabases } from "./shared-databases.ts";

export function serviceHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  return { ...readHandlers(deps), ...writeHandlers(deps), ...wholeSpecHandlers(deps) };
}

function findService({ backend }: ApiDependencies, ref: string): Service {
  return resolveService(backend.world().state, ref);
}

function toView({ backend }: ApiDependencies, service: Service): ServiceView {
  const world = backend.world();
  return serviceView(world, backend.nowMs(), summarizeService(world, service, tasksOf(world, service.id)));
}

/** Checks that the caller may change the service, and returns its id. */
function authorizeService(deps: ApiDependencies, actor: Actor, action: string, ref: string): string {
  const service = findService(deps, ref);
  requireStackAccess(deps, actor, action, service.stack);
  return service.id;
}

function readHandlers(deps: ApiDependencies) {
  const { backend } = deps;

  return {
    "GET /v1/services": ({ query }) => {
      const world = backend.world();
      return serviceViews(world, backend.nowMs(), query.stack).filter(({ id }) => !isAboutToBeRemoved(world, id));
    },
    "GET /v1/services/{ref}": ({ params, actor }) => {
      const service = findService(deps, params.ref);
      const view = serviceDetailView(backend.world(), backend.nowMs(), service);
      if (isAllowed(actor.scopes, "api:deploy", service.stack)) return view;
      // The view's hashes are replaced with keyed digests, computed like the ID of a secret's value. No real secret can
      // have the name used here, so nobody can make the cluster compute these digests for values of their choice.
      return redactService(view, (hash) => backend.encryptSecret(`hashes of ${service.id}`, Buffer.from(hash)).id);
    },
    "GET /v1/services/{ref}/tasks": ({ params, query }) => {
      const world = backend.world();
      const tasks = tasksOf(world, findService(deps, params.ref).id).filter(
        (task) => query.all === true || isDesiredOrNotTerminated(world.state, task),
      );
      return tasks.map((task) => taskView(world, task)).sort(compareTasks);
    },
    "GET /v1/services/{ref}/endpoints": ({ params }) => {
      const service = findService(deps, params.ref);
      const { state } = backend.world();
      return endpointsView(state, service, tasksOf(backend.world(), service.id));
    },
    "GET /v1/services/{ref}/explain": ({ params }) =>
      explainView(backend.world(), backend.nowMs(), findService(deps, params.ref)),
    "GET /v1/logs": ({ query: { stack, services, ...query }, actor }) =>
      logStream(deps, actor, query, {
        ...optionalField("stack", stack),
        ...optionalField("serviceRefs", services?.split(",")),
      }),
    "GET /v1/services/{ref}/logs": ({ params, query, actor }) =>
      logStream(deps, actor, query, { serviceRefs: [params.ref] }),
  } satisfies Partial<Handlers<typeof contract>>;
}

function writeHandlers(deps: ApiDependencies) {
  return {
    "POST /v1/services/{ref}/scale": async ({ params, query, body, actor, ifMatch }) => {
      const ref = authorizeService(deps, actor, "service.scale", params.ref);
      const { state } = deps.backend.world();
      // The warnings are about the data of earlier, removed volumes with the same names. They are computed before the
      // commit, because the new replicas get their volumes right after the commit.
      const warnings = keptReplicaDataWarnings(state, specOf(state, findService(deps, ref)), body.replicas);
      const command = scaleService({ ref, ifMatch, replicas: body.replicas });
      const checked = await withSharedDatabases(deps.backend, command, query, [findService(deps, ref).name]);
      const { result } = await mutate(deps, actor, "service.scale", checked);
      return { ...toView(deps, result), ...(warnings.length > 0 && { warnings }) };
    },
    "POST /v1/services/{ref}/update": async ({ params, query, body, actor, ifMatch }) => {
      const ref = authorizeService(deps, actor, "service.update", params.ref);
      const { command } = await withImageDigests(deps.backend, updateService({ ref, ifMatch, patch: body }));
      const checked = await withSharedDatabases(deps.backend, await withImagePaths(deps.backend, command), query, [
        findService(deps, ref).name,
      ]);
      return toView(deps, (await mutate(deps, actor, "service.update", checked)).result);
    },
    "POST /v1/services/{ref}/rollback": async ({ params, body, actor, ifMatch }) => {
      const ref = authorizeService(deps, actor, "service.rollback", params.ref);
      const service = findService(deps, ref);
      const before = specOf(deps.backend.world().state, service);
      const undo = dataRollbackAdvice(deps.backend.world().state, service.stack);
      const command = rollbackService({ ref, ifMatch, targetVersion: body.to });
      const { result } = await mutate(deps, actor, "service.rollback", command);
      const { state } = deps.backend.world();
      const warnings = [
        ...(service.version === result.version ? [alreadyBackNote(result)] : []),
        ...rollbackWarnings(before, currentVersion(state, result).spec),
        ...editedFileWarnings(state, [result]),
        ...(undo === undefined ? [] : [newerDataWarning(undo)]),
      ];
      return { ...toView(deps, result), ...(warnings.length > 0 && { warnings }) };
    },
    "POST /v1/services/{ref}/restart": async ({ params, actor, ifMatch }) => {
      const ref = authorizeService(deps, actor, "service.restart", params.ref);
      const { command } = await withImageDigests(deps.backend, restartService({ ref, ifMatch }));
      return toView(deps, (await mutate(deps, actor, "service.restart", command)).result);
    },
    "POST /v1/services/{ref}/stop": async ({ params, actor, ifMatch }) => {
      const ref = authorizeService(deps, actor, "service.stop", params.ref);
      return toView(deps, (await mutate(deps, actor, "service.stop", stopService({ ref, ifMatch }))).result);
    },
    "POST /v1/services/{ref}/start": async ({ params, actor, ifMatch }) => {
      const ref = authorizeService(deps, actor, "service.start", params.ref);
      return toView(deps, (await mutate(deps, actor, "service.start", startService({ ref, ifMatch }))).result);
    },
    "DELETE /v1/services/{ref}": async ({ params, actor, ifMatch }) => {
      const ref = authorizeService(deps, actor, "service.remove", params.ref);
      const viewBeforeRemoval = toView(deps, findService(deps, ref));
      await mutate(deps, actor, "service.remove", removeService({ ref, ifMatch }));
      return viewBeforeRemoval;
    },
  } satisfies Partial<Handlers<typeof contract>>;
}

function wholeSpecHandlers(deps: ApiDependencies) {
  const apply = async (
    actor: Actor,
    action: string,
    request: ServiceRequest,
    change: Command<DeployResult>,
    query: { readonly pull?: boolean | undefined; readonly allowSharedDatabase?: boolean | undefined },
  ) => {
    const { spec, volumes = [] } = request;
    requireStackAccess(deps, actor, action, spec.stack);
    // If the stack is a preview (a stack with an expiry time), a new service expires together with the stack.
    const withExpiry =
      spec.stack === undefined ? change : withLifetime({ name: spec.stack, volumes }, undefined, change);
    const command = await withCurrentListeners(deps.backend, [spec], withExpiry);
    const resolved = await withImageDigests(deps.backend, command, { pull: query.pull });
    const checked = await withSharedDatabases(
      deps.backend,
      await withImagePaths(deps.backend, resolved.command),
      query,
      [spec.name],
    );
    const { result } = await mutate(deps, actor, action, checked, spec.name);
    const warnings = [...result.warnings, ...resolved.warnings];
    return { ...toView(deps, findService(deps, spec.name)), ...(warnings.length > 0 && { warnings }) };
  };
  return {
    "POST /v1/services": ({ query, body, actor }) =>
      apply(actor, "service.create", body, deployOneService(body), query),
    "PUT /v1/services/{ref}": ({ params, query, body, actor, ifMatch }) => {
      const ref = authorizeService(deps, actor, "service.update", params.ref);
      const command = deployOneService(body, { ref, ifMatch, force: query.force === true });
      return apply(actor, "service.update", body, command, query);
    },
  } satisfies Partial<Handlers<typeof contract>>;
}

// Handles the API endpoints for stacks and builds their views. A stack's view is aggregated from the views of its
// services.

import type { ServiceView } from "#contract/services/services.ts";
import type { DeployView, StackView } from "#contract/services/stacks.ts";
import type * as contract from "#contract/services/stacks.ts";
import { DavitError, DiskFullError } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import type { IfMatch } from "#core/commands/base/change-set.ts";
import { type Command, unchanged } from "#core/commands/base/command.ts";
import { ifStackUnchanged, stackIndex } from "#core/commands/base/if-match.ts";
import { deployPartOfStack, deployStack, removeStack } from "#core/commands/stacks/deploy-stack.ts";
import { type Lifetime, previewExpiries, withLifetime } from "#core/commands/stacks/previews.ts";
import { hasAssets } from "#core/commands/stacks/previous-files.ts";
import { recordedProjectOf, withProject } from "#core/commands/stacks/record-project.ts";
import { rollbackStack } from "#core/commands/stacks/rollback-stack.ts";
import { isDesiredOrNotTerminated } from "#core/facts/services/tasks.ts";
import type { SecretValue } from "#core/model/access/secret.ts";
import type { RolloutState } from "#core/model/services/rollout.ts";
import { hasAllBlobs } from "#images/config.ts";
import type { MutationResult } from "../../backend/backend.ts";
import { type Handlers, mutate, requireStackAccess } from "../../server/bind.ts";
import type { Actor } from "../../server/context.ts";
import { planOf } from "../../server/dangers.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { compareTasks, taskView } from "../../views/base/task-views.ts";
import { toIsoTime } from "../../views/base/view-helpers.ts";
import { deploymentViews } from "../../views/services/deployment-views.ts";
import { serviceViews } from "../../views/services/service-views.ts";
import { withUpdateOrders } from "../../views/services/update-orders.ts";
import { encryptSecrets } from "../access/secrets.ts";
import { withImageDigests } from "../images/image-digests.ts";
import { withImagePaths } from "../images/image-paths.ts";
import { withExistingData } from "../volumes/existing-data.ts";
import { withCurrentListeners } from "./current-listeners.ts";
import { withSharedDatabases } from "./shared-databases.ts";
import { encryptComposeFile } from "./stack-export.ts";

export function stackHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend } = deps;
  // The stack's index is its ETag: a number that changes whenever one of its services, networks or volumes changes.
  const currentEtagOf = (name: string): number | undefined =>
    backend.dryRun((state, { hash }) => unchanged(stackIndex(state, name, hash)))?.index;

  return {
    "GET /v1/stacks": () =>
      stackViews(serviceViews(backend.world(), backend.nowMs()), previewExpiries(backend.world().state)),
    "GET /v1/stacks/{name}": ({ params: { name } }) => {
      const world = backend.world();
      const services = serviceViews(world, backend.nowMs(), name);
      if (services.length === 0)
        throw new DavitError("not_found", `there is no stack '${name}'`, {
          hint: "list the stacks: `davit stack ls`",
        });
      const ids = new Set(services.map((service) => service.id));
      const tasks = [...world.state.task.values()].filter(
        (task) => ids.has(task.serviceId) && isDesiredOrNotTerminated(world.state, task),
      );
      return {
        stack: stackView(name, services, previewExpiries(world.state).get(name)),
        services,
        tasks: tasks.map((task) => taskView(world, task)).sort(compareTasks),
        index: currentEtagOf(name) ?? 0,
      };
    },
    "GET /v1/stacks/{name}/project": ({ params: { name } }) => {
      const project = recordedProjectOf(backend.world().state, name);
      if (project !== undefined) return project;
      throw new DavitError("not_found", `no project is recorded for the stack '${name}'`, {
        hint: "`davit deploy records it`",
      });
    },
    "GET /v1/stacks/{name}/deployments": ({ params: { name } }) => {
      const deployments = deploymentViews(backend.world().state, name);
      if (deployments.length > 0) return deployments;
      throw new DavitError("not_found", `there is no stack '${name}'`, { hint: "list the stacks: `davit stack ls`" });
    },
    "PUT /v1/stacks/{name}": deployHandler(deps, currentEtagOf),
    "POST /v1/stacks/{name}/rollback": async ({ params: { name }, query, actor, ifMatch }) => {
      const dryRun = query.dryRun === true;
      const index = dryRun ? currentEtagOf(name) : undefined;
      const plan = await rollBack(deps, actor, name, { ifMatch, dryRun, all: query.all === true });
      return { ...plan, ...optionalField("index", index) };
    },
    "DELETE /v1/stacks/{name}": async ({ params: { name }, query, actor, ifMatch }) => {
      requireStackAccess(deps, actor, "stack.remove", name);
      const input = { name, volumes: query.volumes ?? false, keptVolumes: query.keepVolumes?.split(",") ?? [] };
      const command = ifStackUnchanged(name, ifMatch, removeStack(input));
      if (query.dryRun === true) return { ...planOf(backend, command), revision: backend.revision(), dryRun: true };
      const { result, revision } = await mutate(deps, actor, "stack.remove", command, name);
      return { ...result, revision, dryRun: false };
    },
  };
}

function deployHandler(
  deps: ApiDependencies,
  currentEtagOf: (name: string) => number | undefined,
): Handlers<typeof contract>["PUT /v1/stacks/{name}"] {
  const { backend } = deps;
  return async ({ params, query, body, actor, ifMatch }) => {
    const { name } = params;
    if (body.name !== name)
      throw new DavitError("invalid_input", `cannot deploy ${name}: the specification names stack '${body.name}'`);
    requireStackAccess(deps, actor, "stack.deploy", name);
    const { secrets = [], source, project: _project, inputs: _inputs, composeFile: file, ...spec } = body;
    const composeFile = file && encryptComposeFile(backend, name, file);
    const values = encryptSecrets(backend, `deploy ${name}`, secrets);
    const deploy =
      query.partial === true
        ? deployPartOfStack(spec, values)
        : deployStack(spec, values, query.keepServices?.split(","));
    const isDryRun = query.dryRun === true;
    const incompleteImages = new Set(spec.services.some(hasAssets) ? await findIncompleteImages(deps, name) : []);
    const guardedDeploy = ifStackUnchanged(
      name,
      ifMatch,
      withLifetime(
        spec,
        lifetimeOf(query.expiresIn),
        withProject(body, query.partial === true, (state, context) =>
          deploy(state, { ...context, source, incompleteImages, isDryRun }),
        ),
      ),
    );
    const { command: resolved, warnings: imageWarnings } = await withImageDigests(
      backend,
      await withCurrentListeners(backend, spec.services, withUpdateOrders(backend.world(), guardedDeploy), isDryRun),
      { pull: query.pull, isDeployment: true },
    );
    const { command: placed, warnings: dataWarnings } = await withExistingData(deps, actor, resolved, isDryRun);
    const names = spec.services.map((service) => service.name);
    const command = await withSharedDatabases(backend, await withImagePaths(backend, placed), query, names);
    const warnings = [...imageWarnings, ...dataWarnings];
    if (isDryRun) {
      const {
        index: _indexAfterDeploy,
        expiresAtMs,
        ...planned
      } = planOf(backend, withComposeFile(command, composeFile));
      return {
        ...planned,
        warnings: [...planned.warnings, ...warnings],
        ...expiryField(expiresAtMs),
        ...optionalField("index", currentEtagOf(name)),
        revision: backend.revision(),
        dryRun: true,
      };
    }
    const { result, revision } = await commitDeployment(deps, actor, name, command, composeFile);
    const { expiresAtMs, ...deployed } = { ...result, warnings: [...result.warnings, ...warnings] };
    return { ...deployed, ...expiryField(expiresAtMs), revision, dryRun: false };
  };
}

function withComposeFile<Result>(command: Command<Result>, composeFile: SecretValue | undefined): Command<Result> {
  return (state, context) => command(state, { ...context, composeFile });
}

/** On a full disk, an owner frees space by a deployment that only removes. Its file cannot use the disk's reserve. */
async function commitDeployment<Result extends { readonly warnings: readonly string[] }>(
  deps: ApiDependencies,
  actor: Actor,
  stack: string,
  command: Command<Result>,
  composeFile: SecretValue | undefined,
): Promise<Pick<MutationResult<Result>, "result" | "revision">> {
  try {
    return await mutate(deps, actor, "stack.deploy", withComposeFile(command, composeFile), stack);
  } catch (error) {
    if (!(error instanceof DiskFullError) || composeFile === undefined) throw error;
    const { result, revision } = await mutate(deps, actor, "stack.deploy", command, stack);
    const warning =
      "the coordinator's disk is full, so the cluster has not kept this Compose file for an export. When there is space, run `davit deploy` again";
    return { result: { ...result, warnings: [...result.warnings, warning] }, revision };
  }
}

async function findIncompleteImages({ backend }: ApiDependencies, stack: string): Promise<readonly string[]> {
  const images = [...backend.world().state.image.values()].filter((image) => image.stack === stack);
  const areComplete = await Promise.all(images.map((image) => hasAllBlobs(backend.blobs, image)));
  return images.filter((_, index) => areComplete[index] !== true).map(({ reference }) => reference);
}

async function rollBack(
  deps: ApiDependencies,
  actor: Actor,
  name: string,
  { ifMatch, dryRun, all }: { readonly ifMatch: IfMatch | undefined; readonly dryRun: boolean; readonly all: boolean },
): Promise<DeployView> {
  requireStackAccess(deps, actor, "stack.rollback", name);
  const command = ifStackUnchanged(name, ifMatch, withUpdateOrders(deps.backend.world(), rollbackStack(name, all)));
  const { result, revision } = dryRun
    ? { result: planOf(deps.backend, command), revision: deps.backend.revision() }
    : await mutate(deps, actor, "stack.rollback", command, name);
  const { returnsTo, index: _index, ...plan } = result;
  return {
    ...plan,
    revision,
    dryRun,
    returnsTo: { number: returnsTo.number, createdAt: toIsoTime(returnsTo.createdAtMs) },
  };
}

function expiryField(expiresAtMs: number | undefined): Pick<StackView, "expiresAt"> {
  return expiresAtMs === undefined ? {} : { expiresAt: toIsoTime(expiresAtMs) };
}

function lifetimeOf(expiresIn: string | undefined): Lifetime {
  return expiresIn === undefined || expiresIn === "never" ? expiresIn : Number(expiresIn) * 1_000;
}

/** Returns all stacks that have services, sorted by name. */
function stackViews(services: readonly ServiceView[], expiries: ReadonlyMap<string, number>): readonly StackView[] {
  const stacks = Map.groupBy(
    services.filter((service) => service.stack !== undefined),
    (service) => service.stack ?? "",
  );
  return [...stacks]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([name, stackServices]) => stackView(name, stackServices, expiries.get(name)));
}

/**
 * The states of a rollout that is in progress. "trial" is the canary or blue-green phase in which new tasks run beside
 * the old tasks.
 */
const ROLLOUT_IN_PROGRESS_STATES: ReadonlySet<RolloutState | undefined> = new Set([
  "trial",
  "updating",
  "rolling_back",
] as const);

/** Aggregates the views of a stack's services. */
function stackView(name: string, services: readonly ServiceView[], expiresAtMs: number | undefined): StackView {
  const isConverged = (service: ServiceView): boolean =>
    service.healthy + (service.problem === undefined ? (service.completed ?? 0) : 0) === service.desired &&
    !ROLLOUT_IN_PROGRESS_STATES.has(service.rolloutState);
  /** A paused update counts as waiting, because it needs a user's action. */
  const isWaiting = ({ waiting, rolloutState }: ServiceView): boolean =>
    waiting.length > 0 || rolloutState === "paused";
  const sum = (getCount: (service: ServiceView) => number): number =>
    services.reduce((total, service) => total + getCount(service), 0);
  const state = services.some(isWaiting) ? "waiting" : services.every(isConverged) ? "healthy" : "converging";
  const completed = sum((service) => service.completed ?? 0);
  const stopped = services.filter((service) => service.stopped === true).length;
  return {
    name,
    services: services.length,
    desired: sum((service) => service.desired),
    healthy: sum((service) => service.healthy),
    ...(completed === 0 ? {} : { completed }),
    ...(stopped === 0 ? {} : { stopped }),
    state,
    ...(services.some(({ stackAsleep }) => stackAsleep) && { asleep: true as const }),
    ...expiryField(expiresAtMs),
  };
}

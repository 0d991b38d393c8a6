// Handles the Docker API's requests for services.

import type { ServiceDetailView, ServiceView } from "#contract/services/services.ts";
import { deepEqual } from "#core/base/canonical.ts";
import { DavitError } from "#core/base/errors.ts";
import { registryOf } from "#core/model/access/registry-key.ts";
import { isJobMode, type ServiceSpec } from "#core/model/services/service-spec.ts";
import { unlessMissing } from "./cluster-reader.ts";
import { PULL_DIGEST } from "./conventions.ts";
import { applyFilters, type FilterRules, hasLabel, parseFilters, parseJson } from "./filters.ts";
import { volumesOf } from "./from-swarm-mounts.ts";
import { fromSwarmSpec, wantsPull } from "./from-swarm.ts";
import { created, type DockerRequest, empty, findObject, type Handlers, isSet, versionOf } from "./handler.ts";
import { mergeSwarmSpec } from "./merge.ts";
import { readServiceSpec } from "./request-shapes.ts";
import { invalidField, isRecord, unsupported } from "./shapes.ts";
import type { SwarmService, SwarmServiceSpec } from "./swarm-types.ts";
import { toServiceStatus, toSwarmService } from "./views.ts";

/** These filters need no specification, so they are applied first. */
const VIEW_FILTERS: FilterRules<ServiceView> = {
  id: ({ id }, value) => id.startsWith(value),
  name: ({ name }, value) => name.startsWith(value),
  mode: ({ mode }, value) => mode.kind === value,
  runtime: (_view, value) => value === "container",
};

export const SERVICE_HANDLERS: Handlers = {
  "GET /services": listServices,
  "GET /services/{ref}": async (request) => {
    const view = findObject("service", await request.cluster.services(), request.ref);
    const [service] = await toSwarmServices(request, [view]);
    if (service === undefined) throw new DavitError("not_found", `service ${request.ref} not found`);
    return Response.json(service);
  },
  "POST /services/create": createService,
  "POST /services/{ref}/update": updateService,
  "DELETE /services/{ref}": async (request) => {
    await request.client("DELETE /v1/services/{ref}", { ref: (await readService(request)).id });
    return empty(200);
  },
  "GET /distribution/{ref}/json": () => Response.json({ Descriptor: { digest: PULL_DIGEST }, Platforms: [] }),
};

async function listServices(request: DockerRequest): Promise<Response> {
  const { client, cluster, query } = request;
  const filters = parseFilters(query, [...Object.keys(VIEW_FILTERS), "label"]);
  const views = applyFilters(await cluster.services(), filters, VIEW_FILTERS);
  const services = applyFilters(await toSwarmServices(request, views), filters, {
    label: ({ Spec }, value) => hasLabel(Spec.Labels, value),
  });
  if (!isSet(query, "status")) return Response.json(services);
  const jobs = views.some(({ mode }) => isJobMode(mode)) ? await client("GET /v1/jobs") : [];
  const statuses = new Map(
    views.map((view) => {
      const job = jobs.find(({ id }) => id === view.id);
      return [view.id, toServiceStatus(view, job)];
    }),
  );
  return Response.json(services.map((service) => ({ ...service, ServiceStatus: statuses.get(service.ID) })));
}

async function toSwarmServices(request: DockerRequest, views: readonly ServiceView[]): Promise<SwarmService[]> {
  const specsById = await request.cluster.specsOf(
    views,
    ({ id }) => id,
    (specs, view) => specs.index === view.index,
  );
  return views.flatMap((view) => {
    const specs = specsById.get(view.id);
    return specs === undefined ? [] : toSwarmService(view, specs, request.knowsNewFields);
  });
}

export async function readService({ client, ref }: DockerRequest): Promise<ServiceDetailView> {
  const service = await unlessMissing(client("GET /v1/services/{ref}", { ref }));
  if (service === undefined) throw new DavitError("not_found", `service ${ref.slice(0, 255)} not found`);
  return service;
}

async function createService(request: DockerRequest): Promise<Response> {
  const given = readServiceSpec(await request.readBody());
  const swarm = { ...given, Name: given.Name || `service-${request.randomName()}` };
  const spec = fromSwarmSpec(swarm, await request.cluster.references());
  const loginWarnings = await checkRegistryLogin(request, spec);
  const service = await request.client("POST /v1/services", { body: bodyOf(spec, swarm), pull: wantsPull(swarm) });
  return created({ ID: service.id, Warnings: [...loginWarnings, ...(service.warnings ?? [])] });
}

async function updateService(request: DockerRequest): Promise<Response> {
  const { client, cluster, query, knowsNewFields } = request;
  const options = { ifMatch: versionOf(query) };
  const rollback = query.get("rollback") || "none";
  if (rollback !== "none" && rollback !== "previous") throw invalidField("the parameter rollback", "must be previous");
  const swarm = readServiceSpec(await request.readBody());
  const { id: ref, spec: current, stopped } = await readService(request);
  const answer = (...warnings: (readonly string[] | undefined)[]): Response =>
    Response.json({ Warnings: warnings.flatMap((list) => list ?? []) });
  if (rollback === "previous")
    return answer((await client("POST /v1/services/{ref}/rollback", { ref, body: {} }, options)).warnings);
  const context = { ...(await cluster.references()), knowsNewFields };
  const spec = mergeSwarmSpec(current, { ...swarm, Name: swarm.Name || current.name }, context);
  const loginWarnings = await checkRegistryLogin(request, spec);
  // davit always reports ForceUpdate as 0. So any other value means that the client asks for new tasks.
  const force = Boolean(swarm.TaskTemplate?.ForceUpdate) || changesCompletions(current, spec);
  const pull = wantsPull(swarm);
  const isScaling = current.mode.kind === "replicated" && (stopped === true || !deepEqual(current.mode, spec.mode));
  // If only the replica count changes, use the scale route. A full update would switch to the newest values of the
  // secrets, but after a rollback the service must keep its earlier values.
  if (
    isScaling &&
    spec.mode.kind === "replicated" &&
    !force &&
    !pull &&
    deepEqual({ ...current, mode: spec.mode }, spec)
  ) {
    const body = { replicas: spec.mode.replicas };
    return answer(loginWarnings, (await client("POST /v1/services/{ref}/scale", { ref, body }, options)).warnings);
  }
  const input = { ref, body: bodyOf(spec, swarm), force };
  try {
    return answer(loginWarnings, (await client("PUT /v1/services/{ref}", { ...input, pull }, options)).warnings);
  } catch (error) {
    // As in Swarm, a registry that cannot be reached causes only a warning.
    if (!pull || !(error instanceof DavitError) || error.code !== "unavailable") throw error;
    const { warnings } = await client("PUT /v1/services/{ref}", input, options);
    const { image } = spec.template.container;
    return answer(loginWarnings, warnings, [`cannot look for a newer ${image}, so ${spec.name} keeps its image`]);
  }
}

/** The docker command waits for the new number of completions, which only a new run of the job can reach. */
function changesCompletions({ mode: before }: ServiceSpec, { mode: after }: ServiceSpec): boolean {
  return before.kind === "replicated-job" && after.kind === before.kind && after.completions !== before.completions;
}

function bodyOf(spec: ServiceSpec, swarm: SwarmServiceSpec) {
  return { spec, volumes: volumesOf(swarm.TaskTemplate?.ContainerSpec ?? {}, spec.name, spec.stack) };
}

/**
 * `--with-registry-auth` sends the user's login. Nodes use the cluster's login instead, so this function throws if the
 * cluster has none for the registry.
 */
async function checkRegistryLogin({ client, headers }: DockerRequest, spec: ServiceSpec): Promise<readonly string[]> {
  const encoded = headers.get("x-registry-auth");
  const login = encoded ? parseJson(Buffer.from(encoded, "base64url").toString(), "X-Registry-Auth") : undefined;
  if (!isRecord(login) || !["password", "auth", "identitytoken", "registrytoken"].some((key) => Boolean(login[key])))
    return [];
  const registry = registryOf(spec.template.container.image);
  // A confined token (one that sees only its own stacks) cannot list the logins.
  const logins = await client("GET /v1/registries").catch((error: unknown) => {
    if (error instanceof DavitError && error.code === "forbidden") return undefined;
    throw error;
  });
  if (logins?.every(({ host }) => host !== registry) === true)
    throw unsupported(
      `--with-registry-auth for ${registry}, because the cluster has no login for it`,
      `save one with \`davit registry login ${registry}\`, or leave out the flag if the image is public`,
    );
  return [`nodes pull from ${registry} with the cluster's login, not with yours`];
}

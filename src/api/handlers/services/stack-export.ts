// Handles the API endpoints that return a stack as a Compose project, and encrypts the file that a deployment keeps.

import { isAllowed } from "#auth/roles.ts";
import { MAX_COMPOSE_FILE_BYTES } from "#contract/base/constants.ts";
import type { ComposeFile } from "#contract/services/service-spec.ts";
import type * as contract from "#contract/services/stack-export.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { jsonBytes } from "#core/base/sizes.ts";
import { eventOf, outcomeOf } from "#core/commands/base/command.ts";
import type { StackData, StackExport } from "#core/commands/stacks/describe-export.ts";
import { checkNodeCanCopy } from "#core/commands/volumes/volume-transfers.ts";
import type { SecretValue } from "#core/model/access/secret.ts";
import { nodeSupports } from "#core/model/features.ts";
import type { Node } from "#core/model/records.ts";
import { shortReference } from "#core/model/services/image.ts";
import { withholdEndUntilSuccess } from "#core/volumes/tar-validation.ts";
import { hasAllBlobs } from "#images/config.ts";
import { writeArchive } from "#images/write-archive.ts";
import type { Backend } from "../../backend/backend.ts";
import { ARCHIVE_HEADERS, archiveResponse } from "../../server/archive-response.ts";
import { type Handlers, requireStackAccess, writeAuditEntry } from "../../server/bind.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";

export function encryptComposeFile(backend: Backend, stack: string, file: ComposeFile): SecretValue {
  if (jsonBytes(file) > MAX_COMPOSE_FILE_BYTES)
    throw new DavitError(
      "too_large",
      `cannot deploy ${stack}: composeFile is larger than ${MAX_COMPOSE_FILE_BYTES / 1_048_576} MiB`,
      { hint: "leave it out" },
    );
  // No secret can have this name, so no secret shares the value's ID.
  return backend.encryptSecret(`Compose file of ${stack}`, Buffer.from(JSON.stringify(file)));
}

export function stackExportHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend, nodeStreamLimits } = deps;
  return {
    "GET /v1/stacks/{name}/export": async ({ params: { name }, actor }) => {
      const { images: _images, data, ...project } = readExport(deps, actor, name);
      await writeAuditEntry(deps, actor, "stack.export", name, "its Compose project");
      const views = data.map(({ source: _source, nodeId: _id, volume: _volume, mayPause: _mayPause, ...view }) => view);
      return { ...project, data: views };
    },
    "GET /v1/stacks/{name}/export/image": async ({ params: { name }, query: { reference }, actor, c }) => {
      const image = readExport(deps, actor, name).images.find((one) => one.reference === reference);
      if (image === undefined || !(await hasAllBlobs(backend.blobs, image)))
        throw new DavitError("not_found", `the coordinator does not have ${shortReference(reference)} for ${name}`, {
          hint: "deploy the stack again, which sends its folders and, with --build, its images",
        });
      if (c.req.method === "HEAD") return new Response(null, { headers: ARCHIVE_HEADERS });
      await writeAuditEntry(deps, actor, "stack.export", name, shortReference(reference));
      return await archiveResponse(deps, actor, writeArchive(reference, image, backend.blobs, 0));
    },
    "GET /v1/stacks/{name}/export/data": async ({ params: { name }, query, actor, c }) => {
      const data = readExport(deps, actor, name).data.find((one) => one.name === query.data && one.node === query.node);
      if (data === undefined)
        throw new DavitError("not_found", `${name} has no data '${query.data}' on ${query.node}`, {
          hint: "if the stack has just changed, export it again",
        });
      const node = await requireReadable(backend, data);
      if (c.req.method === "HEAD") return new Response(null, { headers: ARCHIVE_HEADERS });
      await writeAuditEntry(deps, actor, "stack.export", name, `${data.name} from ${node.name}`);
      const chunks = withholdEndUntilSuccess(readAtOneMoment(backend, name, node, data));
      return await archiveResponse(deps, actor, chunks, nodeStreamLimits.acquire(actor, node));
    },
  };
}

/** A task can replace a host's folder by a link to any other, and the agent reads as root. */
function readExport(deps: ApiDependencies, actor: Actor, stack: string): StackExport {
  requireStackAccess(deps, actor, "stack.export", stack);
  const exported = deps.backend.exportStack(stack);
  if (isAllowed(actor.scopes, "api:admin")) return exported;
  const data = exported.data.map((one) =>
    one.kind === "host_folder" ? { leftOutBecause: "only an admin can export a host's folder", ...one } : one,
  );
  return { ...exported, data };
}

/** Throws `not_supported` for data that no later attempt would get. */
async function requireReadable(backend: Backend, data: StackData): Promise<Node> {
  if (data.leftOutBecause !== undefined) throw new DavitError("not_supported", data.leftOutBecause);
  const world = backend.world();
  const node = world.state.node.get(data.nodeId ?? "");
  const prefix = `cannot export ${data.name}`;
  if (node === undefined)
    throw new DavitError("conflict", `${prefix}: its node was removed`, { hint: "see `davit status`" });
  checkNodeCanCopy(world, node, prefix);
  if (data.kind !== "host_folder") return node;
  if (!nodeSupports(world.state, node.id, "stackExports"))
    throw new DavitError("conflict", `${prefix}: the agent of ${node.name} is too old`, {
      hint: "run `davit upgrade`",
    });
  if ((await backend.findData(node.id, [data.source])).get(data.source)?.directory === undefined)
    throw new DavitError("not_supported", "it is not a folder");
  return node;
}

/** A response that has started cannot carry an error, so the reason for its end is recorded as an event. */
async function* readAtOneMoment(
  backend: Backend,
  stack: string,
  node: Node,
  data: StackData,
): AsyncGenerator<Uint8Array, void> {
  try {
    const liveReason = yield* backend.readStackData(node.id, data);
    if (liveReason !== undefined)
      throw new DavitError("conflict", `the archive would not be crash-consistent, because ${liveReason}`);
  } catch (error) {
    if (error instanceof DavitError && error.code === "forbidden") throw error;
    const message = `cannot export ${data.name}: ${reasonOf(error)}`;
    const event = eventOf("stack.export_failed", { id: stack, name: stack }, message);
    await backend.mutate(() => outcomeOf(undefined, [], [event])).catch(() => undefined);
    throw error;
  }
}

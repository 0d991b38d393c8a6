// Handles the API endpoints that return a stack as a Compose project, and encrypts the file that a deployment keeps.

import { isAllowed } from "#auth/roles.ts";
import { MAX_COMPOSE_FILE_BYTES } from "#contract/base/constants.ts";
import type { ComposeFile } from "#contract/services/service-spec.ts";
import type * as contract from "#contract/services/stack-export.ts";
import { DavitError } from "#core/base/errors.ts";
import { jsonBytes } from "#core/base/sizes.ts";
import type { ReadableData, StackData, StackExport } from "#core/commands/stacks/describe-export.ts";
import { checkNodeCanCopy } from "#core/commands/volumes/volume-transfers.ts";
import type { SecretValue } from "#core/model/access/secret.ts";
import { nodeSupports } from "#core/model/features.ts";
import { shortReference } from "#core/model/services/image.ts";
import { hasAllBlobs } from "#images/config.ts";
import { writeArchive } from "#images/write-archive.ts";
import type { Backend } from "../../backend/backend.ts";
import { ARCHIVE_HEADERS, archiveResponse } from "../../server/archive-response.ts";
import { type Handlers, requireStackAccess, writeAuditEntry } from "../../server/bind.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { stackDataStream } from "./stack-data-stream.ts";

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
  const { backend } = deps;
  return {
    "GET /v1/stacks/{name}/export": async ({ params: { name }, actor }) => {
      const { images: _images, data, ...project } = readExport(deps, actor, name);
      await writeAuditEntry(deps, actor, "stack.export", name, "its Compose project");
      return { ...project, data: data.map(viewOf) };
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
      const all = await Promise.all(readExport(deps, actor, name).data.map((data) => checkReadable(backend, data)));
      const readable = all.filter((data): data is ReadableData => data.leftOutBecause === undefined);
      const ended = new AbortController();
      const parts = backend.readStackData(
        readable,
        query.attempt ?? 1,
        AbortSignal.any([ended.signal, c.req.raw.signal]),
      );
      if (c.req.method === "HEAD") return new Response(null, { headers: ARCHIVE_HEADERS });
      const names = readable.map((data) => `${data.name} from ${data.node}`);
      await writeAuditEntry(deps, actor, "stack.export", name, names.join(", ") || "no data");
      const chunks = stackDataStream(deps.options.clock, all.map(viewOf), parts, () => ended.abort());
      return await archiveResponse(deps, actor, chunks, acquireNodeStreams(deps, actor, readable));
    },
  };
}

function viewOf({
  source: _source,
  nodeId: _id,
  volume: _volume,
  mayPause: _mayPause,
  ...view
}: StackData): contract.ExportedData {
  return view;
}

/** Returns the function that releases them. */
function acquireNodeStreams(
  { nodeStreamLimits }: ApiDependencies,
  actor: Actor,
  all: readonly ReadableData[],
): () => void {
  using acquired = new DisposableStack();
  for (const [id, name] of new Map(all.map(({ nodeId, node }) => [nodeId, node])))
    acquired.defer(nodeStreamLimits.acquire(actor, { id, name }));
  const kept = acquired.move();
  return () => kept.dispose();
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

/** Leaves out data that no later attempt would get, and throws if a node cannot deliver now. */
async function checkReadable(backend: Backend, data: StackData): Promise<StackData> {
  if (data.leftOutBecause !== undefined) return data;
  const world = backend.world();
  const node = world.state.node.get(data.nodeId ?? "");
  const prefix = `cannot export ${data.name}`;
  if (node === undefined)
    throw new DavitError("conflict", `${prefix}: its node was removed`, { hint: "see `davit status`" });
  checkNodeCanCopy(world, node, prefix);
  if (!nodeSupports(world.state, node.id, "stackExports"))
    throw new DavitError("conflict", `${prefix}: the agent of ${node.name} is too old`, {
      hint: "run `davit upgrade`",
    });
  if (data.kind !== "host_folder") return data;
  const isFolder = (await backend.findData(node.id, [data.source])).get(data.source)?.directory !== undefined;
  return isFolder ? data : { ...data, leftOutBecause: "it is not a folder" };
}

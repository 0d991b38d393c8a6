// Handles the Docker API's requests for secrets and configs. Unlike in Swarm, an update may change their data.

import type { DavitClient } from "#client/types.ts";
import type { SecretView } from "#contract/access/secrets.ts";
import type { ConfigView } from "#contract/services/configs.ts";
import { DavitError } from "#core/base/errors.ts";
import { defined, splitStackLabel, withStackLabel } from "./conventions.ts";
import { filterList, type FilterRules, hasLabel } from "./filters.ts";
import { created, type DockerRequest, empty, findObject, type Handlers, versionOf } from "./handler.ts";
import { readDataSpec } from "./request-shapes.ts";
import { invalidField, unsupported } from "./shapes.ts";
import type { SwarmConfig, SwarmSecret } from "./swarm-types.ts";

/** The fields that the views of secrets and configs share. */
type Stored = Omit<ConfigView, "labels"> & Partial<Pick<ConfigView, "labels">>;

const FILTERS: FilterRules<Stored> = {
  id: ({ id }, value) => id.startsWith(value),
  name: ({ name }, value) => name.startsWith(value),
  names: ({ name }, value) => name === value,
  label: ({ labels, stack }, value) => hasLabel(withStackLabel(labels, stack), value),
};

async function findSecret({ client, ref }: DockerRequest): Promise<Stored> {
  return findObject("secret", await listSecrets(client), ref);
}

async function findConfig({ client, ref }: DockerRequest): Promise<Stored> {
  const { id } = findObject("config", await client("GET /v1/configs"), ref);
  return await client("GET /v1/configs/{name}", { name: id });
}

export const SECRET_AND_CONFIG_HANDLERS: Handlers = {
  "GET /secrets": async ({ client, query }) =>
    Response.json(filterList(await listSecrets(client), query, FILTERS).map(toSwarmObject)),
  "GET /secrets/{ref}": async (request) => Response.json(toSwarmObject(await findSecret(request))),
  "POST /secrets/create": async (request) => created({ ID: (await storeSecret(request, undefined)).id }),
  "POST /secrets/{ref}/update": async (request) => {
    await storeSecret(request, await findSecret(request));
    return empty(200);
  },
  "DELETE /secrets/{ref}": async (request) => {
    await request.client("DELETE /v1/secrets/{name}", { name: (await findSecret(request)).id });
    return empty(204);
  },
  "GET /configs": async ({ client, query }) =>
    Response.json(filterList(await client("GET /v1/configs"), query, FILTERS).map(toSwarmObject)),
  "GET /configs/{ref}": async (request) => Response.json(toSwarmObject(await findConfig(request))),
  "POST /configs/create": async (request) => {
    const { name, ...body } = await readChange(request, undefined);
    return created({ ID: (await request.client("PUT /v1/configs/{name}", { name, body })).id });
  },
  "POST /configs/{ref}/update": async (request) => {
    const { name, ...body } = await readChange(request, await findConfig(request));
    await request.client("PUT /v1/configs/{name}", { name, body }, { ifMatch: versionOf(request.query) });
    return empty(200);
  },
  "DELETE /configs/{ref}": async (request) => {
    await request.client("DELETE /v1/configs/{name}", { name: (await findConfig(request)).id });
    return empty(204);
  },
};

async function storeSecret(request: DockerRequest, existing: Stored | undefined): Promise<Stored> {
  const { name, stack, ...value } = await readChange(request, existing);
  const body = { ...value, replace: existing !== undefined };
  return stack === undefined
    ? await request.client("PUT /v1/secrets/{name}", { name, body }, defined({ ifMatch: existing?.index }))
    : await request.client("POST /v1/stacks/{name}/secrets", { name: stack, body: { ...body, name } });
}

async function readChange({ query, readBody }: DockerRequest, existing: Stored | undefined) {
  const { Name, Labels, Data: data = existing?.data } = readDataSpec(await readBody());
  const name = Name || existing?.name;
  // The name becomes a segment of a URL path, so it cannot be "." or "..".
  if (name === undefined || /^\.+$/.test(name)) throw invalidField("Name", "is missing");
  if (existing !== undefined && name !== existing.name) throw invalidField("Name", "cannot change");
  if (existing !== undefined && versionOf(query) !== existing.index)
    throw new DavitError("out_of_sequence", `cannot change ${name}: somebody changed it in the meantime`);
  if (data === undefined && existing !== undefined)
    throw unsupported("an update of only the labels of a secret", "send its Data too");
  if (data === undefined) throw invalidField("Data", "is missing");
  return { name, data, ...splitStackLabel(Labels) };
}

function toSwarmObject({
  id,
  index,
  name,
  stack,
  labels,
  createdAt,
  updatedAt,
  data,
}: Stored): SwarmSecret & SwarmConfig {
  return {
    ID: id,
    Version: { Index: index },
    CreatedAt: createdAt,
    UpdatedAt: updatedAt,
    Spec: { Name: name, Labels: withStackLabel(labels, stack), ...defined({ Data: data }) },
  };
}

/** Docker's clients would take a retained secret for one that a new service can use. */
async function listSecrets(client: DavitClient): Promise<readonly SecretView[]> {
  return (await client("GET /v1/secrets")).filter(({ isRetained }) => isRetained !== true);
}

// Defines positional arguments that many commands share (names or IDs of nodes, services and so on), and their shell
// completion.

import type { DavitClient } from "../client/types.ts";
import type { CliContext } from "./context.ts";

/** Returns names for shell completion. */
type Propose = (this: CliContext, partial: string) => Promise<readonly string[]>;

/** With a longer timeout, the shell would seem to hang. */
const PROPOSE_WITHIN_MS = 2_000;

export function oneRef(placeholder: string, brief: string, proposeCompletions: Propose = nothing) {
  return { kind: "tuple", parameters: [{ parse: String, placeholder, brief, proposeCompletions }] } as const;
}

export function manyRefs(placeholder: string, brief: string, proposeCompletions: Propose = nothing) {
  return {
    kind: "array",
    parameter: { parse: String, placeholder, brief, proposeCompletions },
    minimum: 1,
  } as const;
}

async function nothing(this: CliContext): Promise<readonly string[]> {
  return [];
}

export const nodeNames = namesBy(async (client) => (await client("GET /v1/nodes")).map((node) => node.name));
export const serviceNames = namesBy(async (client) =>
  (await client("GET /v1/services")).map((service) => service.name),
);
export const volumeNames = namesBy(async (client) => (await client("GET /v1/volumes")).map((volume) => volume.name));
export const secretNames = namesBy(async (client) => (await client("GET /v1/secrets")).map((secret) => secret.name));
export const imageNames = namesBy(async (client) => [
  ...new Set((await client("GET /v1/images")).map(({ name }) => name)),
]);
export const jobNames = namesBy(async (client) => (await client("GET /v1/jobs")).map((job) => job.name));
export const stackNames = namesBy(async (client) => (await client("GET /v1/stacks")).map((stack) => stack.name));
export const tokenNames = namesBy(async (client) => (await client("GET /v1/tokens")).map((token) => token.name));
export const certificateNames = namesBy(async (client) =>
  (await client("GET /v1/certificates")).map(({ name }) => name),
);
export const registryHosts = namesBy(async (client) =>
  (await client("GET /v1/registries")).map((registry) => registry.host),
);
/** Completes "SERVICE=" for `davit service scale`, where the replica count follows the equals sign. */
export const serviceWishes = namesBy(async (client) =>
  (await client("GET /v1/services")).map((service) => `${service.name}=`),
);

/**
 * Creates a completer from a function that lists names. It returns no names if the request fails or times out, because
 * completion must not print errors.
 */
export function namesBy(list: (client: DavitClient) => Promise<readonly string[]>): Propose {
  return async function (this: CliContext) {
    const late = Promise.withResolvers<readonly string[]>();
    const cancel = this.after(PROPOSE_WITHIN_MS, () => late.resolve([]));
    try {
      return await Promise.race([this.client().then(list), late.promise]);
    } catch {
      return [];
    } finally {
      cancel();
    }
  };
}

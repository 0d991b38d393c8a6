// Defines positional arguments that many commands share (names or IDs of nodes, services and so on), and their shell
// completion.

import type { DavitClient } from "#client/types.ts";
import type { CliContext } from "./context.ts";

/** Returns names for shell completion. */
type Completer = (this: CliContext, partial: string) => Promise<readonly string[]>;

/** Timeout for fetching names. With a longer timeout, the shell would seem to hang. */
const COMPLETION_TIMEOUT_MS = 2_000;

export function singleRefArgument(placeholder: string, brief: string, proposeCompletions: Completer = noCompletions) {
  return { kind: "tuple", parameters: [{ parse: String, placeholder, brief, proposeCompletions }] } as const;
}

export function optionalRefArgument(...args: Parameters<typeof singleRefArgument>) {
  return { kind: "tuple", parameters: [{ ...singleRefArgument(...args).parameters[0], optional: true }] } as const;
}

export function variadicRefArgument(placeholder: string, brief: string, proposeCompletions: Completer = noCompletions) {
  return {
    kind: "array",
    parameter: { parse: String, placeholder, brief, proposeCompletions },
    minimum: 1,
  } as const;
}

async function noCompletions(this: CliContext): Promise<readonly string[]> {
  return [];
}

export const completeNodeNames = createCompleter(async (client) =>
  (await client("GET /v1/nodes")).map((node) => node.name),
);
export const completeServiceNames = createCompleter(async (client) =>
  (await client("GET /v1/services")).map((service) => service.name),
);
export const completeVolumeNames = createCompleter(async (client) =>
  (await client("GET /v1/volumes")).map((volume) => volume.name),
);
export const completeSecretNames = createCompleter(async (client) =>
  (await client("GET /v1/secrets")).map((secret) => secret.name),
);
export const completeImageNames = createCompleter(async (client) => [
  ...new Set((await client("GET /v1/images")).map(({ name }) => name)),
]);
export const completeJobNames = createCompleter(async (client) =>
  (await client("GET /v1/jobs")).map((job) => job.name),
);
export const completeStackNames = createCompleter(async (client) =>
  (await client("GET /v1/stacks")).map((stack) => stack.name),
);
export const completeTokenNames = createCompleter(async (client) =>
  (await client("GET /v1/tokens")).map((token) => token.name),
);
export const completeCertificateNames = createCompleter(async (client) =>
  (await client("GET /v1/certificates")).map(({ name }) => name),
);
export const completeRegistryHosts = createCompleter(async (client) =>
  (await client("GET /v1/registries")).map((registry) => registry.host),
);
export const completeChannelNames = createCompleter(async (client) =>
  (await client("GET /v1/notification-channels")).map(({ name }) => name),
);
/** Completes "SERVICE=" for `davit service scale`, where the replica count follows the equals sign. */
export const completeScaleArguments = createCompleter(async (client) =>
  (await client("GET /v1/services")).map((service) => `${service.name}=`),
);

/**
 * Creates a completer from a function that lists names. The completer returns no names if the request fails or times
 * out, because completion must not print errors.
 */
export function createCompleter(
  listNames: (client: DavitClient, context: CliContext) => Promise<readonly string[]>,
): Completer {
  return async function (this: CliContext) {
    const timeout = Promise.withResolvers<readonly string[]>();
    const cancel = this.setTimer(COMPLETION_TIMEOUT_MS, () => timeout.resolve([]));
    try {
      return await Promise.race([this.client().then((client) => listNames(client, this)), timeout.promise]);
    } catch {
      return [];
    } finally {
      cancel();
    }
  };
}

/** The arguments that most commands of nodes and of volumes take. */
export const NODE_REF = singleRefArgument("NODE", "name, ID or start of the ID", completeNodeNames);
export const VOLUME_REF = singleRefArgument("VOLUME", "name, ID or start of the ID", completeVolumeNames);
export const VOLUME_REFS = variadicRefArgument("VOLUME", "names or IDs", completeVolumeNames);

// Serves the API over an in-memory backend, on a Unix socket and on a free TCP port, with clients for both. Each test
// starts its own server, which stops when the test ends.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished } from "vitest";
import { type ApiServer, serveApi } from "#api/serve.ts";
import { createIssuerKey } from "#auth/keys.ts";
import { createSigner } from "#auth/signer.ts";
import { createVerifier } from "#auth/verifier.ts";
import { createClient } from "#client/client.ts";
import type { DavitClient, IfMatch } from "#client/types.ts";
import type { StackSpec } from "#contract/services/service-spec.ts";
import type { DeployView } from "#contract/services/stacks.ts";
import { DavitError } from "#core/base/errors.ts";
import type { Role } from "#core/model/records.ts";
import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { Signer, Verifier } from "#ports/signer.ts";
import { createSystemClock } from "#system/clock.ts";
import { createTestBackend, type TestBackend } from "#test/fakes/backend.ts";
import type { WorldModel } from "#test/fakes/world-model.ts";

export type Serving = {
  readonly backend: TestBackend;
  readonly socketPath: string;
  readonly url: string;
  readonly signer: Signer;
  readonly verifier: Verifier;
  readonly api: ApiServer;
  /** The owner's client, over the socket. */
  readonly client: DavitClient;
  /** Lines that the API logged as errors. */
  readonly errors: string[];
  /** Creates a token with this role and returns a TCP client that uses it. */
  readonly clientOf: (role: Role, stack?: string) => Promise<DavitClient>;
  readonly tokenOf: (role: Role, stack?: string) => Promise<string>;
};

export async function serve(
  options: {
    readonly keepAliveMs?: number;
    readonly clock?: Pick<Clock, "after">;
    readonly version?: string;
    readonly model?: WorldModel;
  } = {},
): Promise<Serving> {
  const folder = mkdtempSync(join(tmpdir(), "davit-api-"));
  const socketPath = join(folder, "davit.sock");
  const backend = await createTestBackend(join(folder, "images"), options.model);
  const key = await createIssuerKey();
  const signer = createSigner(() => [{ kid: key.kid, privateJwk: key.privateJwk, createdAtMs: 0 }]);
  const verifier = createVerifier(() => [key.publicJwk]);
  const errors: string[] = [];
  const log: Log = {
    debug: () => undefined,
    info: () => undefined,
    warn: () => undefined,
    error: (message, fields) => void errors.push(`${message} ${JSON.stringify(fields)}`),
    with: () => log,
  };
  const listening = serveApi({
    backend,
    signer,
    verifier,
    log,
    socketPath,
    listen: { host: "127.0.0.1", port: 0 },
    version: "1.2.3",
    clock: createSystemClock(),
    ...options,
  });
  onTestFinished(async () => {
    await listening.stop();
    rmSync(folder, { recursive: true, force: true });
  });
  const url = `http://127.0.0.1:${listening.port}`;
  const client = createClient({ kind: "socket", socketPath });
  let made = 0;
  const tokenOf = async (role: Role, stack?: string): Promise<string> => {
    made += 1;
    return (
      await client("POST /v1/tokens", {
        body: { name: `${role} ${made}`, role, ...(stack === undefined ? {} : { stack }) },
      })
    ).token;
  };
  const clientOf = async (role: Role, stack?: string): Promise<DavitClient> =>
    createClient({ kind: "url", url, token: await tokenOf(role, stack) });
  return { backend, socketPath, url, signer, verifier, api: listening, client, errors, clientOf, tokenOf };
}

/** Waits until a condition is true. Streams need a moment of real time. */
export async function until(holds: () => boolean, timeoutMs = 5_000): Promise<void> {
  const endMs = performance.now() + timeoutMs;
  while (!holds()) {
    if (performance.now() > endMs) throw new Error(`it did not come to hold within ${timeoutMs} ms`);
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
}

/** Collects a stream in the background. */
export function collect<Item>(items: AsyncIterable<Item>): { readonly got: Item[]; readonly ended: Promise<unknown> } {
  const got: Item[] = [];
  const ended = (async () => {
    for await (const item of items) got.push(item);
  })().then(
    () => "ended",
    (error: unknown) => error,
  );
  return { got, ended };
}

/** Returns the error that a call is refused with. Fails the test if the call succeeds. */
export async function refusal(act: Promise<unknown>): Promise<DavitError> {
  try {
    await act;
  } catch (error) {
    if (error instanceof DavitError) return error;
    throw error;
  }
  return expect.fail("it was not refused");
}

/** Deploys a stack under its own name. */
export function deploy(
  client: DavitClient,
  spec: StackSpec,
  { ifMatch, ...query }: IfMatch & { readonly dryRun?: boolean } = {},
): Promise<DeployView> {
  const options = ifMatch === undefined ? {} : { ifMatch };
  return client("PUT /v1/stacks/{name}", { name: spec.name, body: spec, ...query }, options);
}

/** Deploys with consent to the dangers that a dry run shows. */
export async function deployAnyway(client: DavitClient, spec: StackSpec): Promise<DeployView> {
  const { dangers = [] } = await deploy(client, spec, { dryRun: true });
  const consent = dangers.map(({ id }) => id);
  return await client("PUT /v1/stacks/{name}", { name: spec.name, body: spec }, { consent });
}

// Tests what the command line says to a coordinator that lacks an endpoint or refuses a field.

import { expect, onTestFinished, test } from "vitest";
import { connectTo, parseHosts } from "#cli/connection/connect.ts";
import { withoutUnsupportedFields } from "#cli/operations/deploy/older-coordinator.ts";
import type { DavitClient } from "#client/types.ts";
import { PREVIOUS_RELEASE } from "#core/model/features.ts";
import { stackOf } from "#test/fakes/stacks.ts";

const OUTDATED = { version: "0.5.0", protocol: 10 };
const REFUSAL = {
  code: "not_supported",
  message: "the coordinator runs davit 0.5.0, but this davit needs 0.6.0 or newer",
  hint: expect.stringContaining("install davit 0.6.0 first") as unknown,
};

/** The coordinator tells its version, and answers all other requests with the error `code`. */
async function connectToCoordinator(version: object, code: string): Promise<DavitClient> {
  const server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: ({ url }) =>
      url.endsWith("/v1/version") ? Response.json(version) : Response.json({ code, detail: "no" }, { status: 400 }),
  });
  onTestFinished(() => server.stop(true));
  return await connectTo(parseHosts(server.url.origin, {}), { DAVIT_TOKEN: "token" });
}

test.each(["not_found", "invalid_input"])("the error %s of an outdated coordinator names the cause", async (code) => {
  const client = await connectToCoordinator(OUTDATED, code);
  await expect(client("GET /v1/cluster-backup")).rejects.toMatchObject(REFUSAL);
});

test("the errors of a coordinator of the previous release stay as they are", async () => {
  const client = await connectToCoordinator(PREVIOUS_RELEASE, "not_found");
  await expect(client("GET /v1/cluster-backup")).rejects.toMatchObject({ code: "not_found", message: "no" });
});

test("no stack is sent to an outdated coordinator", async () => {
  const client = await connectToCoordinator(OUTDATED, "internal");
  await expect(withoutUnsupportedFields(client, stackOf("shop", []))).rejects.toMatchObject(REFUSAL);
});

// Runs the remedies for the problems of tokens.

import { expect, test } from "vitest";
import { createClient } from "#client/client.ts";
import { serve } from "#test/api/serving.ts";
import { serviceOf } from "#test/fakes/stacks.ts";
import { expectRemedyEnds, paste, problemOf } from "./owner.ts";
import { serveServices } from "./shop.ts";

const DAY_MS = 86_400_000;

test.each([
  ["expires soon", 19],
  ["has expired", 21],
])("the remedy for a token that %s creates one with the same rights and lifetime, each time", async (_, days) => {
  const serving = await serve();
  const { model } = serving.backend;
  await paste(serving, "davit token create 'my ci' --stack 'shop-pr*' --confined --expires 20d");
  for (let round = 0; round < 2; round++) {
    model.nowMs += days * DAY_MS;
    await expectRemedyEnds(serving, "token_expiring");
  }
  const token = { role: "deployer", stack: "shop-pr*", confined: true };
  expect(await serving.client("GET /v1/tokens")).toMatchObject([token, token, token]);
});

test("an admin can follow the remedy with the token that expires, which goes on working", async () => {
  const serving = await serve();
  const body = { name: "ann", role: "admin" } as const;
  const { token } = await serving.client("POST /v1/tokens", { body });
  const client = createClient({ kind: "url", url: serving.url, token });
  serving.backend.model.nowMs += 80 * DAY_MS;
  await expectRemedyEnds({ ...serving, client }, "token_expiring");
  await paste(serving, "davit token revoke ann.v2");
  await paste(serving, "davit token create ann.v3 --role viewer");
  expect((await problemOf(serving, "token_expiring")).subject.name, "neither of these replaces it").toBe("ann");
});

test.each(["ingress", "host"] as const)(
  "the remedy for a token that lacks a port in %s mode grants it",
  async (mode) => {
    const ports = [{ target: 80, published: { from: 8_000, to: 8_000 }, protocol: "tcp", mode }] as const;
    const web = serviceOf("shop", "web", { replicas: 1, template: { ports } });
    const ingress = [{ host: "*.example.com", path: "/", port: 80, tls: "off", sticky: false } as const];
    const serving = await serveServices({ ...web, ingress });
    await paste(serving, "davit token create ci --stack shop --confined");
    await expectRemedyEnds(serving, "token_lacks_grants");
  },
);

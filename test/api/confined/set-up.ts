// Sets up a cluster with a confined token, and builds the stacks that the tests of such tokens deploy.

import { expect } from "vitest";
import { createClient } from "#client/client.ts";
import type { DavitClient } from "#client/types.ts";
import type { StackSpec } from "#contract/services/service-spec.ts";
import { load } from "#test/compose/harness.ts";
import { populateCluster } from "../populate-cluster.ts";
import { refusal, serve, type Serving } from "../serving.ts";

type Confined = Serving & { readonly ci: DavitClient; readonly token: string };

export async function confinedTo(serving: Serving, pattern: string, role: "deployer" | "viewer" = "deployer") {
  const name = `${role} of ${pattern.replace("*", "")}`;
  const { token } = await serving.client("POST /v1/tokens", { body: { name, role, stack: pattern, confined: true } });
  return { token, ci: createClient({ kind: "url", url: serving.url, token }) };
}

/** Serves a cluster that has the stack `shop`, and a token that is confined to the stack `ci`. */
export async function setUp(): Promise<Confined> {
  const serving = await serve();
  await populateCluster(serving);
  return { ...serving, ...(await confinedTo(serving, "ci")) };
}

/** Loads a Compose file whose service `x` has these keys. */
export function stack(keys: object = {}, topLevel: object = {}, name = "ci"): StackSpec {
  const file = { name, services: { x: { image: "web:v1", ...keys } }, ...topLevel };
  const { stack: spec, problems } = load(JSON.stringify(file));
  return spec ?? expect.fail(JSON.stringify(problems));
}

export const WITH_DATA = stack({ volumes: ["data:/data"] }, { volumes: { data: {} } });
export const X = { ref: "ci_x" };

export function grant({ client }: Serving, name: string, ...add: string[]): Promise<unknown> {
  return client("PATCH /v1/grants/{name}", { name, body: { add } });
}

export async function forbidden(act: Promise<unknown>): Promise<string> {
  const { code, message, hint, details } = await refusal(act);
  expect([code, message]).toEqual(["forbidden", message]);
  return [message, ...details.map((detail) => `${detail.where} ${detail.message}`), hint].join("\n");
}

export const backup = (settings: object): object => ({ volumes: { d: { "x-davit": { backup: settings } } } });
export const MOUNTS_D = { volumes: ["d:/d"] };
export const route = (host: string, more: object = {}): object => ({
  "x-davit": { ingress: [{ host, port: 80, ...more }] },
});

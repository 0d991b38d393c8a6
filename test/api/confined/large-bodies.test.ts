// Tests that the large requests of a confined token cannot keep the coordinator's main thread busy.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { countValues, LARGE_BODY_BYTES, LargeBodies, MAX_CONFINED_VALUES } from "#api/server/large-bodies.ts";
import { scopesOfToken } from "#auth/roles.ts";
import { asId } from "#core/base/ids.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { refusal } from "../serving.ts";
import { setUp } from "./set-up.ts";

function actorOf(name: string, stack: string, settings: { confined?: true } = { confined: true }) {
  const token = { id: asId<"token">(name), index: 1, name, stack, createdAtMs: 0, expiresAtMs: 1, ...settings };
  return { id: token.id, name, scopes: scopesOfToken({ ...token, role: "deployer" }) };
}

function withVariables(count: number) {
  const env = Object.fromEntries(Array.from({ length: count / 4 }, (_, at) => [`K${at}`, ""]));
  const services = ["a", "b", "c", "d"].map((name) => {
    const service = serviceOf("ci", name);
    return { ...service, template: { ...service.template, container: { ...service.template.container, env } } };
  });
  return { name: "ci", body: stackOf("ci", services), dryRun: true };
}

test("a request with too many values is refused for a confined token", async () => {
  const { ci } = await setUp();
  const request = withVariables(MAX_CONFINED_VALUES);
  const { code, message } = await refusal(ci("PUT /v1/stacks/{name}", request));
  expect([code, message]).toEqual(["too_large", expect.stringContaining("the limit for a confined token is 200000")]);
  expect((await ci("PUT /v1/stacks/{name}", withVariables(8_000))).stack).toBe("ci");
});

test("a token that is not confined has no limit on values", async () => {
  const body = Buffer.from(JSON.stringify(Array.from({ length: MAX_CONFINED_VALUES + 1 })));
  const bodies = new LargeBodies(new FakeClock(), () => 0);
  expect(await bodies.handle(actorOf("old", "ci", {}), body, async () => "handled")).toBe("handled");
});

test("the next large request of a stack waits as long as the last one took, and no other request waits", async () => {
  const clock = new FakeClock();
  const bodies = new LargeBodies(clock, () => clock.nowMs());
  const started: string[] = [];
  const send = (name: string, stack: string, bytes = LARGE_BODY_BYTES): Promise<unknown> => {
    const handle = async (): Promise<void> => {
      started.push(name);
      await clock.sleep(500);
      throw new Error("a failed request counts too");
    };
    return bodies.handle(actorOf(name, stack), new Uint8Array(bytes), handle).catch(String);
  };
  const sent = [send("first", "a"), send("second", "a"), send("small", "a", 100), send("other stack", "b")];
  await clock.advance(999);
  expect(started.toSorted()).toEqual(["first", "other stack", "small"]);
  await clock.advance(1);
  expect(started.at(-1)).toBe("second");
  await clock.advance(500);
  expect(new Set(await Promise.all(sent))).toEqual(new Set(["Error: a failed request counts too"]));
});

function itemsOf(value: unknown): number {
  if (typeof value !== "object" || value === null) return 0;
  const items = Object.values(value);
  return items.reduce((sum: number, item) => sum + itemsOf(item), Math.max(1, items.length));
}

test("the count of a JSON text's values is the number of its items, whatever its strings contain", async () => {
  const strings = fc.string({ unit: fc.constantFrom('"', "\\", ",", "[", "{", "é") });
  await fc.assert(
    fc.property(fc.jsonValue(), fc.dictionary(strings, strings), (value, texts) => {
      const json = JSON.stringify([value, texts]);
      expect(countValues(Buffer.from(json))).toBe(itemsOf(JSON.parse(json)));
    }),
  );
});

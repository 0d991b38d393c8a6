// Tests the limit on the firewall rules and DNS entries that a stack adds to every node.

import { expect, test } from "vitest";
import type { StackSpec } from "#contract/services/service-spec.ts";
import { countNetworkRules } from "#core/facts/network/network-rules.ts";
import { stack } from "../confined/set-up.ts";
import { deploy, refusal, serve } from "../serving.ts";

const names = (prefix: string, length: number): string[] => Array.from({ length }, (_, at) => `${prefix}${at}`);
const each = (keys: readonly string[], value: object): object => Object.fromEntries(keys.map((key) => [key, value]));
const withPorts = (replicas: number): StackSpec => stack({ ports: ["2000-2999:2000-2999"], deploy: { replicas } });

function onNetworks(count: number, replicas: number, attachment: object = {}): StackSpec {
  const networks = names("n", count);
  return stack({ networks: each(networks, attachment), deploy: { replicas } }, { networks: each(networks, {}) });
}

function withReach(spec: StackSpec, reach: NonNullable<StackSpec["services"][number]["reach"]>): StackSpec {
  return { ...spec, services: spec.services.map((service) => ({ ...service, reach })) };
}

function callingEachOther(count: number): StackSpec {
  const policy = names("ci_s", count).map((from) => ({ from, ports: [{ port: 80, protocol: "tcp" as const }] }));
  return withReach(stack({}, { services: each(names("s", count), { image: "web:v1" }) }), { policy });
}

test.each([
  ["replicas and ports", () => withPorts(60)],
  ["replicas and networks", () => onNetworks(300, 200)],
  ["aliases and networks", () => onNetworks(100, 1, { aliases: names("a", 500) })],
  ["names and networks", () => withReach(onNetworks(100, 1), { names: names("a", 500) })],
  ["ports and `balance: client`", () => withReach(withPorts(2), { balance: "client" })],
  ["services and allowed callers", () => callingEachOther(60)],
])("a stack is refused if its %s multiply to too many network rules", async (_, build) => {
  const { client } = await serve();
  expect(await refusal(deploy(client, build()))).toMatchObject({
    message: expect.stringMatching(/^stack ci would have \d+ network rules, and the limit is 50000$/),
    hint: expect.stringContaining("davit limits --stack ci --rules"),
  });
});

test("a stack with too many network rules can be deployed again and shrink, but cannot grow", async () => {
  const { client } = await serve();
  await deploy(client, onNetworks(5, 3));
  await client("PATCH /v1/limits", { body: { rules: 10 } });
  await deploy(client, onNetworks(5, 3));
  await deploy(client, onNetworks(4, 3));
  expect((await refusal(deploy(client, onNetworks(4, 4)))).code).toBe("too_large");
});

test("a copy that `davit run` makes of an allowed caller counts in each policy that names the caller", () => {
  const services = callingEachOther(3).services.map((spec) => ({ spec, tasks: 1 }));
  const countWith = (copyOf: string): number =>
    countNetworkRules([...services, ...stack().services.map((spec) => ({ spec, tasks: 1, copyOf }))], 1);
  expect(countWith("ci_s0") - countWith("ci_other")).toBe(3 * 21);
});

test("the overlapping runs of a job stay within the limit on network rules", async () => {
  const { backend, client } = await serve();
  backend.model.node("n1");
  await client("PATCH /v1/limits", { body: { rules: 28 } });
  await deploy(client, stack({ "x-davit": { schedule: "* * * * * *", job: { overlap: "allow" } } }));
  for (let second = 0; second < 6; second++) backend.run(1_000);
  expect([...backend.model.state.run.values()].at(-1)?.message).toContain("limit of 28 network rules");
});

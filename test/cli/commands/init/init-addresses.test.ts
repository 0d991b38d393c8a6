// Tests which addresses `davit init` chooses in networks as providers have them. The hosts a, b and c are named by
// their public addresses, and have the private ones 10.0.0.1 to 10.0.0.3.

import { expect, test } from "vitest";
import { chooseAddresses } from "#cli/commands/init/addresses.ts";
import type { Host } from "#cli/commands/init/plan.ts";
import type { SshPath } from "#cli/commands/init/probes.ts";
import { renderPlan } from "#cli/commands/init/render-plan.ts";
import { privateAddressesOf } from "#ssh/preflight/own-address.ts";
import { factsOf } from "#test/ssh/host-facts.ts";
import { bare, node, planOf } from "./init-hosts.ts";

const HOSTS = ["a", "b", "c"].map((name, at) => bare(name, { addresses: `eth1 10.0.0.${at + 1}/24` }));
const PRIVATE = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];
const isPrivate = (address: string) => address.startsWith("10.");

type Network = {
  readonly hosts?: readonly Host[];
  readonly ssh?: (from: string, to: string) => SshPath | boolean;
  readonly udp?: (to: string) => boolean | undefined;
};

async function choose({ hosts = HOSTS, ssh = () => true, udp = () => true }: Network) {
  const dials: string[] = [];
  const plan = planOf(hosts);
  const { addresses, problems } = await chooseAddresses(plan, 51_820, {
    ssh: async ({ target }, servers) =>
      servers.map(({ address }) => {
        dials.push(`${target} ${address.host}`);
        const path = ssh(target, address.host);
        return path === true ? "open" : path || "closed";
      }),
    udp: async (_from, names, own) => {
      const isOpen = udp(names[own] ?? "");
      return isOpen === undefined ? undefined : [...names.keys()].filter(() => isOpen);
    },
  });
  const chosen = [...addresses.values()].map(({ host }) => host);
  return {
    chosen,
    dials,
    problems: problems.map(({ where, message }) => `${where}: ${message}`),
    text: renderPlan({ ...plan, addresses }),
  };
}

test("private addresses are preferred, appear in the plan, and cost one connection for each path", async () => {
  const { chosen, dials, text } = await choose({});
  expect(chosen).toEqual(PRIVATE);
  expect(text).toMatch(/^b +10\.0\.0\.2 +b +standby/m);
  expect(dials).toHaveLength(7);
});

test.each<readonly [string, Network]>([
  ["other hosts answer at the private ones", { ssh: (_from, to) => (isPrivate(to) ? "other_key" : "open") }],
  ["one host is at another provider", { ssh: (from, to) => !isPrivate(to) || (from !== "c" && to !== "10.0.0.3") }],
  ["the mesh's port is open only there", { udp: (to) => !isPrivate(to) }],
  ["they are names in a private network", { hosts: HOSTS.map((host) => ({ ...host, hasPrivateLogin: true })) }],
  ["the hosts lack the programs for the tests", { ssh: () => "untested", udp: () => undefined }],
  [
    "only a jump host leads to the hosts",
    { hosts: HOSTS.map((host) => ({ ...host, hasJumpHost: true })), ssh: () => false },
  ],
  ["there is one host", { hosts: HOSTS.slice(0, 1) }],
])("the given addresses stay if %s", async (_when, network) => {
  expect(await choose(network)).toMatchObject({ chosen: [], problems: [] });
});

test("a private address is used if the given one is closed, also for one host, or if only coordinators may use SSH", async () => {
  expect((await choose({ hosts: HOSTS.slice(0, 1), ssh: (_from, to) => isPrivate(to) })).chosen).toEqual(["10.0.0.1"]);
  expect(await choose({ ssh: (from, to) => isPrivate(to) && from !== "c" })).toMatchObject({
    chosen: PRIVATE,
    problems: [],
  });
});

test.each<readonly [Network, string]>([
  [
    { ssh: (_from, to) => to !== "c" && (to !== "10.0.0.3" || "other_key") },
    "c: a cannot reach its SSH server: another host answers at 10.0.0.3; TCP port 22 is closed at c",
  ],
  [{ ssh: (from, to) => from !== "b" || to === "c" }, "a: b cannot reach its SSH server: TCP port 22 is closed at a"],
  [
    { udp: (to) => to !== "c" && to !== "10.0.0.3" },
    "c: UDP port 51820 is closed between 10.0.0.3 and 10.0.0.1, 10.0.0.2",
  ],
])("a closed port is named with both ends (%#)", async (network, problem) => {
  expect((await choose(network)).problems).toEqual([problem]);
});

test("a node gets another address only if its own no longer works", async () => {
  const hosts = [{ ...node("a", {}), login: bare("new").login }, node("b")];
  expect(await choose({ hosts })).toMatchObject({ chosen: [], dials: ["a a"] });
  expect(await choose({ hosts, ssh: (_from, to) => to === "new" })).toMatchObject({
    chosen: ["new"],
    text: expect.stringContaining("change its address"),
  });
});

test("public, moving, Docker's and a VPN's addresses are no private addresses of a host, and a forwarded port is not its port", () => {
  const addresses =
    "lo 127.0.0.1/8\neth0 192.0.2.1/24\neth1 10.0.0.1/24\neth1 10.0.0.99/32\ndocker0 172.17.0.1/16\nwg0 10.8.0.1/24";
  expect(privateAddressesOf(factsOf({ addresses, sshd: "port 22" }), 2_222)).toEqual([{ host: "10.0.0.1", port: 22 }]);
});

// Tests the decisions of `davit init`: the plan, its checks, and the context. test/lab/nodes runs the command on hosts.

import { mkdirSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import type { Host } from "#cli/commands/init/plan.ts";
import { chooseContextName, missingCoordinatorWarning, saveContext } from "#cli/commands/init/user-files.ts";
import { ClusterSelection } from "#cli/connection/cluster-selection.ts";
import { saveHostKeys } from "#cli/connection/save-host-keys.ts";
import { placesForHostKeys } from "#ssh/config/resolve.ts";
import { CLUSTER } from "#test/ssh/host-facts.ts";
import { Harness } from "../../harness.ts";
import { bare, node, planOf } from "./init-hosts.ts";

function emptyHome(): { readonly HOME: string } {
  return { HOME: mkdtempSync(join(tmpdir(), "davit-init-")) };
}

const [a, b, c] = [bare("a"), bare("b"), bare("c")];

test("the second of three hosts becomes the standby, and planning again in any order changes nothing", () => {
  expect(planOf([a, b, c])).toMatchObject({ primary: a, newStandby: b, joining: [a, b, c], problems: "" });
  expect(planOf([node("c"), node("b", {}), node("a", {})])).toMatchObject({
    primary: { target: "a" },
    newStandby: undefined,
    joining: [],
    problems: "",
  });
});

test("no standby is added with two hosts, with --no-standby, or in place of a lost one", () => {
  const lost = node("a", { roles: { lostStandby: { node: "d", isReplaced: false } } });
  for (const plan of [planOf([a, b]), planOf([a, b, c], { noStandby: true }), planOf([lost, node("b"), node("c")])])
    expect(plan.newStandby).toBeUndefined();
});

test.each<readonly [string, readonly Host[], RegExp]>([
  ["equal host names", [a, bare("b", { hostname: "A" })], /^b: it is named a, like a/],
  ["a missing binary", [a, bare("b", { machine: "aarch64" })], /^b: .*davit-linux-arm64/],
  ["a wrong clock", [a, { ...b, clock: { aheadMs: 0, uncertaintyMs: 10 } }], /^b: its clock is 3600 s behind/],
  [
    "a sudo password on the standby's host only",
    [a, { ...b, sudoPassword: "x" }, { ...c, sudoPassword: "x" }],
    /^b: sudo needs.*$/,
  ],
  ["a stopped coordinator", [a, { ...b, hasCoordinator: true }], /^b: .*systemctl start davit/],
  ["a node without its coordinator", [a, node("b")], /^b: .*list its coordinator's host too/],
  ["a newer cluster", [node("a", { version: "0.10.0" })], /install davit 0.10.0 on this machine/],
  ["a fresh host in the place of a node", [node("a", {}), c], /^c: .*node add --name c c`$/],
])("init refuses %s", (_what, hosts, problem) => {
  expect(planOf(hosts).problems).toMatch(problem);
});

test("an option that an existing cluster lacks is refused, not ignored", () => {
  const options = { "--acme-email": "ops@example.com" };
  expect(planOf([node("a", {})], { options }).problems).toContain("sudo davit install --acme-email");
  expect(planOf([{ ...node("a", {}), options }], { options }).problems).toBe("");
});

test("the first context becomes current, a later one does not, and removing default frees the name", async () => {
  const env = emptyHome();
  const sshFiles = { identityFiles: ["/keys/a"] };
  saveContext(env, chooseContextName(env, planOf([a]), undefined), [a], sshFiles);
  saveContext(env, "other", [c], {});
  expect(new ClusterSelection({}, env).current).toEqual({ name: "default", host: "ssh://a", sshFiles });
  await new Harness({ env }).run("context", "rm", "default");
  expect(new ClusterSelection({}, env).current).toEqual({});
});

test("a cluster keeps its context, and a name that means another cluster is refused", () => {
  const env = emptyHome();
  saveContext(env, "shop", [a, b], {});
  expect(chooseContextName(env, planOf([node("b", {})]), undefined)).toBe("shop");
  for (const host of [a, node("c", {})])
    expect(() => chooseContextName(env, planOf([host]), "shop")).toThrow("means another cluster: ssh://a,ssh://b");
  mkdirSync(join(env.HOME, ".local/share/davit"), { recursive: true });
  writeFileSync(join(env.HOME, ".local/share/davit/davit.db"), "");
  expect(() => chooseContextName(env, planOf([c]), undefined)).toThrow("the coordinator on this machine");
});

test.each([
  ["its cluster's ID", CLUSTER],
  ["no cluster's ID", undefined],
])("a context with %s follows a coordinator to its new address, and keeps the other's", (_what, clusterId) => {
  const env = emptyHome();
  saveHostKeys([
    {
      file: join(env.HOME, ".ssh/known_hosts"),
      knownHostsLine: `a ${a.hostKey}`,
    },
  ]);
  saveContext(env, "default", [a, b], {}, clusterId);
  const address = { login: bare("new").login, url: "ssh://new" };
  const clone = { ...node("c", { clusterId: "other" }), ...address, hostKey: a.hostKey };
  expect(() => chooseContextName(env, planOf([clone]), undefined)).toThrow("means another cluster");
  const moved = { ...node("a", {}), ...address };
  saveContext(env, chooseContextName(env, planOf([moved]), undefined), [moved], {});
  expect(new ClusterSelection({}, env).current.host).toBe("ssh://new,ssh://b");
});

test("init names the command that adds a missing standby to the context", () => {
  const [env, plan] = [emptyHome(), planOf([node("a", {})])];
  saveContext(env, "default", [a], {});
  expect(missingCoordinatorWarning(env, "default", plan)).toMatch(/coordinator on b[^]*davit init a admin@b`$/);
  saveContext(env, "default", [b], {});
  expect(missingCoordinatorWarning(env, "default", plan)).toBeUndefined();
});

test("a host key gets a line of its own, and has no place if the configuration discards keys", () => {
  const { HOME: home } = emptyHome();
  const file = join(home, "file");
  writeFileSync(file, "old");
  saveHostKeys([{ file, knownHostsLine: "new" }]);
  expect(readFileSync(file, "utf8")).toBe("old\nnew\n");
  writeFileSync(file, "UserKnownHostsFile /dev/null");
  expect(placesForHostKeys("a", { configFile: file, home, environment: {} })).toEqual([undefined]);
});

test.each([
  ["--context=shop", "neither --host nor --context"],
  ["--name=a b", "not a valid name"],
  ["--no-standby", "not a built binary"],
])("init with %s fails before any login: %s", async (flag, message) => {
  const cli = new Harness({ env: emptyHome() });
  expect(await cli.run("init", "127.0.0.1:1", flag)).not.toBe(0);
  expect(cli.stderr).toContain(message);
});

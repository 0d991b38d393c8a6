// Tests the rules for settings that only a request to the API or a stored record can have, but no Compose file.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { checkForeignBackups } from "#core/backups/ownership.ts";
import { asId } from "#core/base/ids.ts";
import { type CommandContext, outcomeOf } from "#core/commands/base/command.ts";
import { confine } from "#core/confinement/confine.ts";
import { textFilter } from "#core/confinement/hidden-texts.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { serviceRule } from "#core/grants/spec-rules.ts";
import { StackScope } from "#core/grants/stack-scope.ts";
import { GRANT_KINDS } from "#core/model/access/grants.ts";
import { putEntry } from "#core/model/lists.ts";
import type { Change } from "#core/model/records.ts";
import { serviceOf } from "#test/fakes/stacks.ts";
import { initialState } from "#test/fakes/world-model.ts";

const WEB = serviceOf("shop", "web");
const { container, health, placement } = WEB.template;

function requiredGrantsOf(template: object, spec: object = {}): readonly string[] {
  const service = { ...WEB, ...spec, template: { ...WEB.template, ...template } };
  return serviceRule(service, new StackScope(initialState(), "shop")).map(({ what, grant }) => grant ?? what);
}

test("a confined token may not use a setting or kind that has no confinement rule, however deeply it is nested", () => {
  expect(requiredGrantsOf({})).toEqual([]);
  expect(requiredGrantsOf({ container: { ...container, runtime: { later: 1 }, mounts: [{ kind: "later" }] } })).toEqual(
    expect.arrayContaining(["has the unknown setting 'later'", "has the unknown kind 'later'"]),
  );
});

test("a health check cannot make the agent connect to another host", () => {
  const probe = { kind: "http", port: 80, path: "@other.test/" };
  expect(requiredGrantsOf({ health: { ...health, probe } })).toEqual(["checks a path without a first /"]);
});

test("a service cannot share the namespace of another container", () => {
  expect(requiredGrantsOf({ container: { ...container, runtime: { pidMode: "container:blog" } } })).toEqual([
    "privileged",
  ]);
});

test("a sidecar needs no grant for a main service of its own stack", () => {
  const sidecarOf = (main: string) => ({
    container: { ...container, networkMode: "service" },
    placement: { ...placement, with: main },
  });
  expect(requiredGrantsOf(sidecarOf("shop_vpn"))).toEqual([]);
  expect(requiredGrantsOf(sidecarOf("blog_vpn"))).toEqual(["service=blog_vpn"]);
});

test("each reference to a service of another stack needs a grant", () => {
  const rules = [{ service: "blog_a", required: true }];
  const links = [{ name: "db", service: "blog_c" }];
  expect(
    requiredGrantsOf({ placement: { ...placement, antiAffinity: rules, with: "blog_b" } }, { links }).toSorted(),
  ).toEqual(["priority", "service=blog_a", "service=blog_b", "service=blog_c"]);
});

test("when a backup is refused, a confined token gets the advice to run `volume restore` without --from", () => {
  const target = { volume: "shop_data", repository: "n2:/b" };
  const message = checkForeignBackups({ id: asId("volume") }, target, [{ id: "a", atMs: 0 }]);
  expect(textFilter(initialState(), "shop")(message)).toContain("`davit volume restore shop_data`. If");
});

test.each([
  ["`davit volume rm data` frees it", "(a command for another stack: ask an admin) frees it"],
  ["run `davit stop shop_web && davit start data`", "run (a command for another stack: ask an admin)"],
  ["run `davit volume move blog_db n2`, or wait", "run (a command for another stack: ask an admin), or wait"],
  [
    "the data returns with `davit volume backup shop_db --data`",
    "the data returns with `davit volume backup shop_db --data`",
  ],
])("a confined token sees no command with another stack's name, whatever the words around it: %s", (text, shown) => {
  expect(textFilter(initialState(), "shop", ["data", "backup", "blog_db"])(text)).toBe(shown);
});

test("docs/tenants.md describes every kind of grant", () => {
  const page = readFileSync(join(import.meta.dirname, "../../../docs/tenants.md"), "utf8");
  expect(GRANT_KINDS.filter((kind) => !new RegExp(`^\\|[^|]*\`${kind}[=\`]`, "m").test(page))).toEqual([]);
});

test.each([
  ["$6$salt$abcdefgh", false],
  ["$5$rounds=10000$salt$abcdefgh", false],
  ["$2y$05$abcdefgh", false],
  ["$6$rounds=10001$salt$abcdefgh", true],
  ["$6$rounds=2800000$abcdefgh", true],
  ["$2b$31$abcdefgh", true],
  ["$y$jFT$salt$abcdefgh", true],
])("the password hash %s needs a grant only if it is slow for the proxy to check", (hash, needsGrant) => {
  const ingress = [{ host: "ci.test", path: "/", port: 80, tls: "off", users: [{ name: "ann", hash }] }] as const;
  expect(requiredGrantsOf({}, { ingress }).includes("priority")).toBe(needsGrant);
});

test("a confined token's command may change the cluster's lists about stacks, but not its settings", () => {
  const state = initialState();
  const changing = (change: Change) => () =>
    confine({ token: "ci", pattern: "ci" }, () => outcomeOf(undefined, [change]))(state, {} as CommandContext);
  expect(changing(putEntry("deletedVolume", "ci_data"))).not.toThrow();
  expect(changing(putEntry("stackGrants", { stack: "ci", grants: ["privileged"] }))).toThrow(
    "changes something outside",
  );
  expect(changing({ op: "put", kind: "cluster", record: { ...clusterOf(state), ipv6: false } })).toThrow(
    "changes something outside",
  );
});

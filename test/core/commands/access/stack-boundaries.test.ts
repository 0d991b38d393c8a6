// Tests two stacks that share volumes, networks, secrets and configs. Deploying or removing one stack must not change
// the other.

import { describe, expect, test } from "vitest";
import { putSecret } from "#core/commands/access/secrets.ts";
import { repositoryReadiness } from "#core/commands/backups/due-backups.ts";
import { restoreVolume } from "#core/commands/backups/volume-backups.ts";
import type { Command } from "#core/commands/base/command.ts";
import { rollbackService } from "#core/commands/services/services.ts";
import { type DeployResult, deployStack, removeStack } from "#core/commands/stacks/deploy-stack.ts";
import type { Volume } from "#core/model/records.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { applyChanges } from "#core/model/world.ts";
import { load, problems } from "#test/compose/harness.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

/** A single-node cluster to which tests deploy Compose files. */
class Cluster {
  readonly world = new WorldModel();
  readonly state = this.world.state;
  readonly node = this.world.node("n1");

  run<Result>(command: Command<Result>): Result {
    const outcome = command(this.state, commandContext(this.world.nowMs));
    applyChanges(this.state, outcome.changes);
    return outcome.result;
  }

  /** `secrets`: the values of the stack's own secrets, by their full names. */
  deploy(stack: string, file: string, secrets: Readonly<Record<string, string>> = {}): DeployResult {
    const given = Object.entries(secrets).map(([name, value]) => secretOf(name, value));
    return this.run(deployStack(specFrom(stack, file), given));
  }

  remove(name: string, volumes = false): DeployResult {
    return this.run(removeStack({ name, volumes }));
  }

  volume(name: string): Volume {
    return [...this.state.volume.values()].find((one) => one.name === name) ?? expect.fail(`no volume ${name}`);
  }

  named(kind: "network" | "secret", name: string): object | undefined {
    return [...this.state[kind].values()].find((one) => one.name === name);
  }

  /** Records that a volume has a backup encrypted with this password. */
  backedUp(name: string, password: string): void {
    const { id } = this.volume(name);
    this.state.volumeBackup.set(id, { id, usedSettings: { repository: "n1:/srv", password } });
  }
}

function specFrom(stack: string, file: string): StackSpec {
  const loaded = load(`name: ${stack}\n${file}`, { environment: { VALUE: "x" } });
  return loaded.stack ?? expect.fail(problems(loaded).join("\n"));
}

function secretOf(name: string, value: string): Parameters<typeof putSecret>[0] {
  return { name, value: { id: `${name}=${value}`, sealed: value, isText: true } };
}

function mounting(volume: string, declaration: string): string {
  return `services: {app: {image: web, volumes: ["${volume}:/data"]}}\nvolumes: {${volume}: {${declaration}}}`;
}

function stepDescriptions({ steps }: DeployResult, kind: string): readonly string[] {
  return steps.filter(({ subject }) => subject.kind === kind).map((step) => `${step.kind} ${step.description}`.trim());
}

const SAFE = `x-davit: {copies: 2, backup: {repository: "n1:/srv", schedule: "0 3 * * *", keep: {last: 3}}}`;
const KEEP_ONE = `x-davit: {backup: {repository: "n1:/srv", keep: {last: 1}}}`;
const EXTERNAL = "external: true";

function shopWithData(): Cluster {
  const cluster = new Cluster();
  cluster.deploy("shop", mounting("data", SAFE));
  return cluster;
}

describe("volume of another stack", () => {
  test("a volume is unchanged when another stack mounts it as external, and when that stack is removed with its volumes", () => {
    const cluster = shopWithData();
    const before = cluster.volume("shop_data");
    const result = cluster.deploy("ci", mounting("shop_data", EXTERNAL));
    expect([stepDescriptions(result, "volume"), result.warnings]).toEqual([["unchanged"], []]);
    cluster.remove("ci", true);
    expect(cluster.volume("shop_data")).toEqual(before);
  });

  test.each([KEEP_ONE, "x-davit: {copies: 2, copy_every: 1h}"])(
    "a stack cannot set %s on a volume of another stack",
    (settings) => {
      expect(() => shopWithData().deploy("ci", mounting("shop_data", `${EXTERNAL}, ${settings}`))).toThrow(
        "volume shop_data belongs to stack shop, so this file cannot set x-davit.backup or x-davit.copies",
      );
    },
  );

  test("a stack can mount another stack's volume with a warning if its Compose file repeats that volume's settings", () => {
    const cluster = shopWithData();
    const before = cluster.volume("shop_data");
    const { warnings } = cluster.deploy("ci", mounting("shop_data", `${EXTERNAL}, ${SAFE}`));
    expect(warnings).toEqual([expect.stringContaining("have no effect here")]);
    cluster.deploy("ci", mounting("shop_data", EXTERNAL));
    expect(cluster.volume("shop_data")).toEqual(before);
  });

  test("a stack cannot take over the volume of another stack by declaring its name", () => {
    expect(() => shopWithData().deploy("ci", mounting("own", "name: shop_data"))).toThrow("belongs to stack shop");
  });

  test("a volume keeps its backup settings after its stack is removed, and another stack can change them until the original stack is redeployed", () => {
    const cluster = shopWithData();
    cluster.remove("shop");
    cluster.deploy("store", mounting("shop_data", EXTERNAL));
    expect(cluster.volume("shop_data").backup?.keep).toEqual({ last: 3 });
    cluster.deploy("store", mounting("shop_data", `${EXTERNAL}, ${KEEP_ONE}`));
    expect(cluster.volume("shop_data").backup?.keep).toEqual({ last: 1 });
    cluster.deploy("shop", mounting("data", SAFE));
    cluster.deploy("store", mounting("shop_data", EXTERNAL));
    expect(cluster.volume("shop_data").backup?.keep).toEqual({ last: 3 });
  });

  test("a per-replica volume cannot be deleted while another stack mounts it, and no other stack can declare a volume with that name", () => {
    const cluster = new Cluster();
    cluster.deploy("shop", mounting("data", "x-davit: {per_replica: true}"));
    cluster.world.run(2_000);
    expect(() => cluster.deploy("ci", mounting("own", "name: shop_data.2"))).toThrow("reserved for a replica");
    cluster.deploy("ci", mounting("one", `${EXTERNAL}, name: shop_data.1`));
    expect(() => cluster.remove("shop", true)).toThrow("service ci_app mounts it");
  });
});

test.each(["volumes", "networks"] as const)(
  "a deploy is rejected if an entry in the stack's %s claims to belong to another stack",
  (kind) => {
    const spec = specFrom("ci", mounting("data", ""));
    const foreign = { ...spec, [kind]: spec[kind].map((one) => ({ ...one, stack: "shop" })) };
    expect(() => new Cluster().run(deployStack(foreign))).toThrow(
      expect.objectContaining({ code: "invalid_input", message: expect.stringContaining("'shop', not to 'ci'") }),
    );
  },
);

describe("external volume without an owning stack", () => {
  test.each([
    ["first", "second"],
    ["second", "first"],
  ])(
    "an external volume keeps the backup settings from one stack (%s) when another stack (%s) that mounts the volume is deployed",
    (setter, other) => {
      const cluster = new Cluster();
      for (const stack of ["first", "second"]) cluster.deploy(stack, mounting("nas", EXTERNAL));
      cluster.deploy(setter, mounting("nas", `${EXTERNAL}, ${SAFE}`));
      const before = cluster.volume("nas");
      expect(before.backup).toBeDefined();
      cluster.deploy(other, mounting("nas", EXTERNAL));
      expect(() => cluster.deploy(other, mounting("nas", `${EXTERNAL}, ${KEEP_ONE}`))).toThrow(`from stack ${setter}`);
      expect(() => cluster.deploy(other, mounting("own", "name: nas"))).toThrow("volume nas");
      expect(cluster.volume("nas")).toEqual(before);
      cluster.deploy(setter, mounting("nas", EXTERNAL));
      expect(cluster.volume("nas").backup).toBeUndefined();
    },
  );

  test("an external volume keeps the backup settings saved by davit 0.2.0, which did not record which stack set them", () => {
    const cluster = new Cluster();
    cluster.deploy("first", mounting("nas", EXTERNAL));
    cluster.deploy("second", mounting("nas", `${EXTERNAL}, ${SAFE}`));
    const { configuredByStack: _unknown, ...old } = cluster.volume("nas");
    cluster.state.volume.set(old.id, old);
    expect(cluster.deploy("first", mounting("nas", EXTERNAL)).warnings).toEqual([
      expect.stringContaining("volume nas keeps its backups"),
    ]);
    expect(stepDescriptions(cluster.deploy("second", mounting("nas", `${EXTERNAL}, ${SAFE}`)), "volume")).toEqual([
      "unchanged",
    ]);
    expect(cluster.deploy("first", mounting("nas", EXTERNAL)).warnings).toEqual([]);
    cluster.deploy("second", mounting("nas", `${EXTERNAL}, ${KEEP_ONE}`));
    expect(cluster.volume("nas").backup?.keep).toEqual({ last: 1 });
  });
});

describe("removal of a volume's backup and replica settings", () => {
  test.each([
    ["", "update its backups end, its second copy ends"],
    [KEEP_ONE, "update its scheduled backups end (keep: last 3 → last 1), its second copy ends"],
  ])(
    "the deploy plan lists the backups and volume replicas that will stop when a volume's settings change to {%s}",
    (settings, step) => {
      expect(stepDescriptions(shopWithData().deploy("shop", mounting("data", settings)), "volume")).toEqual([step]);
    },
  );

  test("after a volume's backup settings are removed, its backups can still be restored with the former repository and password", () => {
    const cluster = shopWithData();
    cluster.backedUp("shop_data", "old_password");
    cluster.deploy("shop", mounting("data", ""));
    cluster.world.run(2_000);
    const worldOf = () => cluster.world.world();
    cluster.run(restoreVolume({ ref: "shop_data", snapshot: "latest", worldOf, isConnected: () => true }));
    const record = cluster.state.volumeBackup.get(cluster.volume("shop_data").id) ?? expect.fail("no backups");
    expect(repositoryReadiness(worldOf(), record, cluster.node, "read")).toMatchObject({
      repository: { node: "n1" },
      volume: { backup: { password: "old_password" } },
    });
  });
});

describe("network shared by two stacks", () => {
  const on = (declaration: string): string =>
    `services: {app: {image: web, networks: [back]}}\nnetworks: {back: {name: back, ${declaration}}}`;

  function shared(): Cluster {
    const cluster = new Cluster();
    cluster.deploy("shop", on("internal: true"));
    cluster.deploy("ci", on(EXTERNAL));
    return cluster;
  }

  test("a shared network stays internal when its owning stack is removed, and is removed with the last stack that uses it", () => {
    const cluster = shared();
    expect(stepDescriptions(cluster.remove("shop"), "network")).toEqual([
      "update it is kept, because it is used by ci_app",
    ]);
    cluster.deploy("ci", on(EXTERNAL));
    expect(cluster.named("network", "back")).toMatchObject({ internal: true });
    cluster.remove("ci");
    expect(cluster.named("network", "back")).toBeUndefined();
  });

  test("a shared network cannot be changed or removed by a stack that does not own it", () => {
    const cluster = shared();
    const before = cluster.named("network", "back");
    expect(() => cluster.deploy("ci", on("internal: false"))).toThrow("belongs to stack shop");
    cluster.remove("ci");
    expect(cluster.named("network", "back")).toEqual(before);
  });

  test.each(["shop", "renamed"])(
    "after the stack that owned a shared network is removed, a newly deployed stack (named %s) can define that network",
    (stack) => {
      const cluster = shared();
      cluster.remove("shop");
      cluster.deploy("ci", on(EXTERNAL));
      cluster.deploy(stack, on("internal: true"));
      expect(cluster.named("network", "back")).toMatchObject({ stack, external: false });
    },
  );
});

describe("secret of a stack", () => {
  const using = (declaration: string): string =>
    `services: {app: {image: web, secrets: [key]}}\nsecrets: {key: {name: key, ${declaration}}}`;
  const OWN = using("environment: VALUE");

  function shared(): Cluster {
    const cluster = new Cluster();
    cluster.deploy("shop", OWN, { key: "one" });
    cluster.deploy("ci", using(EXTERNAL));
    return cluster;
  }

  test("a secret is kept while another stack uses it, even if the owning stack drops the secret or is removed", () => {
    const cluster = shared();
    const stays = ["secret key stays, because it is used by ci_app"];
    expect(cluster.deploy("shop", "services: {app: {image: web}}").warnings).toEqual(stays);
    expect(cluster.remove("shop").warnings).toEqual(stays);
    expect(stepDescriptions(cluster.deploy("ci", using(EXTERNAL)), "service")).toEqual(["unchanged"]);
  });

  test("a stack's secret can be taken over by another stack, or become shared, only after the owning stack no longer defines the secret", () => {
    const cluster = shared();
    expect(() => cluster.deploy("renamed", OWN, { key: "one" })).toThrow("belongs to stack shop");
    expect(() => cluster.run(putSecret(secretOf("key", "one"), true))).toThrow("belongs to stack shop");
    cluster.remove("shop");
    cluster.deploy("renamed", OWN, { key: "one" });
    expect(cluster.named("secret", "key")).toMatchObject({ stack: "renamed" });
    cluster.remove("renamed");
    expect(cluster.run(putSecret(secretOf("key", "one"), true)).stack).toBeUndefined();
  });

  test("a stack keeps a secret of its Compose file that no service uses since a rollback", () => {
    const cluster = new Cluster();
    cluster.deploy("shop", "services: {app: {image: web}}");
    cluster.deploy("shop", OWN, { key: "one" });
    cluster.run(rollbackService({ ref: "shop_app" }));
    expect(() => cluster.run(putSecret(secretOf("key", "two"), true))).toThrow("belongs to stack shop");
  });

  test("a stack keeps a secret of its Compose file that only the backups of its volume use", () => {
    const cluster = new Cluster();
    const file = `services: {app: {image: web, volumes: ["data:/data"]}}
volumes: {data: {x-davit: {backup: {repository: "n1:/srv", password: key}}}}
secrets: {key: {name: key, environment: VALUE}}`;
    cluster.deploy("shop", file, { key: "one" });
    expect(() => cluster.run(putSecret(secretOf("key", "two"), true))).toThrow("belongs to stack shop");
    expect(() => cluster.deploy("other", OWN, { key: "two" })).toThrow("belongs to stack shop");
  });

  test("a secret cannot be changed or removed while backups are encrypted with it", () => {
    const cluster = shopWithData();
    cluster.deploy("keys", OWN, { key: "one" });
    cluster.backedUp("shop_data", "key");
    expect(() => cluster.deploy("keys", OWN, { key: "two" })).toThrow("backups of shop_data can only be read with its");
    expect(cluster.remove("keys").warnings).toEqual(["secret key stays, because it is used by shop_data"]);
  });
});

test("a config keeps its content when another stack defines a config of the same name, and when that other stack is removed", () => {
  const cluster = new Cluster();
  const withConfig = (content: string): string =>
    `services: {app: {image: web, configs: [site]}}\nconfigs: {site: {name: site, content: ${content}}}`;
  cluster.deploy("shop", withConfig("ours"));
  const before = [...cluster.state.configFile.values()];
  for (const content of ["theirs", "ours"]) cluster.deploy("ci", withConfig(content));
  cluster.remove("ci");
  cluster.world.run(30_000);
  expect([...cluster.state.configFile.values()]).toEqual(before);
});

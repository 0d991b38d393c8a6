// Tests what a restored coordinator reports as missing, and that no deployment brings back an older image or secret.

import { describe, expect, test } from "vitest";
import { putSecret } from "#core/commands/access/secrets.ts";
import type { IncomingSecret } from "#core/commands/checks/check-secrets.ts";
import { dismissRestoreWarnings, recordReplacedCoordinator } from "#core/commands/cluster/restore.ts";
import { addImage, imageReferencesToKeep, removeImage } from "#core/commands/images/images.ts";
import { removeService, rollbackService, updateService } from "#core/commands/services/services.ts";
import { deployPartOfStack, deployStack, removeStack } from "#core/commands/stacks/deploy-stack.ts";
import { confine } from "#core/confinement/confine.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { missingImageGrants } from "#core/grants/missing-grants.ts";
import { StackScope } from "#core/grants/stack-scope.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { applyChanges, copyState, type State } from "#core/model/world.ts";
import { networkOf, serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { JOB, template, UNTIL_DONE, type WorldModel } from "#test/fakes/world-model.ts";
import { setList } from "#test/set-list.ts";
import {
  apply,
  clusterOf as modelOf,
  lacking,
  problemsOf,
  publishing,
  reportsOf,
  restore,
  runningIds,
} from "./restored-world.ts";

const ROUTE = { host: "shop.test", path: "/", port: 80, tls: "off" } as const;

/** Deploys a stack, and lets the tasks of its jobs succeed. */
function deploy(world: WorldModel, ...services: readonly ServiceSpec[]): void {
  apply(world, deployStack(stackOf(services[0]?.stack ?? "", services)));
  for (const { id, run, desired } of world.state.task.values())
    if (run !== undefined && desired === "running")
      world.status(id, { state: "complete", exitCode: 0, exhausted: true });
  world.run(5_000);
}

/** Pushes the image whose content is identified by `digit`, and returns its reference. */
function push(world: WorldModel, name: string, digit: string, stack?: string): string {
  const config = { digest: `sha256:${digit.repeat(64)}`, sizeBytes: 1 };
  return apply(world, addImage({ name, stack }, { config, layers: [], platform: "linux/amd64" })).reference;
}

const web = (image = "web:v1", stack = "shop"): ServiceSpec => serviceOf(stack, "web", { image });

/** A job that runs at each deployment. */
function job(name: string, image = "job:1"): ServiceSpec {
  const mode = { kind: "replicated-job", completions: 1, concurrency: 1 } as const;
  return { ...serviceOf("shop", name, { mode, image, template: { restart: UNTIL_DONE } }), job: JOB };
}

function yearlyJob(name: string, image?: string): ServiceSpec {
  return { ...job(name, image), job: { ...JOB, schedule: { cron: "0 0 1 6 *", timezone: "UTC" } } };
}

function sleeper(image = "api:1"): ServiceSpec {
  return { ...serviceOf("shop", "api", { image }), scale: { min: 0, idleMs: 10_000, ports: [80] }, ingress: [ROUTE] };
}

function fallAsleep(world: WorldModel): void {
  for (const service of world.state.service.values())
    if (service.name === "shop_api") world.state.service.set(service.id, { ...service, idleReplicas: 0 });
  world.run(60_000);
}

test("a problem reports the lost changes that only a replaced coordinator had accepted, even if an earlier problem was dismissed", () => {
  const world = modelOf(2);
  const { changes, events } = recordReplacedCoordinator(world.state, "n2");
  applyChanges(world.state, changes);
  expect(problemsOf(world).map(({ summary }) => summary)).toEqual([
    "lacks the changes that n2 accepted alone",
    "was told to take over",
  ]);
  expect([events?.length, recordReplacedCoordinator(world.state, "n2").changes]).toEqual([1, []]);
});

describe("services after a restore", () => {
  test("if the nodes match the coordinator's backup, a restore warns only about what davit cannot verify", () => {
    const now = modelOf(3);
    push(now, "app:1", "a");
    deploy(now, web("app:1"), job("seed"), yearlyJob("report"), sleeper());
    fallAsleep(now);
    const { world } = restore(now, copyState(now.state), ["n3"]);
    expect(problemsOf(world)).toMatchObject([{ kind: "coordinator_restored" }]);
    expect(problemsOf(world)[0]?.reason).toMatch(
      /changes to tokens, .* outdated: shop_api, shop_report, shop_seed\. These nodes did not list their images: n3$/,
    );
  });

  test("a restored coordinator reports jobs and scaled-to-zero services that its backup lacks until their stack is deployed again", () => {
    const now = modelOf(2);
    deploy(now, web());
    const backup = copyState(now.state);
    const services = [web(), job("seed"), yearlyJob("report"), sleeper()];
    deploy(now, ...services);
    fallAsleep(now);
    const { world, notes } = restore(now, backup);
    expect(lacking(world)).toEqual([
      "lacks changes to the stack shop: the sleeping service shop_api (shop.test) is missing; the job or service shop_report is missing; the job shop_seed is missing",
    ]);
    expect(notes.join()).toContain("shop_seed is missing. Deploy the stack again: `davit deploy --name shop`");
    deploy(world, web("web:v1", "blog"));
    apply(world, deployPartOfStack(stackOf("shop", [sleeper()])));
    expect(lacking(world)).toEqual([expect.stringMatching(/shop: the job or service shop_report/)]);
    deploy(world, ...services);
    expect(lacking(world)).toEqual([]);
  });

  test("a restored coordinator adopts a running job that its backup lacks, and reports that the job's settings are unknown", () => {
    const now = modelOf(2);
    const backup = copyState(now.state);
    apply(now, deployStack(stackOf("shop", [job("seed")])));
    expect(lacking(restore(now, backup).world)).toEqual([expect.stringContaining("shop_seed lacks its schedule")]);
  });

  test("a second coordinator restore still reports what the first restore found missing, although the nodes no longer have that information", () => {
    const now = modelOf(2);
    const backup = copyState(now.state);
    deploy(now, yearlyJob("report"));
    const { world } = restore(now, backup);
    expect(lacking(restore(world, copyState(world.state)).world)).toEqual([expect.stringContaining("shop_report")]);
  });

  test("a coordinator restore reports a job that ran a newer version after the backup, but not a service update that was rolled back", () => {
    const now = modelOf(2);
    deploy(now, web(), job("seed"));
    const backup = copyState(now.state);
    deploy(now, web("web:v2"), job("seed", "job:2"));
    apply(now, rollbackService({ ref: "shop_web" }));
    expect(lacking(restore(now, backup).world)).toEqual([
      "lacks changes to the stack shop: shop_seed lacks its newest version",
    ]);
  });

  test.each([
    ["routes (shop.test)", { ingress: [{ ...ROUTE, sticky: true }] }],
    ["routes (none)", { ingress: [] }],
    ["network policy", { reach: { policy: [] } }],
    ["settings for scaling to zero", { scale: { min: 0, idleMs: 10_000, ports: [80] } }],
  ] as const)("a change that replaced no task is named: %s", (text, change) => {
    const now = modelOf(2);
    deploy(now, { ...web(), ingress: [ROUTE] });
    const backup = copyState(now.state);
    deploy(now, { ...web(), ingress: [ROUTE], ...change });
    const { world } = restore(now, backup);
    expect(lacking(world)).toEqual([`lacks changes to the stack shop: shop_web lacks its newest ${text}`]);
    apply(world, removeStack({ name: "shop", volumes: false }));
    expect(clusterOf(world.state).restore?.missing).toEqual([]);
  });

  test("a job that a coordinator restore brings back is reported until the user removes the job again", () => {
    const now = modelOf(2);
    deploy(now, web(), yearlyJob("report"));
    const backup = copyState(now.state);
    deploy(now, web());
    const { world } = restore(now, backup);
    expect(lacking(world)).toEqual([expect.stringMatching(/shop_report is back.*davit service rm shop_report/)]);
    apply(world, removeService({ ref: "shop_report" }));
    expect(lacking(world)).toEqual([]);
  });

  test("a coordinator restore reports a running service whose config files exist only on the nodes", () => {
    const now = modelOf(2);
    const mounts = [{ kind: "config", config: "c".repeat(64), name: "c", target: "/c", mode: 0o444 }] as const;
    const backup = copyState(now.state);
    now.deploy("web", { kind: "global" }, template({ container: { ...template().container, mounts } }));
    now.run(20_000);
    expect(lacking(restore(now, backup).world)).toEqual([
      expect.stringContaining("web lacks the files of its configs"),
    ]);
  });

  test("a coordinator restore reports a node that joined after the backup, and a dashboard that was enabled after the backup", () => {
    const now = modelOf(2);
    const backup = copyState(now.state);
    now.node("n3");
    now.state.cluster.set("cluster", { ...clusterOf(now.state), dashboard: { host: "davit.test", tls: "auto" } });
    const { world, notes } = restore(now, backup);
    expect(lacking(world)).toEqual(["lacks the node n3: it joined after the backup was made"]);
    expect(notes.join()).toContain("the dashboard is no longer served at davit.test");
  });
});

describe("pushed images after a restore", () => {
  /** Returns a cluster whose service runs the image `app:1`, and a backup of it. */
  function deployed(...services: readonly ServiceSpec[]): { now: WorldModel; backup: State } {
    const now = modelOf(2);
    push(now, "app:1", "a");
    deploy(now, ...services);
    return { now, backup: copyState(now.state) };
  }

  test.each(["app:1", "app:2"])(
    "a deployment keeps the running image that was pushed as %s after the backup",
    (name) => {
      const { now, backup } = deployed(web("app:1"));
      push(now, name, "b");
      deploy(now, web(name));
      const { world } = restore(now, backup);
      deploy(world, web(name));
      expect(runningIds(world)).toEqual(runningIds(now));
      expect(lacking(world)).toEqual([expect.stringContaining(`lacks the newest image ${name}`)]);
      push(world, name, "b");
      deploy(world, web(name));
      expect(runningIds(world)).toEqual(runningIds(now));
      expect(lacking(world)).toEqual([]);
    },
  );

  test.each(["app:1", "app:2"])(
    "a job whose image %s was pushed after the backup cannot be deployed until the image is pushed again, and the nodes keep it",
    (name) => {
      const { now, backup } = deployed(yearlyJob("report", "app:1"));
      const reference = push(now, name, "b");
      deploy(now, yearlyJob("report", name));
      const { world } = restore(now, backup);
      const message = `its image ${name} was pushed after the backup`;
      expect(() => deploy(world, yearlyJob("report", name))).toThrow(message);
      expect(() => apply(world, updateService({ ref: "shop_report", patch: { image: name } }))).toThrow(message);
      expect(imageReferencesToKeep(world.state)).toContain(reference);
      push(world, name, "b");
      deploy(world, yearlyJob("report", name));
      expect([...world.state.serviceVersion.values()].at(-1)?.spec.template.container.image).toBe(reference);
    },
  );

  test("after a coordinator restore, a job gets the newer image that its stack runs, while another stack's deploy of that image name is refused", () => {
    const { now, backup } = deployed(web("app:1"), yearlyJob("report", "app:1"));
    const reference = push(now, "app:1", "b");
    deploy(now, web("app:1"), yearlyJob("report", "app:1"));
    const { world } = restore(now, backup);
    deploy(world, web("app:1"), yearlyJob("report", "app:1"));
    expect([...world.state.serviceVersion.values()].at(-1)?.spec).toMatchObject({
      name: "shop_report",
      template: { container: { image: reference } },
    });
    push(world, "app:1", "c", "shop");
    expect(() => deploy(world, web("app:1", "blog"))).toThrow("was pushed after the backup");
    apply(world, dismissRestoreWarnings());
    deploy(world, web("app:1", "blog"));
    expect([...world.state.serviceVersion.values()].at(-1)?.spec.template.container.image).toBe("app:1");
  });

  test("after a coordinator restore, if the nodes have two newer images with the same name, each service keeps its own image, and a new service gets neither", () => {
    const { now, backup } = deployed(web("app:1"));
    const worker = serviceOf("shop", "worker", { image: "app:1" });
    push(now, "app:1", "b");
    deploy(now, web("app:1"), worker);
    push(now, "app:1", "c");
    apply(now, deployPartOfStack(stackOf("shop", [worker])));
    const { world } = restore(now, backup);
    deploy(world, web("app:1"), worker);
    expect(runningIds(world)).toEqual(runningIds(now));
    expect(() => deploy(world, web("app:1"), worker, yearlyJob("report", "app:1"))).toThrow("shop_report: its image");
  });

  test("after a coordinator restore, one stack's newer image does not replace another stack's image of the same name", () => {
    const now = modelOf(2);
    for (const stack of ["shop", "blog"]) {
      push(now, "app:1", "a", stack);
      deploy(now, web("app:1", stack));
    }
    const backup = copyState(now.state);
    push(now, "app:1", "b", "shop");
    deploy(now, web("app:1"));
    const { world } = restore(now, backup);
    deploy(world, web("app:1", "blog"));
    expect(runningIds(world)).toEqual(runningIds(now));
    expect(problemsOf(world)[0]?.remedy).toContain("davit image push app:1 --stack shop");
    push(world, "app:1", "b", "shop");
    expect(lacking(world)).toEqual([]);
  });

  test("when an earlier image was pushed again after the backup, a deploy on the restored coordinator keeps running that image", () => {
    const { now } = deployed(web("app:1"));
    push(now, "app:1", "b");
    deploy(now, web("app:1"));
    const backup = copyState(now.state);
    push(now, "app:1", "a");
    deploy(now, web("app:1"));
    const { world } = restore(now, backup);
    deploy(world, web("app:1"));
    expect(runningIds(world)).toEqual(runningIds(now));
  });

  test("when a registry image replaced a pushed image after the backup, a deploy on the restored coordinator does not bring back the pushed image", () => {
    const { now, backup } = deployed(web("app:1"));
    apply(now, removeImage({ name: "app:1" }));
    deploy(now, web("app:1"));
    const { world } = restore(now, backup);
    deploy(world, web("app:1"));
    expect(runningIds(world)).toEqual(runningIds(now));
  });
});

describe("confined tokens after a restore", () => {
  function withConfinedShop(): WorldModel {
    const now = modelOf(2);
    now.state.userToken.set("ci", { id: "ci", stack: "shop", role: "deployer", confined: true } as never);
    return now;
  }

  test.each(["shared", "registry's"])(
    "a confined stack's newer image leaves the %s image of that name to others",
    (kind) => {
      const now = withConfinedShop();
      if (kind === "shared") push(now, "app:1", "a");
      deploy(now, web("app:1", "blog"));
      const backup = copyState(now.state);
      const reference = push(now, "app:1", "b", "shop");
      deploy(now, web("app:1"));
      const { world } = restore(now, backup);
      for (const stack of ["blog", "shop"]) deploy(world, web("app:1", stack));
      expect(runningIds(world)).toEqual(runningIds(now));
      expect(problemsOf(world)[0]?.remedy).toContain("davit image push app:1 --stack shop");
      expect(missingImageGrants(world.state, "shop", reference)).toEqual([]);
      push(world, "app:1", "b", "shop");
      expect(lacking(world)).toEqual([]);
    },
  );

  function deployAsToken(world: WorldModel, spec: ServiceSpec): void {
    apply(world, confine({ token: "ci", pattern: "shop" }, deployStack(stackOf("shop", [spec]))));
  }

  test.each([
    ["app:1", "shared"],
    ["app:1", "blog's"],
    ["registry.test:5000/app:1", "registry's"],
  ])("a stack's newer image %s that no task runs leaves the %s image of that name alone", (name, kind) => {
    const now = withConfinedShop();
    if (kind !== "registry's") push(now, name, "a", kind === "shared" ? undefined : "blog");
    deploy(now, web(name, "blog"));
    const backup = copyState(now.state);
    const reference = push(now, name, "b", "shop");
    const { world } = restore(now, backup);
    deploy(world, web(name, "blog"));
    expect(runningIds(world)).toEqual(runningIds(now));
    expect(clusterOf(world.state).restore?.missing).toEqual([{ kind: "image", name, stack: "shop", reference }]);
    expect(() => deploy(world, web(name))).toThrow(
      expect.objectContaining({ hint: expect.stringContaining(`${name} --stack shop`) }),
    );
  });

  test("a stack that pushes the content of an earlier shared image does not untag the current one", () => {
    const now = withConfinedShop();
    for (const digit of ["a", "b"]) push(now, "app:1", digit);
    const backup = copyState(now.state);
    push(now, "app:1", "a", "shop");
    deploy(now, web("app:1"));
    expect(restore(now, backup).world.state.image).toEqual(backup.image);
  });

  test.each(["blog", undefined])(
    "a stack gets no right to a lost image of the stack %s by having one of that name",
    (stack) => {
      const now = withConfinedShop();
      push(now, "app:1", "a", "shop");
      const backup = copyState(now.state);
      const reference = push(now, "app:1", "b", stack);
      expect(new StackScope(restore(now, backup).world.state, "shop").images.owns(reference)).toBe(false);
    },
  );

  test("if older agents cannot say whose a lost image is, the token is told to push it again", () => {
    const now = withConfinedShop();
    const backup = copyState(now.state);
    push(now, "app:1", "a", "shop");
    deploy(now, web("app:1"));
    const reports = new Map([...reportsOf(now.state)].map(([id, { imagePushes: _pushes, ...report }]) => [id, report]));
    const { world } = restore(now, backup, [], reports);
    const hint = "push the same image with `davit image push --stack shop IMAGE`";
    expect(() => deployAsToken(world, web("app:1"))).toThrow(expect.objectContaining({ hint }));
    push(world, "app:1", "a", "shop");
    deployAsToken(world, web("app:1"));
    expect(runningIds(world)).toEqual(runningIds(now));
  });

  test("a token's push does not stand in for a lost image that may be another stack's", () => {
    const now = withConfinedShop();
    const backup = copyState(now.state);
    const reference = push(now, "app:1", "a", "blog");
    deploy(now, web("app:1", "blog"));
    const { world } = restore(now, backup);
    const config = { digest: `sha256:${"b".repeat(64)}`, sizeBytes: 1 };
    const command = addImage({ name: "app:1", stack: "shop" }, { config, layers: [], platform: "linux/amd64" });
    apply(world, (state, context) => command(state, { ...context, isConfined: true }));
    expect(clusterOf(world.state).restore?.missing).toMatchObject([{ reference }]);
  });

  test.each(["missing", "outdated"])(
    "wide grants do not cover the host name and port of another stack's %s service",
    (kind) => {
      const now = withConfinedShop();
      const stackGrants = [{ stack: "shop", grants: ["host=*.apps.test", "port=8000-8009"] }];
      setList(now.state, "stackGrants", stackGrants);
      const idle = serviceOf("blog", "web", { replicas: 0 });
      if (kind === "outdated") deploy(now, idle);
      const backup = copyState(now.state);
      const ingress = [{ ...ROUTE, host: "blog.apps.test" }];
      const lost = { ...publishing(idle, 8000), ingress };
      deploy(now, lost);
      const { world } = restore(now, backup);
      for (const spec of [{ ...web(), ingress }, publishing(web(), 8000), publishing(web(), 8000, 8009, "host")])
        expect(() => deployAsToken(world, spec)).toThrow("also used outside the stack");
      expect(new StackScope(world.state, "blog").routes.isServedOutside("blog.apps.test")).toBe(false);
      deployAsToken(world, publishing(web(), 8000, 8009));
      deploy(world, lost);
      expect(lacking(world)).toEqual([]);
    },
  );

  test("the network of another stack's missing service is taken, unless the stack has created it", () => {
    const now = withConfinedShop();
    const backup = copyState(now.state);
    for (const [stack, names] of [
      ["shop", ["front"]],
      ["blog", ["front", "back"]],
    ] as const) {
      const specs = names.map((name) => ({ ...networkOf("shop", name), stack, external: stack === "blog" }));
      const networks = specs.map(({ name }) => ({ network: name, aliases: [] }));
      apply(
        now,
        deployStack(stackOf(stack, [serviceOf(stack, "web", { replicas: 0, template: { networks } })], specs)),
      );
    }
    const scope = new StackScope(restore(now, backup).world.state, "shop");
    expect(["shop_front", "shop_back"].map((name) => scope.owns("network", name))).toEqual([true, false]);
    expect([scope.ownerOf("network", "shop_back"), scope.ownerOf("service", "blog_web")]).toEqual(["other", "lost"]);
  });

  test("the names of a stack that the backup lacks are not free for a stack with a shorter name", () => {
    const now = withConfinedShop();
    const backup = copyState(now.state);
    deploy(now, { ...yearlyJob("report"), name: "shop_c_report", stack: "shop_c" });
    const scope = new StackScope(restore(now, backup).world.state, "shop");
    expect(["shop_c_report", "shop_d_report"].map((name) => scope.owns("service", name))).toEqual([false, true]);
  });
});

describe("secrets after a restore", () => {
  const secretOf = (name: string, id: string): IncomingSecret => ({ name, value: { id, sealed: id, isText: true } });

  function using(...secrets: readonly string[]): ServiceSpec {
    const secretEnv = secrets.map((secret) => ({ variable: secret.toUpperCase(), secret }));
    return serviceOf("shop", "web", { template: { container: { ...template().container, secretEnv } } });
  }

  test("after a coordinator restore, a stack cannot be deployed with outdated values of shared secrets, and setting the newer values again replaces no task", () => {
    const now = modelOf(2);
    const setBoth = (world: WorldModel, suffix: string): void => {
      for (const name of ["key", "token"]) apply(world, putSecret(secretOf(name, `${name}-${suffix}`), true));
    };
    setBoth(now, "old");
    deploy(now, using("key", "token"));
    const backup = copyState(now.state);
    setBoth(now, "new");
    const { world } = restore(now, backup);
    expect(lacking(world)).toEqual([expect.stringContaining("secret key"), expect.stringContaining("secret token")]);
    expect(() => deploy(world, using("key"))).toThrow("its value was changed after the backup");
    setBoth(world, "new");
    deploy(world, using("key", "token"));
    expect(runningIds(world)).toEqual(runningIds(now));
    expect(lacking(world)).toEqual([]);
  });

  test("after a coordinator restore, a user can choose a secret's older value from the backup by setting that value again", () => {
    const now = modelOf(2);
    apply(now, putSecret(secretOf("key", "old"), true));
    deploy(now, using("key"));
    const backup = copyState(now.state);
    apply(now, putSecret(secretOf("key", "new"), true));
    const { world } = restore(now, backup);
    apply(world, putSecret(secretOf("key", "old"), true));
    expect(lacking(world)).toEqual([]);
    expect(runningIds(world).filter((id) => runningIds(now).includes(id))).toEqual([]);
  });

  test("a restored coordinator reports a stack's missing secret under that stack, and redeploying the stack brings the secret back", () => {
    const now = modelOf(2);
    const backup = copyState(now.state);
    const deployment = deployStack(stackOf("shop", [using("shop_key")]), [secretOf("shop_key", "new")]);
    apply(now, deployment);
    const { world } = restore(now, backup);
    expect(lacking(world)).toEqual([expect.stringMatching(/stack shop: the secret shop_key/)]);
    apply(world, deployment);
    expect(lacking(world)).toEqual([]);
  });
});

test("the restore and the status name the tokens that may have been revoked after the backup", () => {
  const world = modelOf(1);
  const add = ({ state }: WorldModel, name: string, fields: object = {}) =>
    state.userToken.set(name, { id: name, name, createdAtMs: 0, expiresAtMs: Infinity, ...fields } as never);
  for (const name of ["ci", "ann"]) add(world, name);
  add(world, "revoked", { revokedAtMs: 1 });
  add(world, "expired", { expiresAtMs: world.nowMs });
  const { world: restored, notes } = restore(world, copyState(world.state));
  expect(notes.join()).toContain("revoked them since: ann, ci. Revoke those again with `davit token revoke NAME`");
  restored.state.userToken.delete("revoked");
  restored.state.userToken.delete("expired");
  add(restored, "new", { createdAtMs: world.nowMs + 1 });
  expect(problemsOf(restored).at(-1)?.reason).toContain("revoked them since: ann, ci. ");
});

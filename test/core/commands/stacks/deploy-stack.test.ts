// Tests the pure commands that deploy and remove a stack: the records they change, the records they keep, and the plan
// they report.

import { createHash } from "node:crypto";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { DavitError } from "#core/base/errors.ts";
import { idSourceFrom } from "#core/base/ids.ts";
import type { Command } from "#core/commands/base/command.ts";
import { scaleService } from "#core/commands/services/services.ts";
import { deployPartOfStack, deployStack, removeStack } from "#core/commands/stacks/deploy-stack.ts";
import { versionsOf } from "#core/facts/services/versions.ts";
import { type ConfigFile, type ConfigMount, MAX_CONFIG_BYTES } from "#core/model/services/mounts.ts";
import type { ServiceSpec, StackSpec } from "#core/model/services/service-spec.ts";
import { applyChanges, type MutableState } from "#core/model/world.ts";
import { plan } from "#core/plan/plan.ts";
import { createNextRunCalculator } from "#system/calendar.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { networkOf, serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { initialState, template, WorldModel } from "#test/fakes/world-model.ts";

function run<Result>(state: MutableState, command: Command<Result>) {
  const outcome = command(state, commandContext(1_000));
  applyChanges(state, outcome.changes);
  return outcome;
}

function thrownError(act: () => unknown): DavitError {
  try {
    act();
  } catch (error) {
    if (error instanceof DavitError) return error;
    throw error;
  }
  return expect.fail("it was not refused");
}

const anyService = fc
  .record({
    name: fc.constantFrom("web", "api", "store", "worker"),
    image: fc.constantFrom("web:v1", "web:v2", "api:v1"),
    replicas: fc.integer({ min: 0, max: 5 }),
    env: fc.dictionary(fc.constantFrom("A", "B", "C"), fc.constantFrom("1", "2")),
    labels: fc.dictionary(fc.constantFrom("tier", "team"), fc.constantFrom("x", "y")),
    hasVolume: fc.boolean(),
  })
  .map(({ name, hasVolume, ...rest }) =>
    serviceOf("shop", name, { ...rest, ...(hasVolume ? { volume: `shop_${name}` } : {}) }),
  );

const anyStack: fc.Arbitrary<StackSpec> = fc
  .uniqueArray(anyService, { selector: (service) => service.name, maxLength: 4 })
  .chain((services) =>
    fc.boolean().map((hasNetwork) => stackOf("shop", services, hasNetwork ? [networkOf("shop", "back")] : [])),
  );

describe("stack deploy", () => {
  test("a second deploy of the same stack changes nothing, regardless of earlier deploys", async () => {
    await fc.assert(
      fc.property(fc.array(anyStack, { minLength: 1, maxLength: 5 }), (stacks) => {
        const state = initialState();
        for (const stack of stacks) run(state, deployStack(stack));
        const again = run(state, deployStack(stacks.at(-1) as StackSpec));
        expect(again.changes).toEqual([]);
        expect(again.events).toEqual([]);
        expect(again.result.steps.every((step) => step.kind === "unchanged")).toBe(true);
      }),
    );
  });

  test("a dry run lists exactly the events that the deploy emits, in order", async () => {
    await fc.assert(
      fc.property(fc.array(anyStack, { minLength: 1, maxLength: 5 }), (stacks) => {
        const state = initialState();
        for (const stack of stacks) {
          const { steps } = deployStack(stack)(state, commandContext(1_000)).result;
          const outcome = run(state, deployStack(stack));
          expect(outcome.result.steps).toEqual(steps);
          expect(outcome.events.map((event) => event.type)).toEqual(steps.flatMap((step) => step.eventType ?? []));
          expect(outcome.events.map((event) => event.subject.name)).toEqual(
            steps.filter((step) => step.kind !== "unchanged").map((step) => step.subject.name),
          );
        }
      }),
    );
  });

  test("a deploy does not rewrite the records of services that it reports as unchanged", async () => {
    await fc.assert(
      fc.property(anyStack, anyStack, (first, second) => {
        const state = initialState();
        run(state, deployStack(first));
        const before = new Map([...state.service.values()].map((service) => [service.name, service]));
        const { steps } = run(state, deployStack(second)).result;
        for (const step of steps) {
          if (step.kind !== "unchanged" || step.subject.kind !== "service") continue;
          const now = [...state.service.values()].find((service) => service.name === step.subject.name);
          expect(now).toBe(before.get(step.subject.name));
        }
      }),
    );
  });

  test("the deploy plan describes a service update without showing the values of environment variables", () => {
    const state = initialState();
    run(state, deployStack(stackOf("shop", [serviceOf("shop", "web", { env: { KEY: "hidden" } })])));
    const { result } = run(
      state,
      deployStack(
        stackOf("shop", [serviceOf("shop", "web", { image: "web:v2", replicas: 3, env: { KEY: "other", MORE: "1" } })]),
      ),
    );
    expect(result.steps[0]?.description).toBe("image web:v1 → web:v2, environment ~KEY +MORE, replicas 2 → 3");
    expect(result.steps[0]?.replacesTasks).toBe(true);
    expect(JSON.stringify(result)).not.toContain("other");
  });

  test("changing a service's labels creates a new version but replaces no task", () => {
    const state = initialState();
    run(state, deployStack(stackOf("shop", [serviceOf("shop", "web")])));
    const { result } = run(
      state,
      deployStack(stackOf("shop", [serviceOf("shop", "web", { labels: { tier: "front" } })])),
    );
    expect(result.steps[0]).toMatchObject({ kind: "update", description: "labels +tier", replacesTasks: false });
    expect([...state.service.values()][0]).toMatchObject({ version: 2, previousVersion: 1, index: 2 });
  });

  test("changing only the number of replicas creates no new version", () => {
    const state = initialState();
    run(state, deployStack(stackOf("shop", [serviceOf("shop", "web")])));
    run(state, scaleService({ ref: "shop_web", replicas: 5 }));
    const { result } = run(state, deployStack(stackOf("shop", [serviceOf("shop", "web")])));
    expect(result.steps[0]?.description).toBe("replicas 5 → 2");
    expect([...state.service.values()][0]).toMatchObject({ version: 1, index: 3, mode: { replicas: 2 } });
  });

  test("a service keeps ten versions, which always include its current, previous and last stable versions", () => {
    const state = initialState();
    for (let at = 1; at <= 15; at++) {
      run(state, deployStack(stackOf("shop", [serviceOf("shop", "web", { image: `web:v${at}` })])));
      const first = state.serviceVersion.get([...state.serviceVersion.keys()][0] ?? "");
      if (at === 1 && first !== undefined) state.serviceVersion.set(first.id, { ...first, stable: true });
    }
    const [service] = state.service.values();
    const kept = versionsOf(state, service?.id ?? "").map((version) => version.version);
    expect(kept).toEqual([1, 7, 8, 9, 10, 11, 12, 13, 14, 15]);
  });

  test("a deploy removes services that are no longer in the file, but keeps their volumes and warns about them", () => {
    const state = initialState();
    run(
      state,
      deployStack(stackOf("shop", [serviceOf("shop", "web"), serviceOf("shop", "store", { volume: "shop_data" })])),
    );
    const { result, events } = run(state, deployStack(stackOf("shop", [serviceOf("shop", "web")])));
    expect(events.map((event) => event.message)).toEqual(["service shop_store removed: its tasks stop"]);
    expect(result.warnings).toEqual(["volume shop_data is no longer in the stack; its data stays"]);
    expect(state.volume.size).toBe(1);
  });

  test("a deploy does not warn about the leftover volume that keeps the data replaced by a volume import", () => {
    const state = initialState();
    run(state, deployStack(stackOf("shop", [serviceOf("shop", "store", { volume: "shop_data" })])));
    for (const volume of state.volume.values()) state.volume.set(volume.id, { ...volume, originalName: "shop_other" });
    expect(run(state, deployStack(stackOf("shop", [serviceOf("shop", "web")]))).result.warnings).toEqual([]);
  });
});

describe("deploy validation", () => {
  const cases: readonly {
    readonly what: string;
    readonly service: ServiceSpec;
    readonly code: string;
    readonly says: string;
  }[] = [
    {
      what: "too many replicas",
      service: serviceOf("shop", "web", { replicas: 10_001 }),
      code: "invalid_input",
      says: "10001 replicas",
    },
    {
      what: "half a replica",
      service: serviceOf("shop", "web", { replicas: 0.5 }),
      code: "invalid_input",
      says: "whole number",
    },
    {
      what: "a job that says nothing of its runs",
      service: serviceOf("shop", "web", { mode: { kind: "global-job" } }),
      code: "invalid_input",
      says: "is a global-job and needs 'job'",
    },
    {
      what: "a name that is none",
      service: { ...serviceOf("shop", "web"), name: "Shop Web" },
      code: "invalid_input",
      says: "not a service name",
    },
    {
      what: "a service of another stack",
      service: serviceOf("other", "web"),
      code: "invalid_input",
      says: "belongs to stack 'other'",
    },
    {
      what: "one port twice",
      service: serviceOf("shop", "web", { template: { ports: [port(80, 8_080), port(81, 8_080)] } }),
      code: "conflict",
      says: "publishes tcp port 8080 twice",
    },
    {
      what: "ports that are none",
      service: serviceOf("shop", "web", { template: { ports: [port(80, 70_000)] } }),
      code: "invalid_input",
      says: "from 1 to 65535",
    },
  ];
  for (const { what, service, code, says } of cases) {
    test(`a deploy with ${what} is rejected with a specific error`, () => {
      const error = thrownError(() => deployStack(stackOf("shop", [service]))(initialState(), commandContext(1)));
      expect(error.code).toBe(code);
      expect(error.message).toContain(says);
    });
  }

  test("a deploy reports all validation errors at once", () => {
    const faulty = stackOf("shop", [
      serviceOf("shop", "web", { replicas: -1 }),
      serviceOf("shop", "api", { mode: { kind: "global-job" } }),
      serviceOf("shop", "api"),
    ]);
    const error = thrownError(() => deployStack(faulty)(initialState(), commandContext(1)));
    expect(error.code).toBe("invalid_input");
    expect(error.details.map((detail) => detail.where)).toEqual(["services.shop_api", "shop_web", "shop_api"]);
  });

  test("a deploy is rejected if a service uses a volume or network that the stack does not define", () => {
    const web = serviceOf("shop", "web", {
      volume: "shop_data",
      template: { networks: [{ network: "shop_back", aliases: [] }] },
    });
    const mountsNothing = {
      ...stackOf("shop", [
        { ...web, template: { ...template({ volume: "shop_data" }), networks: web.template.networks } },
      ]),
      volumes: [],
    };
    const error = thrownError(() => deployStack(mountsNothing)(initialState(), commandContext(1)));
    expect(error.details.map((detail) => detail.message)).toEqual([
      "mounts volume 'shop_data', which is not defined in the stack",
      "is on network 'shop_back', which is not defined in the stack",
    ]);
  });

  test("a deploy is rejected if a volume name already belongs to another stack", () => {
    const state = initialState();
    run(state, deployStack(stackOf("shop", [serviceOf("shop", "store", { volume: "data" })])));
    const error = thrownError(() =>
      deployStack(stackOf("blog", [serviceOf("blog", "store", { volume: "data" })]))(state, commandContext(1)),
    );
    expect(error).toMatchObject({
      code: "already_exists",
      message: "cannot create volume data: it exists and belongs to stack shop",
    });
  });

  test("a port published by a global service cannot be published by another service", () => {
    const api = serviceOf("shop", "api", { mode: { kind: "global" }, template: { ports: [port(80, 7_000)] } });
    const web = serviceOf("shop", "web", { template: { ports: [port(80, 7_000)] } });
    const error = thrownError(() => deployStack(stackOf("shop", [api, web]))(initialState(), commandContext(1)));
    expect(error).toMatchObject({ code: "conflict" });
    expect(error.message).toContain("port 7000/tcp is also published by shop_api");
  });

  test("a deploy cannot change the mode of an existing service", () => {
    const state = initialState();
    run(state, deployStack(stackOf("shop", [serviceOf("shop", "web")])));
    const error = thrownError(() =>
      deployStack(stackOf("shop", [serviceOf("shop", "web", { mode: { kind: "global" } })]))(state, commandContext(1)),
    );
    expect(error).toMatchObject({
      code: "not_supported",
      hint: expect.stringContaining("davit service rm shop_web") as string,
    });
  });
});

describe("stack removal", () => {
  test("removing a stack removes its services and networks, and its volumes only on request", () => {
    const state = initialState();
    run(
      state,
      deployStack(stackOf("shop", [serviceOf("shop", "store", { volume: "shop_data" })], [networkOf("shop", "back")])),
    );
    const { result } = run(state, removeStack({ name: "shop", volumes: false }));
    expect(result.steps.map((step) => step.eventType)).toEqual(["service.removed", "network.removed"]);
    expect(result.warnings).toEqual(["these volumes stay: shop_data"]);
    expect([state.service.size, state.network.size, state.volume.size]).toEqual([0, 0, 1]);
    run(state, removeStack({ name: "shop", volumes: true }));
    expect(state.volume.size).toBe(0);
  });

  test("removing an unknown stack fails with not_found", () => {
    expect(
      thrownError(() => removeStack({ name: "shop", volumes: true })(initialState(), commandContext(1))).code,
    ).toBe("not_found");
  });
});

function port(target: number, published: number): ServiceSpec["template"]["ports"][number] {
  return { target, published: { from: published, to: published }, protocol: "tcp", mode: "ingress" };
}

describe("configs", () => {
  const contents = (text: string): ConfigFile => ({
    id: createHash("sha256").update(text).digest("hex"),
    data: Buffer.from(text).toString("base64"),
  });
  const mounting = (...configs: readonly ConfigFile[]): StackSpec => {
    const plain = template({ image: "web:v1" });
    const mounts = configs.map((config, at): ConfigMount => {
      return { kind: "config", config: config.id, name: `c${at}`, target: `/c${at}`, mode: 0o444 };
    });
    const web = serviceOf("shop", "web", { template: { container: { ...plain.container, mounts } } });
    return { ...stackOf("shop", [web]), configs };
  };

  test("configs are stored once, and a deploy with the same contents writes nothing", () => {
    const state = initialState();
    run(state, deployStack(mounting(contents("a"), contents("b"))));
    expect([...state.configFile.keys()].sort()).toEqual([contents("a").id, contents("b").id].sort());
    expect(run(state, deployStack(mounting(contents("a"), contents("b")))).changes).toEqual([]);
  });

  test("when a config changes, the deploy plan names it, and the tasks that mount it are replaced", () => {
    const state = initialState();
    run(state, deployStack(mounting(contents("a"), contents("b"))));
    const [step] = run(state, deployStack(mounting(contents("a"), contents("c")))).result.steps;
    expect(step).toMatchObject({ kind: "update", description: "config c1 changed", replacesTasks: true });
  });

  test("a config is deleted only when no retained service version mounts it", () => {
    const state = initialState();
    run(state, deployStack(mounting(contents("a"))));
    run(state, deployStack(mounting(contents("b"))));
    const planned = (): readonly string[] => {
      const { steps } = plan(
        { ...new WorldModel().world(), state },
        2_000,
        idSourceFrom("x"),
        createNextRunCalculator(),
      );
      return steps.flatMap((step) => (step.kind === "removeConfigs" ? step.ids : []));
    };
    expect(planned(), "a rollback would need it").toEqual([]);
    for (let at = 0; at < 12; at++) run(state, deployStack(mounting(contents(`v${at}`))));
    expect(planned()).toContain(contents("a").id);
    expect(planned()).not.toContain(contents("v11").id);
  });

  test("corrupt, oversized, missing and unused configs are all reported in one error", () => {
    const large = contents("x".repeat(MAX_CONFIG_BYTES + 1));
    const spec = mounting({ ...contents("a"), id: contents("b").id }, large, contents("c"));
    const missing = mounting(contents("d"));
    const services = [...spec.services, { ...missing.services[0], name: "shop_api" } as ServiceSpec];
    const wrong = {
      ...spec,
      services,
      configs: [...(spec.configs ?? []), { id: contents("e").id, data: "%" }, contents("f")],
    };
    const { details } = thrownError(() => run(initialState(), deployStack(wrong)));
    const text = details.map(({ where, message }) => `${where} ${message}`).join("\n");
    expect(text).toMatch(/configs\[0\] its id is not the SHA-256/);
    expect(text).toMatch(/configs\[1\] is larger than 500 KB/);
    expect(text).toMatch(/configs\[3\] is not base64/);
    expect(text).toMatch(/configs\[4\] is mounted by no service/);
    expect(text).toMatch(/shop_api mounts config 'c0', whose contents were not sent/);
  });
});

test.each([
  [{ networkMode: "host" }, { ports: [{ target: 1, published: { from: 1, to: 1 }, protocol: "tcp", mode: "host" }] }],
  [{ networkMode: "none" }, { networks: [{ network: "shop_back", aliases: [] }] }],
  [{ networkMode: "none" }, { probe: { kind: "tcp", port: 1 } }],
] as const)(
  "a deploy is rejected if a service's network mode conflicts with its other settings (mode: %j, settings: %j)",
  (container, more) => {
    const plain = template({ image: "web:v1" });
    const { probe, ...rest } = { probe: plain.health.probe, ...more };
    const changed = { container: { ...plain.container, ...container }, health: { ...plain.health, probe }, ...rest };
    const stack = stackOf("shop", [serviceOf("shop", "web", { template: changed })], [networkOf("shop", "back")]);
    expect(thrownError(() => run(initialState(), deployStack(stack))).message).toMatch(/network mode '?(host|none)/);
  },
);

test("a deployment of some services warns of unprotected data, as that of all does", () => {
  const world = new WorldModel();
  world.node("n1");
  const ingress = [{ host: "a.test", path: "/", port: 80, tls: "off", compress: true }] as const;
  const plain = stackOf("shop", [{ ...serviceOf("shop", "db", { volume: "shop_data" }), ingress }]);
  const backup = { repository: "n9:/srv", password: "key" };
  const stack = { ...plain, volumes: plain.volumes.map((volume) => ({ ...volume, copy: {}, backup })) };
  const [whole, part] = [deployStack, deployPartOfStack].map(
    (deploy) => deploy(stack)(world.state, commandContext(1_000)).result.warnings,
  );
  expect(part?.join()).toMatch(/gets no second copy.*there is no node n9/);
  expect(part).toEqual(whole);
});

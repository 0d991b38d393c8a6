// Tests how Compose files are loaded into stacks, and the errors for invalid files.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { assert as check, property, string as anyString } from "fast-check";
import { describe, expect, test } from "vitest";
import { KEYS } from "#compose/keys/table.ts";
import { interpolateText } from "#compose/tree/interpolate.ts";
import { renderProblem } from "#compose/tree/node.ts";
import { parseFile } from "#compose/tree/parse.ts";
import { parseBytes, parseDuration, splitWords } from "#compose/values/values.ts";
import { load, problems, services, web } from "./harness.ts";

test("a Compose file with CR-only line endings loads normally", () => {
  const loaded = load("# shop\rservices:\r  web:\r    image: nginx\r");
  expect(services(loaded)["web"]?.template.container.image).toBe("nginx");
});

test("a Compose file that was pasted together with a Markdown code fence gets a single error", () => {
  expect(problems(load("```yaml\nservices:\n  web: {image: nginx}\n```\n"))).toEqual([
    "compose.yaml:1:1 the file starts with a code fence, as in Markdown: remove the first and the last line of the block",
  ]);
});

describe("Compose services", () => {
  test("a service that sets only an image gets a name prefixed with the stack name, one replica and the documented defaults", () => {
    const service = web("");
    expect(service).toMatchObject({ name: "shop_web", stack: "shop", mode: { kind: "replicated", replicas: 1 } });
    expect(service.template).toMatchObject({
      settleMs: 1_000,
      health: { probe: { kind: "image" } },
      restart: { condition: "any" },
    });
    expect(service.update).toMatchObject({
      parallelism: 1,
      order: "stop-first",
      failureAction: "pause",
      monitorMs: 5_000,
    });
  });

  test("a service can publish ports in short and long syntax, with ranges, host addresses and protocols", () => {
    const { ports } = web(
      'ports: ["8080:80", "127.0.0.1:53:53/udp", "8080-8089:80", "3000-3001:4000-4001", {target: 80, published: "9000", mode: host}, "80"]',
    ).template;
    expect(ports).toEqual([
      { target: 53, published: { from: 53, to: 53 }, protocol: "udp", mode: "ingress", hostIp: "127.0.0.1" },
      { target: 80, published: { from: 8080, to: 8080 }, protocol: "tcp", mode: "ingress" },
      { target: 80, published: { from: 8080, to: 8089 }, protocol: "tcp", mode: "ingress" },
      { target: 80, published: { from: 9000, to: 9000 }, protocol: "tcp", mode: "host" },
      { target: 80, published: { from: 30_000, to: 32_767 }, protocol: "tcp", mode: "ingress" },
      { target: 4000, published: { from: 3000, to: 3000 }, protocol: "tcp", mode: "ingress" },
      { target: 4001, published: { from: 3001, to: 3001 }, protocol: "tcp", mode: "ingress" },
    ]);
  });

  test("a service's environment combines env files, its own variables and values from the shell", () => {
    const service = web(
      'env_file: [a.env, {path: missing.env, required: false}]\nenvironment:\n  - "A=1"\n  - HERE\n  - GONE',
      {
        environment: { HERE: "yes" },
        files: { "a.env": "A=0\nB='two words'\n# comment\nC=${A}x\n" },
      },
    );
    expect(service.template.container.env).toEqual({ A: "1", B: "two words", C: "0x", HERE: "yes" });
  });

  test("environment values that look like numbers, times or booleans keep their original spelling", () => {
    expect(web("environment: {ZIP: 012, VERSION: 1.10, ON: yes, TIME: 1:30}").template.container.env).toEqual({
      ZIP: "012",
      VERSION: "1.10",
      ON: "yes",
      TIME: "1:30",
    });
  });

  test("a command string is split into arguments as a shell would split it, and a list is kept unchanged", () => {
    expect(web(`command: serve --name "a b" 'c d'`).template.container.command).toEqual([
      "serve",
      "--name",
      "a b",
      "c d",
    ]);
    expect(web("entrypoint: [sh, -c, 'a b']").template.container.entrypoint).toEqual(["sh", "-c", "a b"]);
  });

  test("a service's health check can be a command, a shell command, HTTP or TCP, or can be disabled", () => {
    expect(
      web("healthcheck: {test: [CMD, true], interval: 2s, retries: 5, start_period: 1m}").template.health,
    ).toMatchObject({
      probe: { kind: "command", argv: ["true"] },
      intervalMs: 2_000,
      retries: 5,
      startPeriodMs: 60_000,
    });
    expect(web("healthcheck: {test: curl -f localhost}").template.health.probe).toEqual({
      kind: "shell",
      command: "curl -f localhost",
    });
    expect(web("healthcheck: {disable: true}").template.health.probe).toEqual({ kind: "none" });
    expect(web("x-davit: {health: {http: {port: 80, path: /up}}, settle: 3s}").template).toMatchObject({
      health: { probe: { kind: "http", port: 80, path: "/up" } },
      settleMs: 3_000,
    });
    expect(web("x-davit: {health: {tcp: {port: 5432}, interval: 1s}}").template.health).toMatchObject({
      probe: { kind: "tcp", port: 5432 },
      intervalMs: 1_000,
    });
  });

  test("the deploy section sets a service's replicas, labels, placement, resources, and restart and update policies", () => {
    const service = web(
      `deploy:
  replicas: 6
  labels: {team: a}
  placement: {constraints: ["node.labels.disk==ssd", "node.hostname != n1"], preferences: [{spread: node.labels.zone}], max_replicas_per_node: 2}
  resources: {limits: {cpus: "0.5", memory: 64M}, reservations: {memory: 32m, generic_resources: [{discrete_resource_spec: {kind: gpu, value: 1}}]}}
  restart_policy: {condition: on-failure, delay: 5s, max_attempts: 3, window: 1m}
  update_config: {parallelism: 2, delay: 10s, order: start-first, failure_action: rollback, max_failure_ratio: 0.1, monitor: 30s}`,
    );
    expect(service.mode).toEqual({ kind: "replicated", replicas: 6 });
    expect(service.labels).toEqual({ team: "a" });
    expect(service.template.placement).toEqual({
      constraints: [
        { attribute: "node.hostname", operator: "!=", value: "n1" },
        { attribute: "node.labels.disk", operator: "==", value: "ssd" },
      ],
      spreadOver: ["node.labels.zone"],
      maxPerNode: 2,
      platforms: [],
    });
    expect(service.template.resources).toMatchObject({
      limits: { cpus: 0.5, memoryBytes: 67_108_864 },
      reservations: { memoryBytes: 33_554_432, generic: { gpu: 1 } },
    });
    expect(service.template.restart).toEqual({
      condition: "on-failure",
      delayMs: 5_000,
      maxAttempts: 3,
      windowMs: 60_000,
    });
    expect(service.update).toEqual({
      parallelism: 2,
      delayMs: 10_000,
      order: "start-first",
      failureAction: "rollback",
      maxFailureRatio: 0.1,
      monitorMs: 30_000,
    });
  });

  test("a service can mount named volumes by their full names, absolute host paths and tmpfs", () => {
    const loaded = load(
      "services:\n  db:\n    image: x\n    volumes: [data:/data, /srv:/srv:ro, shared:/s]\n    tmpfs: /tmp:size=1m\nvolumes:\n  data:\n  shared: {external: true}\n",
    );
    expect(problems(loaded)).toEqual([]);
    expect(loaded.stack?.services[0]?.template.container.mounts).toEqual([
      { kind: "volume", volume: "shop_data", target: "/data", readOnly: false },
      { kind: "volume", volume: "shared", target: "/s", readOnly: false },
      { kind: "bind", source: "/srv", target: "/srv", readOnly: true, createSource: true },
      { kind: "tmpfs", target: "/tmp", sizeBytes: 1_048_576 },
    ]);
  });
});

describe("merging of several Compose files", () => {
  test("merging Compose files combines mappings, appends lists, replaces commands and deduplicates ports", () => {
    const loaded = load([
      'services:\n  web:\n    image: a\n    command: [one]\n    environment: {A: "1", B: "1"}\n    ports: ["80:80"]\n    cap_add: [NET_ADMIN]',
      'services:\n  web:\n    image: b\n    command: [two]\n    environment: ["B=2"]\n    ports: ["80:80", "81:81"]\n    cap_add: [SYS_TIME]',
    ]);
    const container = loaded.stack?.services[0]?.template.container;
    expect(container).toMatchObject({
      image: "b",
      command: ["two"],
      env: { A: "1", B: "2" },
      runtime: { capAdd: ["NET_ADMIN", "SYS_TIME"] },
    });
    expect(loaded.stack?.services[0]?.template.ports.length).toBe(2);
  });

  test("in an override file, !reset removes a value and !override replaces it", () => {
    const loaded = load([
      'services:\n  web:\n    image: a\n    ports: ["80:80"]\n    user: me',
      'services:\n  web:\n    ports: !override ["90:90"]\n    user: !reset null',
    ]);
    expect(loaded.stack?.services[0]?.template.ports.map((port) => port.published.from)).toEqual([90]);
    expect(loaded.stack?.services[0]?.template.container.user).toBeUndefined();
  });

  test("an override file without services does not change the stack", () => {
    const text = "services:\n  web:\n    image: a\n    ports: ['80:80']\n";
    expect(load([text, "services: {}"]).stack).toEqual(load(text).stack);
  });
});

describe("errors in Compose files", () => {
  test("all errors of a Compose file are reported together, sorted, each with file, line, column and key path", () => {
    const loaded = load(
      'services:\n  web:\n    image: a\n    ports: ["99999:80"]\n    imagee: b\n    deploy: {replicas: many}\n    secrets: [a]\n',
    );
    expect(problems(loaded)).toEqual([
      "compose.yaml:4:13 services.web.ports[0]: '99999:80' is not a port range (1–65535)",
      "compose.yaml:5:5 services.web.imagee: unknown key; did you mean image?",
      "compose.yaml:6:24 services.web.deploy.replicas: 'many' is not a whole number from 0 to 10000",
      "compose.yaml:7:15 services.web.secrets[0]: secret 'a' is not declared under secrets: at the top level",
    ]);
    expect(loaded.stack).toBeUndefined();
  });

  test.each([
    ["services: {w: {image: a, replicas: 3}}", "services.w.replicas", "did you mean deploy.replicas?"],
    ["services: {w: {image: a, x-davit: {timezone: UTC}}}", "timezone", "did you mean schedule.timezone?"],
    ["services: {w: {image: a, x-davit: {port: 80}}}", "port", "known: health, settle, "],
    ["services: {w: {image: a, deploy: {ports: [80]}}}", "services.w.deploy.ports", "; write it as services.w.ports"],
    ["services: {w: {image: a, aliases: [b]}}", "aliases", "did you mean networks.NAME.aliases?"],
    ["services: {w: {image: a}}\nreplicas: 3", "replicas", "did you mean services.NAME.deploy.replicas?"],
    ["services: {w: {image: a, timeout: 3s}}", "timeout", "known: annotations, attach, "],
    ["services: {w: {image: a}}\nwhat: 3", "what", "known: version, name, services, networks, volumes, "],
  ])(
    "the error for an unknown Compose key suggests where it belongs if it is valid in only a few places, and otherwise lists the known keys: %s",
    (text, key, hint) => {
      const [problem] = problems(load(text));
      expect(problem).toContain(`${key}: unknown key`);
      expect(problem).toContain(hint);
    },
  );

  test("when a percentage is given where Compose requires a number, the error points to the x-davit key that accepts percentages", () => {
    const text = "services: {w: {image: a, deploy: {rollback_config: {parallelism: 25%}}}}";
    expect(problems(load(text))).toEqual([
      "compose.yaml:1:66 services.w.deploy.rollback_config.parallelism: must be a number, not '25%': set a percentage in x-davit.rollback.parallelism",
    ]);
  });

  test("errors for an undeclared volume, an unsupported option and a misspelled key each explain the cause", () => {
    const text = problems(
      load(
        "services:\n  web:\n    build: .\n    volumes: [nowhere:/x]\n    x-davit: {lease: 30s, heath: 1}\n    deploy: {mode: replicated-job}\n",
      ),
    ).join("\n");
    expect(text).not.toContain("services.web.build");
    expect(text).toContain("volume 'nowhere' is not declared");
    expect(text).toContain("works only with on_lease_lost: stop");
    expect(text).toContain("did you mean health?");
  });

  test("a dependency on an unknown service and a dependency cycle are both reported", () => {
    const text = problems(
      load("services:\n  a: {image: x, depends_on: [b]}\n  b: {image: x, depends_on: [a, c]}\n"),
    ).join("\n");
    expect(text).toContain("there is no service 'c'");
    expect(text).toContain("services.a.depends_on: is circular");
  });

  test("every key of the Compose specification is classified by how davit supports it, unless its parent key is rejected or ignored as a whole", () => {
    const { paths } = JSON.parse(readFileSync(join(import.meta.dirname, "fixtures/schema-keys.json"), "utf8")) as {
      paths: string[];
    };
    const nearest = (path: string): string =>
      path === "" || path in KEYS ? path : nearest(path.replace(/\.?[^.]*$/, ""));
    const without = paths.filter((path) => {
      const own = KEYS[nearest(path)];
      return (
        own === undefined || (KEYS[path] === undefined && !["refused", "ignored", "not yet"].includes(own.support))
      );
    });
    expect(without).toEqual([]);
  });

  test("a service with a profile is loaded only when that profile is active, and a service without one is always loaded", () => {
    const text = "services:\n  web: {image: a}\n  debug: {image: b, profiles: [debug]}\n";
    expect(load(text).stack?.services.map((service) => service.name)).toEqual(["shop_web"]);
    expect(load(text, { profiles: ["debug"] }).stack?.services.length).toBe(2);
  });
});

describe("variable interpolation", () => {
  const cases: readonly (readonly [string, string])[] = [
    ["$A ${A}", "1 1"],
    ["${B:-x} ${B-x} ${E:-x} ${E-x}", "x x x "],
    ["${A:+y} ${B+y} ${E+y} ${E:+y}", "y  y "],
    ["${B:-${C:-${A}}}", "1"],
    ["$$A $1 100%", "$A $1 100%"],
  ];
  test.each(cases)("interpolation turns %s into %s", (text, expected) => {
    expect(interpolateText(text, { A: "1", E: "" }).text).toBe(expected);
  });

  test("a missing required variable is an error with the user's message, and any other missing variable is a warning", () => {
    const loaded = load("services:\n  web:\n    image: ${IMAGE:?set IMAGE}\n    user: $NOBODY\n");
    expect(problems(loaded)).toEqual(["compose.yaml:3:12 services.web.image: variable IMAGE is required: set IMAGE"]);
    expect(loaded.warnings.map(renderProblem)).toEqual([
      "compose.yaml:4:11 services.web.user: variable NOBODY is not set: davit uses an empty string",
    ]);
  });

  test("interpolation leaves a text without a dollar sign unchanged", () => {
    const isKept = property(anyString(), (text) => text.includes("$") || interpolateText(text, {}).text === text);
    expect(() => check(isKept)).not.toThrow();
  });
});

describe("value parsers", () => {
  test("durations, byte sizes and shell words are parsed, and malformed ones are rejected", () => {
    expect([parseDuration("1h2m3s4ms"), parseDuration("1.5s"), parseDuration("5"), parseDuration("s")]).toEqual([
      3_723_004,
      1_500,
      undefined,
      undefined,
    ]);
    expect([parseBytes("1k"), parseBytes("1.5GB"), parseBytes("7"), parseBytes("7x")]).toEqual([
      1_024,
      1_610_612_736,
      7,
      undefined,
    ]);
    expect([splitWords(`a "b\\"c" d\\ e`), splitWords("'a")]).toEqual([["a", 'b"c', "d e"], undefined]);
    expect(parseFile("a", "a: 1\nb: [").problems[0]?.at).toMatchObject({ line: 2 });
  });
});

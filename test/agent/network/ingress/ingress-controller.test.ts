// Tests the ingress controller against an in-memory proxy: changes that need no reload, changes that need one, and
// failures that must not affect other routes.

import { setImmediate } from "node:timers/promises";
import { beforeEach, describe, expect, test } from "vitest";
import type { FakeClock } from "#test/fakes/fake-clock.ts";
import type { BackendPool } from "#workers/agent/network/ingress/config/backend-pool.ts";
import {
  type IngressController,
  MAX_SAVED_RELOADS,
  RELOAD_INTERVAL_MS,
} from "#workers/agent/network/ingress/ingress-controller.ts";
import { IngressHost, endpoint, pemFor, route, view } from "./controller-fixture.ts";
import type { FakeProxy, MemoryFiles } from "./fake-proxy.ts";

let machine: IngressHost;
let files: MemoryFiles;
let proxy: FakeProxy;
let clock: FakeClock;

beforeEach(() => {
  machine = new IngressHost();
  ({ files, proxy, clock } = machine);
});

const newController = () => machine.newController();

test("the proxy reloads to add a TCP frontend for the first SNI route, but does not reload to remove it when no SNI route is left", async () => {
  const part = newController();
  const plain = { routes: [route("a.test")], endpoints: [endpoint("10.210.1.2")] };
  await part.apply(view({ web: plain }));
  const db = { routes: [route("db.test", { port: 5432, protocol: "tcp" })], endpoints: [endpoint("10.210.1.3")] };
  await part.apply(view({ db, web: plain }));
  expect(proxy.reloads).toBe(1);
  expect(files.texts.get("haproxy.cfg")).toContain("frontend davit-tcp");
  expect(files.texts.get("routes.map")).toMatch(/^db\.test\/ b\d+-[0-9a-f]+-16\|-\+t\|db$/m);
  expect(proxy.serversOf("db.test/")).toEqual(["10.210.1.3:5432"]);
  await part.apply(view({ db: { ...db, endpoints: [] }, web: plain }));
  expect(proxy.serversOf("db.test/")).toEqual([]);
  expect(proxy.commands.filter((command) => command.includes("davit-https"))).toEqual([]);
  await part.apply(view({ web: plain }));
  await clock.advance(RELOAD_INTERVAL_MS);
  await setImmediate();
  await part.apply(view({ web: plain }));
  expect([proxy.reloads, part.reportedProblem]).toEqual([1, undefined]);
  await part.apply(view({ web: { ...plain, routes: [route("a.test", { sticky: true })] } }));
  expect(proxy.reloads).toBe(2);
  expect(files.texts.get("haproxy.cfg")).not.toContain("frontend davit-tcp");
});

describe("ingress changes without a reload", () => {
  test("the dashboard's route leads to the agent's socket, and counts as served once it has its certificate", async () => {
    const part = newController();
    const [host, web] = ["davit.test", { routes: [route("a.test")] }];
    await part.apply(view({ web }));
    const services = { web, "-dashboard": { routes: [route(host, { tls: "auto" })] } };
    await part.apply(view(services));
    expect(await part.servesDashboard(host)).toBe(false);
    const certificates = [{ kind: "certificate", name: host, hosts: [host], pem: pemFor(host) }] as const;
    await part.apply(view(services, { certificates }));
    expect([await part.servesDashboard(host), proxy.reloads, part.reportedProblem]).toEqual([true, 0, undefined]);
    expect(files.texts.get("routes.map")).toContain("davit.test/ davit-dashboard|-+r|");
    await part.apply(view({ web }));
    expect(await part.servesDashboard(host)).toBe(false);
    expect(proxy.commands.filter((command) => command.includes("davit-dashboard"))).toEqual([]);
  });

  test("the proxy is started when the first route is added, and stopped when the last route is removed", async () => {
    const part = newController();
    await part.apply(view({}));
    expect(proxy.workers.size).toBe(0);
    await part.apply(view({ web: { routes: [route("a.test")], endpoints: [endpoint("10.210.1.2")] } }));
    expect(proxy.serversOf("a.test/")).toEqual(["10.210.1.2:8080"]);
    await part.apply(view({}));
    expect(proxy.workers.size).toBe(0);
    expect([...files.texts.keys()]).toEqual([]);
  });

  test("changes to hosts, endpoints, weights and maintenance mode need no proxy reload, and applying them twice sends no commands", async () => {
    const part = newController();
    await part.apply(view({ web: { routes: [route("a.test")], endpoints: [endpoint("10.210.1.2")] } }));
    const next = view({
      web: {
        routes: [route("a.test"), route("b.test", { path: "/shop" })],
        endpoints: [
          endpoint("10.210.1.3", { weight: 10 }),
          endpoint("10.210.1.2", { standing: "out" }),
          endpoint("10.210.1.4", { standing: "waiting" }),
        ],
        maintenance: true,
      },
    });
    await part.apply(next);
    expect(proxy.serversOf("a.test/")).toEqual(["10.210.1.3:8080"]);
    expect(proxy.serversOf("b.test/shop/")).toEqual(["10.210.1.3:8080"]);
    expect(proxy.current.maps.get("routes.map")?.get("b.test/shop/")).toMatch(/\|-\+m\|/);
    proxy.commands.length = 0;
    await part.apply(next);
    expect(proxy.commands).toEqual([]);
    expect([proxy.reloads, part.reportedProblem]).toEqual([0, undefined]);
  });

  test("when one backend server replaces another, the proxy enables the new server before it disables the old one", async () => {
    const part = newController();
    await part.apply(view({ web: { routes: [route("a.test")], endpoints: [endpoint("10.210.1.2")] } }));
    proxy.commands.length = 0;
    await part.apply(view({ web: { routes: [route("a.test")], endpoints: [endpoint("10.210.1.3")] } }));
    const states = proxy.commands.filter((command) => command.includes(" state "));
    expect(states.map((command) => command.split(" ").at(-1))).toEqual(["ready", "maint"]);
  });

  test("the proxy raises the other servers' weights before it enables a canary, and lowers them after it disables the canary", async () => {
    const part = newController();
    const old = [endpoint("10.210.1.2"), endpoint("10.210.1.3")];
    const about = (command: string): string => command.replace(/^set server \S+\//, "");
    await part.apply(view({ web: { routes: [route("a.test")], endpoints: old } }));
    proxy.commands.length = 0;
    await part.apply(
      view({ web: { routes: [route("a.test")], endpoints: [...old, endpoint("10.210.1.4", { weight: 5 })] } }),
    );
    const come = proxy.commands.filter((command) => command.startsWith("set server")).map(about);
    expect(come.slice(0, 2)).toEqual(["s1 weight 20", "s2 weight 20"]);
    expect(come.slice(2)).toEqual([
      expect.stringMatching(/addr 10.210.1.4 port 8080$/),
      expect.stringMatching(/state ready$/),
    ]);
    proxy.commands.length = 0;
    await part.apply(view({ web: { routes: [route("a.test")], endpoints: old } }));
    const gone = proxy.commands.filter((command) => command.startsWith("set server")).map(about);
    expect(gone).toEqual([expect.stringMatching(/state maint$/), "s1 weight 1", "s2 weight 1"]);
  });

  test("proxy connections to a removed task are closed as soon as their last request finishes", async () => {
    const part = newController();
    const service = { routes: [route("a.test")], endpoints: [endpoint("10.210.1.2"), endpoint("10.210.1.3")] };
    await part.apply(view({ web: service }));
    const [leaves, stays] = [proxy.server("10.210.1.2"), proxy.server("10.210.1.3")];
    Object.assign(leaves, { used: 2, idle: 3 });
    Object.assign(stays, { used: 1, idle: 4 });
    await part.apply(view({ web: { ...service, endpoints: [endpoint("10.210.1.3")] } }));
    Object.assign(leaves, { used: 1, idle: 1 });
    await clock.advance(300);
    expect(leaves).toMatchObject({ isOut: true, address: "10.210.1.2", used: 1, idle: 0 });
    await clock.advance(10_000);
    Object.assign(leaves, { used: 0, idle: 1 });
    await clock.advance(2_000);
    expect([leaves.idle, stays.idle]).toEqual([0, 4]);
    proxy.commands.length = 0;
    await clock.advance(60_000);
    expect(proxy.commands).toEqual([]);
    await part.apply(view({ web: service }));
    expect(proxy.serversOf("a.test/")).toEqual(["10.210.1.2:8080", "10.210.1.3:8080"]);
  });

  test("the proxy sends no requests to an endpoint with weight 0", async () => {
    const part = newController();
    const endpoints = [endpoint("10.210.1.2"), endpoint("10.210.1.3", { weight: 0 })];
    await part.apply(view({ web: { routes: [route("a.test")], endpoints } }));
    expect(proxy.serversOf("a.test/")).toEqual(["10.210.1.2:8080"]);
  });

  test("the proxy serves an ACME challenge before any route exists", async () => {
    const part = newController();
    await part.apply(view({}, { challenges: [{ token: "tok", answer: "tok.print" }] }));
    expect(proxy.current.maps.get("challenges.map")?.get("/.well-known/acme-challenge/tok")).toBe("tok.print");
  });

  test("certificates are added, replaced and removed without a proxy reload, and a restarted agent keeps a certificate that the coordinator has not resent", async () => {
    const part = newController();
    const services = { web: { routes: [route("a.test", { tls: "auto" as const })] } };
    const certificate = (pem: string) => ({ kind: "certificate" as const, name: "a.test", hosts: ["a.test"], pem });
    await part.apply(view(services));
    expect(proxy.current.list.size).toBe(0);
    const [first, second] = [pemFor("a.test"), pemFor("a.test")];
    await part.apply(view(services, { certificates: [certificate(first)] }));
    expect([...proxy.current.list.values()]).toEqual(["a.test"]);
    await part.apply(view(services, { certificates: [certificate(second)] }));
    expect([...proxy.current.certificates.values()].map((pem) => pem.trim())).toEqual([second.trim()]);
    await newController().apply(view(services));
    expect(proxy.current.list.size).toBe(1);
    await part.apply(view({ web: { routes: [route("b.test")] } }));
    expect(proxy.current.list.size).toBe(0);
    expect(proxy.reloads).toBe(0);
  });

  test("the proxy has the right servers after a restart of the proxy or of the agent, without a reload", async () => {
    const services = { web: { routes: [route("a.test")], endpoints: [endpoint("10.210.1.2")] } };
    await newController().apply(view(services));
    proxy.restart();
    expect(proxy.serversOf("a.test/")).toEqual(["10.210.1.2:8080"]);
    await newController().apply(view({ web: { routes: [route("a.test")], endpoints: [endpoint("10.210.1.9")] } }));
    expect(proxy.serversOf("a.test/")).toEqual(["10.210.1.9:8080"]);
    expect(proxy.reloads).toBe(0);
  });
});

/** Uses up all saved reloads but one, and ends with this view. Each changed `deny` must apply at once. */
async function leaveOneReload(part: IngressController, last: ReturnType<typeof view>): Promise<void> {
  for (let count = 0; count < MAX_SAVED_RELOADS; count++) {
    const { ingress } = view({ other: { routes: [route("deny.test", { deny: [`10.0.0.${count}`] })] } });
    await part.apply({ ...last, ingress: [...last.ingress, ...ingress] });
    expect(proxy.reloads).toBe(count);
  }
  await part.apply(last);
  proxy.reloads = 0;
}

describe("ingress changes that need a reload", () => {
  test("changing an ingress route's option reloads the proxy, a change after the saved reloads waits a minute, and other routes keep working", async () => {
    const part = newController();
    const endpoints = [endpoint("10.210.1.2")];
    await leaveOneReload(part, view({ web: { routes: [route("a.test"), route("b.test")], endpoints } }));
    await part.apply(view({ web: { routes: [route("a.test", { sticky: true }), route("b.test")], endpoints } }));
    expect(proxy.reloads).toBe(1);
    expect(files.texts.get("haproxy.cfg")).toContain("cookie davit-");
    await part.apply(
      view({ web: { routes: [route("a.test", { sticky: true, maxBodyBytes: 5 }), route("b.test")], endpoints } }),
    );
    expect(proxy.reloads).toBe(1);
    expect(part.reportedProblem).toContain("a.test/: changes take effect with the next reload");
    expect(part.ingressFault).toBe("awaits_reload");
    expect(part.servicesAwaitingReload).toEqual(["web"]);
    expect(proxy.serversOf("a.test/")).toEqual(["10.210.1.2:8080"]);
    expect(proxy.serversOf("b.test/")).toEqual(["10.210.1.2:8080"]);
    await clock.advance(RELOAD_INTERVAL_MS);
    await setImmediate();
    expect(proxy.reloads).toBe(2);
    expect(part.reportedProblem).toBeUndefined();
  });

  test("a connection that the proxy resets while it reloads is no failure", async () => {
    const part = newController();
    const endpoints = [endpoint("10.210.1.2")];
    await part.apply(view({ web: { routes: [route("a.test")], endpoints } }));
    proxy.resetsAfterReload = true;
    const applied = part.apply(view({ web: { routes: [route("a.test", { sticky: true })], endpoints } }));
    await clock.advance(1_000);
    await applied;
    expect([proxy.resetsAfterReload, part.reportedProblem]).toEqual([false, undefined]);
  });

  test("a failed reload stays reported while the next one waits for its turn", async () => {
    const part = newController();
    const endpoints = [endpoint("10.210.1.2")];
    await part.apply(view({ web: { routes: [route("a.test")], endpoints } }));
    const sticky = view({ web: { routes: [route("a.test", { sticky: true })], endpoints } });
    proxy.ignoresReloads = true;
    const applied = part.apply(sticky);
    await clock.advance(20_000);
    await applied;
    await part.apply(sticky);
    expect(part.reportedProblem).toContain("did not reload in time");
    proxy.ignoresReloads = false;
    await clock.advance(RELOAD_INTERVAL_MS);
    await setImmediate();
    expect(part.reportedProblem).toBeUndefined();
  });

  test("a service whose new route waits for a reload is reported until the proxy serves that route", async () => {
    const part = newController();
    const endpoints = [endpoint("10.210.1.2")];
    const web = { routes: [route("a.test", { sticky: true })], endpoints };
    await leaveOneReload(part, view({ web: { routes: [route("a.test")], endpoints } }));
    await part.apply(view({ web }));
    expect(part.servicesAwaitingReload).toEqual([]);
    const both = view({ web, slow: { routes: [route("b.test", { responseTimeoutMs: 90_000 })], endpoints } });
    await part.apply(both);
    expect(part.servicesAwaitingReload).toEqual(["slow"]);
    await clock.advance(RELOAD_INTERVAL_MS);
    await setImmediate();
    await part.apply(both);
    expect([part.servicesAwaitingReload, proxy.serversOf("b.test/")]).toEqual([[], ["10.210.1.2:8080"]]);
  });

  test("a deregistered endpoint is also removed from an old proxy worker that is still finishing its sessions", async () => {
    const part = newController();
    const endpoints = [endpoint("10.210.1.2"), endpoint("10.210.1.3")];
    await part.apply(view({ web: { routes: [route("a.test")], endpoints } }));
    proxy.hasOpenSessions = true;
    const sticky = [route("a.test", { sticky: true })];
    await part.apply(view({ web: { routes: sticky, endpoints } }));
    expect(proxy.workers.size).toBe(2);
    await part.apply(view({ web: { routes: sticky, endpoints: [endpoint("10.210.1.3")] } }));
    for (const worker of proxy.workers.values())
      expect(proxy.serversOf("a.test/", worker)).toEqual(["10.210.1.3:8080"]);
  });

  test("routes are applied although an old proxy worker has stopped its backends, but not if the current one has", async () => {
    const part = newController();
    const at = (address: string, sticky = true) =>
      view({ web: { routes: [route("a.test", sticky ? { sticky } : {})], endpoints: [endpoint(address)] } });
    await part.apply(at("10.210.1.2", false));
    proxy.hasOpenSessions = true;
    proxy.refusesCommand = (command, isOldWorker) =>
      isOldWorker && command.startsWith("set server") ? "Proxy is disabled.\n\n" : undefined;
    await part.apply(at("10.210.1.2"));
    await part.apply(at("10.210.1.3"));
    expect(proxy.workers.size).toBe(2);
    expect(part.reportedProblem).toBeUndefined();
    expect(proxy.serversOf("a.test/")).toEqual(["10.210.1.3:8080"]);
    const denying = [route("a.test", { deny: ["0.0.0.0/0"] })];
    await newController().apply(view({ web: { routes: denying, endpoints: [endpoint("10.210.1.3")] } }));
    expect(proxy.reloads).toBe(2);
    proxy.refusesCommand = (command) => (command.startsWith("set server") ? "Proxy is disabled.\n\n" : undefined);
    await expect(part.apply(at("10.210.1.4"))).rejects.toThrow("Proxy is disabled");
  });

  test("when a route has more endpoints than its backend has server slots, the proxy reloads with a larger backend", async () => {
    const part = newController();
    const endpoints = Array.from({ length: 40 }, (_, at) => endpoint(`10.210.1.${at + 2}`));
    await part.apply(view({ web: { routes: [route("a.test")], endpoints: endpoints.slice(0, 3) } }));
    await part.apply(view({ web: { routes: [route("a.test")], endpoints } }));
    expect(proxy.serversOf("a.test/")).toHaveLength(40);
    expect(proxy.reloads).toBe(1);
  });
});

describe("ingress failures", () => {
  test("when davit's own proxy runs but does not answer, the agent says so instead of reporting a port conflict", async () => {
    machine.owners["80/tcp"] = "haproxy (pid 7)";
    proxy.isHung = true;
    const part = newController();
    await part.apply(view({ web: { routes: [route("a.test")] } }));
    expect(part.reportedProblem).toContain("does not answer on its control socket");
    expect(part.reportedProblem).not.toContain("taken");
  });

  test("when the proxy rejects a route, the agent reports and skips it, keeps the other routes working, and retries it after it changes", async () => {
    proxy.refuses = (config) => {
      const at = config.split("\n").findIndex((line) => line.includes("bad-header"));
      return at === -1
        ? undefined
        : `[ALERT]    (1) : config : parsing [haproxy.cfg:${at + 1}] : error detected: no such word\n`;
    };
    const part = newController();
    const endpoints = [endpoint("10.210.1.2")];
    const bad = route("bad.test", { requestHeaders: { "bad-header": "x" } });
    await part.apply(view({ web: { routes: [route("a.test"), bad], endpoints } }));
    expect(proxy.serversOf("a.test/")).toEqual(["10.210.1.2:8080"]);
    expect(proxy.serversOf("bad.test/")).toEqual([]);
    // The route stays in the map, so that no shorter route gets its requests.
    expect(proxy.current.maps.get("routes.map")?.has("bad.test/")).toBe(true);
    expect(part.reportedProblem).toContain("route bad.test/ is left out");
    expect(part.servicesWithRejectedRoutes).toEqual(["web"]);
    await part.apply(view({ web: { routes: [route("a.test"), route("bad.test")], endpoints } }));
    expect(proxy.serversOf("bad.test/")).toEqual(["10.210.1.2:8080"]);
    expect(part.servicesWithRejectedRoutes).toEqual([]);
    expect(part.reportedProblem).toBeUndefined();
  });

  test("a proxy config error without a line number is attributed to the newest route, and the other routes keep working", async () => {
    const part = newController();
    const endpoints = [endpoint("10.210.1.2")];
    await part.apply(view({ web: { routes: [route("a.test")], endpoints } }));
    proxy.refuses = (config) => (config.includes("sticky.test") ? "[ALERT]    (1) : out of something\n" : undefined);
    const next = { routes: [route("a.test"), route("sticky.test", { sticky: true })] };
    await part.apply(view({ web: { ...next, endpoints: [endpoint("10.210.1.3")] } }));
    expect(proxy.serversOf("a.test/")).toEqual(["10.210.1.3:8080"]);
    expect(part.reportedProblem).toContain(
      "route sticky.test/ is left out because the proxy rejected the latest changes: [ALERT]    (1) : out of something",
    );
    expect(part.ingressFault).toBe("rejected");
    proxy.refuses = () => "[ALERT]    (1) : out of something\n";
    const other = newController();
    await other.apply(view({ web: { routes: [route("a.test")] } }));
    expect(other.reportedProblem).toContain("the ingress proxy rejected its configuration");
    expect(proxy.serversOf("a.test/")).toEqual([]);
  });

  test("when two services claim the same host name, the proxy routes that name to the first service", async () => {
    const part = newController();
    await part.apply(
      view({
        one: { routes: [route("a.test")], endpoints: [endpoint("10.210.1.2")] },
        two: { routes: [route("a.test")], endpoints: [endpoint("10.210.1.3")] },
      }),
    );
    expect(proxy.serversOf("a.test/")).toEqual(["10.210.1.2:8080"]);
  });

  test("with a full disk the running proxy still gets new endpoints and routes, and its files are updated once there is space", async () => {
    const part = newController();
    await part.apply(view({ web: { routes: [route("a.test")], endpoints: [endpoint("10.210.1.2")] } }));
    files.isFull = true;
    const next = view({
      web: { routes: [route("a.test"), route("new.test")], endpoints: [endpoint("10.210.1.3")] },
    });
    await part.apply(next);
    for (const host of ["a.test/", "new.test/"]) expect(proxy.serversOf(host)).toEqual(["10.210.1.3:8080"]);
    expect(part.reportedProblem).toContain("no space left on device");
    files.isFull = false;
    await part.apply(next);
    expect(part.reportedProblem).toBeUndefined();
    proxy.restart();
    expect(proxy.serversOf("a.test/")).toEqual(["10.210.1.3:8080"]);
  });

  test("when the running proxy rejects a map or certificate, the agent reports the error and still applies endpoints and other certificates", async () => {
    const part = newController();
    const hosts = ["a.test", "b.test"];
    const routes = hosts.map((host) => route(host, { tls: "internal" }));
    const certificates = hosts.map((name) => ({
      kind: "certificate" as const,
      name,
      hosts: [name],
      pem: pemFor(name),
    }));
    await part.apply(view({ web: { routes, endpoints: [endpoint("10.210.1.2")] } }));
    proxy.refusesCommand = (command) =>
      /^add map|^set ssl cert .*a\.test/.test(command) ? "out of memory\n" : undefined;
    const more = [...routes, route("c.test")];
    await part.apply(view({ web: { routes: more, endpoints: [endpoint("10.210.1.3")] } }, { certificates }));
    expect(proxy.serversOf("a.test/")).toEqual(["10.210.1.3:8080"]);
    expect([...proxy.current.list.values()]).toEqual(["b.test"]);
    expect(part.reportedProblem).toMatch(/set ssl cert .*out of memory/);
    expect(part.reportedProblem).toMatch(/add map .*out of memory/);
    proxy.refusesCommand = () => undefined;
    await part.apply(view({ web: { routes: more, endpoints: [endpoint("10.210.1.3")] } }, { certificates }));
    expect(proxy.serversOf("c.test/")).toEqual(["10.210.1.3:8080"]);
    expect(part.reportedProblem).toBeUndefined();
  });

  test("an ingress update fails when the proxy cannot disable a removed server, and succeeds on a later retry", async () => {
    const part = newController();
    await part.apply(view({ web: { routes: [route("a.test")], endpoints: [endpoint("10.210.1.2")] } }));
    proxy.refusesCommand = (command) => (command.endsWith("state maint") ? "no such server\n" : undefined);
    const without = view({ web: { routes: [route("a.test")], endpoints: [endpoint("10.210.1.3")] } });
    await expect(part.apply(without)).rejects.toThrow("no such server");
    proxy.refusesCommand = () => undefined;
    await part.apply(without);
    expect(proxy.serversOf("a.test/")).toEqual(["10.210.1.3:8080"]);
  });

  test("when the ingress proxy fails to start, the agent reports the error without blocking, and starts the proxy on a later retry", async () => {
    const part = newController();
    const one = view({ web: { routes: [route("a.test")], endpoints: [endpoint("10.210.1.2")] } });
    await part.apply(one);
    proxy.workers.clear();
    proxy.startFails = "Unit davit-ingress.service is masked.";
    await part.apply(one);
    expect(part.reportedProblem).toContain("Unit davit-ingress.service is masked.");
    proxy.startFails = undefined;
    await part.apply(one);
    expect([proxy.workers.size, part.reportedProblem]).toEqual([1, undefined]);
  });
});

describe("reassignment of proxy backends", () => {
  test("while a proxy backend is reassigned to another service, no request ever reaches a container of the wrong service", async () => {
    const part = newController();
    const one = { routes: [route("one.test")], endpoints: [endpoint("10.210.1.2")] };
    await part.apply(view({ one }));
    const before = JSON.parse(files.texts.get("layout.json") ?? "") as BackendPool;
    // Remove all spare backends, so the new route must reuse the backend of the removed one.
    const backends = before.backends.filter((backend) => backend.route !== undefined);
    files.texts.set("layout.json", JSON.stringify({ ...before, backends }));
    const seen = new Set<string>();
    proxy.onCommand = () => {
      for (const host of ["one.test", "two.test"])
        for (const server of proxy.serversOf(`${host}/`)) seen.add(`${host} ${server}`);
    };
    await newController().apply(view({ two: { routes: [route("two.test")], endpoints: [endpoint("10.210.1.3")] } }));
    expect(proxy.serversOf("two.test/")).toEqual(["10.210.1.3:8080"]);
    expect([...seen].sort()).toEqual(["one.test 10.210.1.2:8080", "two.test 10.210.1.3:8080"]);
  });

  test("when an ingress route needs a new proxy backend, the old backend keeps serving it until the proxy has reloaded", async () => {
    const part = newController();
    const endpoints = [endpoint("10.210.1.2")];
    const steady = { routes: [route("steady.test", { sticky: true })], endpoints };
    await leaveOneReload(part, view({ steady, one: { routes: [route("one.test")], endpoints } }));
    const first = { routes: [route("one.test"), route("other.test", { sticky: true })], endpoints };
    await part.apply(view({ steady, one: first }));
    expect(proxy.reloads).toBe(1);
    const sticky = { routes: [route("one.test", { sticky: true }), route("two.test")], endpoints };
    await part.apply(view({ steady, one: sticky }));
    expect(proxy.reloads).toBe(1);
    expect(proxy.serversOf("one.test/")).toEqual(["10.210.1.2:8080"]);
    expect(proxy.serversOf("two.test/")).toEqual(["10.210.1.2:8080"]);
    await clock.advance(RELOAD_INTERVAL_MS);
    await setImmediate();
    expect(proxy.reloads).toBe(2);
    expect(proxy.serversOf("one.test/")).toEqual(["10.210.1.2:8080"]);
    expect(part.reportedProblem).toBeUndefined();
  });
});

// Tests everyday service operations and their common failures on three real hosts. The tests act through the CLI and
// verify the results with Docker.

import { afterAll, beforeAll, describe, expect, test } from "vitest";
import type { EventView } from "#contract/cluster/system.ts";
import type { ServiceDetailView } from "#contract/services/services.ts";
import type { DeployView } from "#contract/services/stacks.ts";
import { type Cluster, sharedCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { fetchPage, fetchTaskPage, LabStack } from "../harness/stack.ts";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await sharedCluster(lab);
  // A node reports its listening ports twice a minute. Other tests run while it notices this listener, and its end.
  const listen = `my $s = IO::Socket::INET->new(LocalAddr => "127.0.0.1", LocalPort => 5432, Listen => 1) or die; sleep 3600`;
  await lab.on("n2", `systemd-run --unit=listener --quiet perl -MIO::Socket::INET -e '${listen}'`);
});
afterAll(async () => {
  await stopListener();
  await cluster.down();
});

/** The command fails, without harm, if the listener has ended already. */
async function stopListener(): Promise<void> {
  await lab.shell("n2", "systemctl stop listener");
}

function stack(name: string): LabStack {
  return new LabStack(cluster, name);
}

const HTTP = { health: { http: { port: 8080, path: "/" }, interval: "1s", start_interval: "200ms" } };

describe("everyday changes", () => {
  test("a stack of replicated and global services spreads over all nodes, responds on its published ports, and leaves no container when removed", async () => {
    const shop = stack("day");
    await shop.mustDeploy({
      web: { image: shop.image("v1"), ports: ["8080:8080"], deploy: { replicas: 6 }, "x-davit": HTTP },
      api: { image: shop.image("v1"), ports: ["9000:8080"], deploy: { mode: "global" } },
    });
    const tasks = await shop.tasks("web");
    expect(new Set(tasks.map((task) => task.node)).size).toBe(3);
    for (const node of cluster.nodes) {
      const pages = [];
      for (let count = 0; count < 60; count++) pages.push(await fetchPage(cluster, node, 8080));
      const hosts = new Set(pages.map((page) => /host=(\w+)/.exec(page)?.[1]));
      expect(hosts.size, `${node} leads to all six`).toBe(6);
      expect(await fetchPage(cluster, node, 9000)).toContain("version=v1");
    }
    for (const node of cluster.nodes)
      for (const container of await lab.containers(node, "davit.stack=day"))
        expect(container.Ports.filter(({ PublicPort }) => PublicPort !== undefined)).toEqual([]);
    await shop.remove();
    await untilNoContainer("day");
  });

  test("deploying the same file again replaces no container and emits no service event", async () => {
    const shop = stack("same");
    const services = { web: { image: shop.image("v1"), deploy: { replicas: 2 } } };
    await shop.mustDeploy(services);
    const before = await shop.containers("web");
    const events = await lastSeq();
    const result = await shop.deploy(services, ["--json"]);
    expect((JSON.parse(result.stdout) as DeployView).steps.map((step) => step.kind)).not.toContain("update");
    expect(await shop.containers("web")).toEqual(before);
    expect((await eventsSince(events)).filter((event) => event.type.startsWith("service."))).toEqual([]);
    await shop.remove();
  });

  test("a dry run lists the events that the real deploy then emits, and changes nothing", async () => {
    const shop = stack("dry");
    const services = { web: { image: shop.image("v1") }, db: { image: shop.image("v1"), volumes: ["data:/data"] } };
    const planned = JSON.parse((await shop.deploy(services, ["--dry-run", "--json"], ["data"])).stdout) as DeployView;
    const since = await lastSeq();
    expect(planned.steps.map((step) => step.kind)).toContain("create");
    await shop.mustDeploy(services, ["data"]);
    const emitted = (await eventsSince(since)).map((event) => `${event.type} ${event.subject.name}`);
    for (const step of planned.steps) {
      if (step.eventType !== undefined) expect(emitted).toContain(`${step.eventType} ${step.subject.name}`);
    }
    await shop.remove();
  });

  test("scaling, a rolling update and a rollback change the service's tasks and leave other services untouched", async () => {
    const shop = stack("roll");
    const other = { image: shop.image("v1") };
    const web = (tag: string) => ({
      image: shop.image(tag),
      ports: ["8100-8120:8080"],
      deploy: { replicas: 3, update_config: { order: "start-first" } },
      "x-davit": HTTP,
    });
    await shop.mustDeploy({ web: web("v1"), other });
    const before = await shop.containers("other");
    await cluster.coordinator.must(["service", "scale", "roll_web=5"]);
    expect((await shop.tasks("web")).length).toBe(5);
    await shop.mustDeploy({
      web: { ...web("v2"), deploy: { replicas: 5, update_config: { order: "start-first" } } },
      other,
    });
    expect(await versions(shop)).toEqual(["v2", "v2", "v2", "v2", "v2"]);
    await cluster.coordinator.must(["service", "rollback", "roll_web"]);
    expect(await versions(shop)).toEqual(["v1", "v1", "v1", "v1", "v1"]);
    expect(await shop.containers("other")).toEqual(before);
    const detail = await cluster.coordinator.get<ServiceDetailView>("/v1/services/roll_web");
    expect(detail.updateStatus?.state).toBe("rollback_completed");
    await shop.remove();
  });

  test("draining a node moves all its tasks away, and activating it allows new tasks again", async () => {
    const shop = stack("drain");
    await shop.mustDeploy({ web: { image: shop.image("v1"), deploy: { replicas: 3 } } });
    await cluster.coordinator.must(["node", "drain", "n2"]);
    expect((await shop.containers("web")).get("n2")).toEqual([]);
    expect([...(await shop.containers("web")).values()].flat().length).toBe(3);
    // a deploy during the drain uses only the other nodes
    await shop.mustDeploy({ web: { image: shop.image("v2"), deploy: { replicas: 4 } } });
    expect((await shop.containers("web")).get("n2")).toEqual([]);
    await cluster.coordinator.must(["node", "activate", "n2"]);
    await cluster.coordinator.must(["service", "scale", "drain_web=7"]);
    expect((await shop.containers("web")).get("n2")?.length).toBeGreaterThan(0);
    await shop.remove();
  });

  test("the logs of all attempts can be searched after their stack was removed", async () => {
    const shop = stack("night");
    const script = "seq 3000; exit 3";
    const restartPolicy = { delay: "0s", max_attempts: 2 };
    await shop.deploy({
      app: {
        image: shop.image("v1"),
        command: ["sh", "-c", script],
        deploy: { mode: "replicated-job", restart_policy: restartPolicy },
      },
    });
    await shop.remove();
    const logs = await cluster.coordinator.must(["logs", "-p", "night", "--since", "1h", "--grep", "^1$"]);
    expect([...logs.matchAll(/attempt (\d)\) \| 1$/gm)].map(([, attempt]) => attempt)).toEqual(["1", "2", "3"]);
    await cluster.coordinator.must(["log-retention", "--max-age", "0"]);
    try {
      await waitUntil("the nodes have deleted the logs", 30_000, async () => {
        return (await cluster.coordinator.cli(["logs", "-p", "night"])).stderr.includes("is not deployed");
      });
    } finally {
      await cluster.coordinator.must(["log-retention", "--max-age", "7d"]);
    }
  });

  test("`service logs` shows all replicas, and `service exec` passes on stdin, output and the exit code", async () => {
    const shop = stack("logs");
    await shop.mustDeploy({ web: { image: shop.image("v1"), deploy: { replicas: 3 } } });
    const logs = await cluster.coordinator.must(["service", "logs", "logs_web"]);
    for (const slot of [1, 2, 3]) expect(logs).toContain(`logs_web.${slot}@`);
    const ran = await cluster.coordinator.cli([
      "service",
      "exec",
      "logs_web",
      "--",
      "sh",
      "-c",
      "echo out; echo err >&2; exit 7",
    ]);
    expect([ran.exitCode, ran.stdout.trim(), ran.stderr.trim()]).toEqual([7, "out", "err"]);
    const fed = await cluster.coordinator.cli(["service", "exec", "-i", "logs_web", "--", "cat"], { stdin: "hello" });
    expect(fed.stdout).toBe("hello");
    await shop.remove();
  });

  test("a container gets its configured limits, environment and address, and has no Docker restart policy", async () => {
    const shop = stack("opts");
    await shop.mustDeploy({
      web: {
        image: shop.image("v1"),
        environment: { COLOUR: "blue" },
        mem_limit: "64m",
        cpus: "0.5",
        cap_drop: ["NET_RAW"],
        init: true,
        read_only: true,
        tmpfs: ["/scratch"],
      },
    });
    const [task] = await shop.tasks("web");
    const inspected = JSON.parse(await lab.on(task?.node ?? "", `docker inspect ${task?.containerId}`)) as readonly {
      readonly HostConfig: Readonly<Record<string, unknown>>;
      readonly Config: { readonly Env: readonly string[] };
      readonly NetworkSettings: { readonly Networks: Readonly<Record<string, { readonly IPAddress: string }>> };
    }[];
    const [container] = inspected;
    expect(container?.HostConfig).toMatchObject({
      Memory: 67_108_864,
      NanoCpus: 500_000_000,
      CapDrop: ["NET_RAW"],
      Init: true,
      ReadonlyRootfs: true,
      RestartPolicy: { Name: expect.stringMatching(/^(no)?$/) },
    });
    expect(container?.Config.Env).toContain("COLOUR=blue");
    expect(container?.NetworkSettings.Networks["davit0"]?.IPAddress).toBe(task?.address);
    await shop.remove();
  });
});

describe("service failures", () => {
  test("a deploy is refused if a host already uses the published port, even on loopback", async () => {
    const shop = stack("taken");
    const web = { image: shop.image("v1"), ports: ["5432:8080"] };
    await waitUntil("the coordinator knows who listens", 45_000, async () => {
      return (await shop.deploy({ web }, ["--dry-run"])).exitCode !== 0;
    });
    expect((await shop.deploy({ web }, ["--dry-run"])).stderr).toMatch(/port 5432\/tcp is in use on n2 by \w+/);
    await stopListener();
  });

  test("deploying an image that does not exist fails with an error that names the image", async () => {
    const shop = stack("noimage");
    const result = await shop.deploy({ web: { image: shop.image("nosuchtag") } }, ["--timeout", "8s"]);
    expect(result.exitCode).not.toBe(0);
    expect(result.stderr).toMatch(/nosuchtag/);
    await shop.untilReason("web", /nosuchtag/);
    await shop.remove();
  });

  test("a container that exits immediately is retried with backoff, and its task shows the exit code", async () => {
    const shop = stack("exits");
    const result = await shop.deploy({ web: { image: shop.image("bad") } }, ["--timeout", "8s"]);
    expect(result.exitCode).not.toBe(0);
    const [task] = await shop.tasks("web");
    expect(task?.attempt).toBeGreaterThan(1);
    expect(task?.attempt).toBeLessThan(9);
    await shop.untilReason("web", /exit code/);
    await shop.remove();
  });

  test("a deploy fails early with a hint to set restart: on-failure if a container repeatedly exits with code 0", async () => {
    const shop = stack("once");
    const result = await shop.deploy({
      setup: { image: shop.image("v1"), command: ["/bin/sh", "-c", "echo done"], restart: "always" },
    });
    expect(result.exitCode).not.toBe(0);
    expect(result.stderr).toContain("if it is to run once, write restart: on-failure");
    await shop.mustDeploy({
      setup: { image: shop.image("v1"), command: ["/bin/sh", "-c", "echo done"], restart: "on-failure" },
    });
    expect((await shop.tasks("setup"))[0]).toMatchObject({ state: "complete", attempt: 1 });
    await shop.remove();
  });

  test("when new tasks never become healthy, the update goes back and shows the health probe's response, and both old tasks keep running", async () => {
    const shop = stack("sick");
    const web = (tag: string) => ({
      image: shop.image(tag),
      deploy: { replicas: 2 },
      "x-davit": { health: { ...HTTP.health, retries: 2, start_period: "0s" } },
    });
    await shop.mustDeploy({ web: web("v1") });
    const result = await shop.deploy({ web: web("sick") }, ["--timeout", "60s"]);
    expect(result.exitCode).toBe(6);
    expect(result.stderr).toMatch(/500/);
    expect((await shop.containers("web")).size).toBe(3);
    const detail = await cluster.coordinator.get<ServiceDetailView>("/v1/services/sick_web");
    expect(detail.updateStatus?.state).toBe("rollback_completed");
    expect(detail.healthy).toBe(2);
    await shop.remove();
  });

  test("a failed update with failure_action rollback is rolled back automatically", async () => {
    const shop = stack("back");
    const web = (tag: string) => ({
      image: shop.image(tag),
      deploy: { replicas: 2, update_config: { failure_action: "rollback", monitor: "1s" } },
    });
    await shop.mustDeploy({ web: web("v1") });
    await waitUntil("the first version is stable", 60_000, async () =>
      (await cluster.coordinator.get<ServiceDetailView>("/v1/services/back_web")).versions.some(
        (version) => version.stable,
      ),
    );
    const result = await shop.deploy({ web: web("bad") }, ["--timeout", "60s"]);
    expect(result.exitCode).toBe(6);
    expect(result.stderr).toContain("rolled back to version 1");
    expect([...(await shop.containers("web")).values()].flat().length).toBe(2);
    // the earlier failure must not fail the next command
    await cluster.coordinator.must(["service", "scale", "back_web=3"]);
    await shop.remove();
  });

  test("a container that ignores SIGTERM is killed after its grace period", async () => {
    const shop = stack("stubborn");
    await shop.mustDeploy({
      web: { image: shop.image("v1"), environment: { WEB_IGNORE_TERM: "1" }, stop_grace_period: "2s" },
    });
    const started = performance.now();
    await shop.remove();
    expect(performance.now() - started).toBeLessThan(15_000);
    await untilNoContainer("stubborn");
  });

  test("a deploy that publishes a port already in use on every host, such as 22, fails with the reason, in both ingress and host mode", async () => {
    const shop = stack("port");
    const result = await shop.deploy({ web: { image: shop.image("v1"), ports: ["22:8080"] } }, ["--timeout", "30s"]);
    expect(result.exitCode).toBe(4);
    expect(result.stderr).toMatch(/port 22\/tcp is in use on n\d by \w+ \(pid \d+\)/);
    expect(result.stderr).toMatch(/stop that program on n\d and n\d and n\d/);
    const bound = { target: 8080, published: "22", mode: "host" };
    const held = await shop.deploy({ web: { image: shop.image("v1"), ports: [bound] } }, ["--timeout", "30s"]);
    expect(held.exitCode).toBe(6);
    expect(held.stderr).toMatch(/3 nodes have port 22\/tcp taken/);
    await shop.remove();
  });

  test("a port can be published once its program has ended, and a port published on 127.0.0.1 is unreachable from outside", async () => {
    const shop = stack("local");
    await stopListener();
    await waitUntil("the port is free", 45_000, async () => {
      const allowed = await shop.deploy({ web: { image: shop.image("v1"), ports: ["127.0.0.1:5432:8080"] } }, [
        "--dry-run",
      ]);
      return allowed.exitCode === 0;
    });
    await shop.mustDeploy({ web: { image: shop.image("v1"), ports: ["127.0.0.1:5432:8080"], "x-davit": HTTP } });
    for (const node of cluster.nodes) {
      expect(await lab.on(node, "curl -sS --max-time 5 http://127.0.0.1:5432/")).toContain("version=v1");
      await expect(fetchPage(cluster, node, 5432)).rejects.toThrow("connect");
    }
    await shop.remove();
  });

  test("an unschedulable service reports how many nodes lack the label that it requires, and runs once a node has that label", async () => {
    const shop = stack("nowhere");
    const web = { image: shop.image("v1"), deploy: { placement: { constraints: ["node.labels.disk==ssd"] } } };
    const result = await shop.deploy({ web }, ["--timeout", "30s"]);
    expect(result.exitCode).toBe(6);
    expect(result.stderr).toContain("3 nodes lack label disk=ssd");
    await cluster.coordinator.must(["node", "label", "n3", "disk=ssd"]);
    await shop.untilRunning("web", 1, 60_000, ["n3"]);
    await shop.remove();
    await cluster.coordinator.must(["node", "label", "n3", "disk-"]);
  });

  test("after two versions of a stack are deployed concurrently, all tasks end up on the same version", async () => {
    const shop = stack("twice");
    const results = await Promise.all(
      ["v1", "v2"].map((tag) =>
        shop.deploy({ web: { image: shop.image(tag), ports: ["8200-8220:8080"], deploy: { replicas: 2 } } }),
      ),
    );
    for (const result of results) expect([0, 4]).toContain(result.exitCode);
    await waitUntil("one version runs", 30_000, async () => {
      const tasks = await shop.tasks("web");
      return (
        tasks.length === 2 &&
        tasks.every((task) => task.state === "running") &&
        new Set(tasks.map((task) => task.image)).size === 1
      );
    });
    await shop.remove();
  });

  test("a deploy of an invalid Compose file fails and reports every problem", async () => {
    const result = await stack("wrong").deploy({ web: { imagee: "x", ports: ["99999:1"] } });
    expect(result.exitCode).toBe(2);
    expect(result.stderr).toMatch(/did you mean image/);
    expect(result.stderr).toMatch(/99999:1/);
  });
});

async function versions(shop: LabStack): Promise<readonly string[]> {
  const tasks = await shop.tasks("web");
  const pages = await Promise.all(tasks.map((task) => fetchTaskPage(cluster, task)));
  return pages.map((page) => /version=(\w+)/.exec(page)?.[1] ?? page).sort();
}

/** Waits until a removed stack has no containers. Agents remove them shortly after the command has returned. */
function untilNoContainer(stackName: string): Promise<number> {
  return waitUntil(`no container of ${stackName} is left`, 60_000, async () => {
    const lists = await Promise.all(
      cluster.nodes.map((node) => lab.containers(node, `davit.stack=${stackName}`, true)),
    );
    return lists.flat().length === 0;
  });
}

async function eventsSince(seq: number): Promise<readonly EventView[]> {
  const text = await cluster.coordinator.must(["events", "--json", "--since", String(seq)]);
  return text === "" ? [] : text.split("\n").map((line) => JSON.parse(line) as EventView);
}

async function lastSeq(): Promise<number> {
  return (await eventsSince(0)).at(-1)?.seq ?? 0;
}

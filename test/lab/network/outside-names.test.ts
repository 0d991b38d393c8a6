// Tests on real hosts that containers find short names in the host's search domains, without harm to the names of
// services, and that the manual's way to a route's own name works. Each test builds on the previous one.

import { createSocket } from "node:dgram";
import { type Answer, decode, encode } from "dns-packet";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type Cluster, startCluster, startCoordinator, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack, type ServiceText } from "../harness/stack.ts";

const RECORDS: Readonly<Record<string, string>> = {
  "mail.corp.test": "192.0.2.1",
  "db.corp.test": "192.0.2.2",
  "wiki.own.test": "192.0.2.3",
};
const lab = testLab();
const nameServer = createSocket("udp4");
let isNameServerDead = false;
let cluster: Cluster;
let stack: LabStack;

nameServer.on("message", (bytes, from) => {
  const { id, questions = [] } = decode(bytes);
  const { name = "", type } = questions[0] ?? {};
  const data = RECORDS[name.toLowerCase()];
  const answers: Answer[] = data !== undefined && type === "A" ? [{ type, name, ttl: 0, data }] : [];
  const response = encode({ type: "response", id, flags: 0x180 | (data === undefined ? 3 : 0), questions, answers });
  if (!isNameServerDead) nameServer.send(response, from.port, from.address);
});

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
  await new Promise<void>((resolve) => nameServer.bind(53, lab.gateway, resolve));
  stack = new LabStack(cluster, "res");
  const onN1 = (more: ServiceText = {}): ServiceText => ({
    image: stack.image("v1"),
    stop_grace_period: "0s",
    deploy: { placement: { constraints: ["node.hostname == n1"] } },
    ...more,
  });
  await stack.mustDeploy({
    app: onN1(),
    db: onN1({ "x-davit": { ingress: [{ host: "auth.test", port: 8080 }] } }),
    own: onN1({ dns_search: ["own.test"] }),
    caller: onN1({ extra_hosts: ["auth.test:host-gateway"] }),
  });
});
afterAll(async () => {
  nameServer.close();
  await cluster.down();
});

/** Runs a program of the host, which uses glibc, with the network and the name files of a service's container. */
async function asTask(service: string, command: string): Promise<string> {
  const [task] = await stack.tasks(service);
  const script = `pid=$(docker inspect -f '{{.State.Pid}}' ${task?.containerId})
    for file in resolv.conf hosts; do cat /proc/$pid/root/etc/$file >/root/task-$file; done
    nsenter -t $pid -n unshare -m bash -c 'for file in resolv.conf hosts; do mount --bind /root/task-$file /etc/$file; done; ${command}' 2>&1`;
  return (await lab.shell("n1", script)).stdout;
}

async function lookUp(service: string, name: string): Promise<{ readonly text: string; readonly ms: number }> {
  const text = await asTask(service, `TIMEFORMAT=took=%R; time getent ahosts ${name}`);
  return { text, ms: Number(/took=([\d.]+)/.exec(text)?.[1]) * 1_000 };
}

function untilFound(name: string, address: string): Promise<number> {
  return waitUntil(`${name} resolves`, 30_000, async () => (await lookUp("app", name)).text.includes(address));
}

test("a running container finds a short name in the host's search domain, and a service still wins", async () => {
  expect((await lookUp("app", "mail")).text).not.toContain("192.0.2.1");
  for (const host of cluster.nodes)
    await lab.on(host, `printf 'nameserver ${lab.gateway}\\nsearch other.test corp.test\\n' >/etc/resolv.conf`);
  await untilFound("mail", "192.0.2.1       STREAM mail.corp.test");
  const { stdout } = await cluster.coordinator.cli(["service", "exec", "res_app", "--", "nslookup", "mail"]);
  expect(stdout).toContain("192.0.2.1");
  expect((await lookUp("app", "db")).text).toMatch(/^10\./);
});

test("dns_search replaces the host's domains", async () => {
  expect((await lookUp("own", "wiki")).text).toContain("192.0.2.3");
  expect((await lookUp("own", "mail")).text).not.toContain("192.0.2.1");
});

test("with a dead name server, services stay quick, and only the first unknown name is slow", async () => {
  isNameServerDead = true;
  const [service, first, second] = [await lookUp("app", "db"), await lookUp("app", "a"), await lookUp("app", "b")];
  isNameServerDead = false;
  expect(service.text).toMatch(/^10\./);
  expect([service.ms < 500, first.ms < 5_000, second.ms < 900]).toEqual([true, true, true]);
  expect((await lookUp("app", "mail")).text).toContain("192.0.2.1");
});

test("with extra_hosts, a container calls a route's name that outside DNS lacks, and verifies its certificate", async () => {
  await lab.on("n1", `cat >/root/ca.pem <<'END'\n${await cluster.coordinator.must(["certificate", "authority"])}\nEND`);
  const request = "curl -sS --max-time 5 --cacert /root/ca.pem https://auth.test/";
  expect(await asTask("app", request)).toContain("Could not resolve host");
  await waitUntil("the route answers", 60_000, async () => (await asTask("caller", request)).includes("version=v1"));
});

test("on a host with systemd-resolved, short names work once it has a domain, and the others stay quick", async () => {
  await cluster.down();
  await lab.upRented(1, "firewalld");
  await lab.registryUp();
  const configure = (more: string): Promise<string> =>
    lab.on(
      "n1",
      `printf '[Resolve]\\nDNS=${lab.gateway}\\n${more}' >/etc/systemd/resolved.conf; systemctl restart systemd-resolved`,
    );
  await configure("");
  cluster = await startCoordinator(lab, ["n1"], []);
  stack = new LabStack(cluster, "res");
  await stack.mustDeploy({ app: { image: stack.image("v1") }, db: { image: stack.image("v1") } });
  expect(await lab.on("n1", "cat /etc/resolv.conf")).toContain("nameserver 127.0.0.53");
  expect((await lookUp("app", "mail")).text).not.toContain("192.0.2.1");
  await configure("Domains=corp.test");
  await untilFound("mail", "192.0.2.1");
  const [service, unknown] = [await lookUp("app", "db"), await lookUp("app", "nothing")];
  expect([service.text.startsWith("10."), service.ms < 500, unknown.ms < 900]).toEqual([true, true, true]);
});

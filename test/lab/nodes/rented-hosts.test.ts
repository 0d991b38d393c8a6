// Tests two hosts as providers and owners set them up. Both have Docker before they join. n1 has needrestart, as Ubuntu
// has, and the iptables rules of Oracle Cloud's images. The tests build on each other.

import { writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { AGENT_BINARY } from "#ssh/base/paths.ts";
import { parseFacts } from "#ssh/preflight/facts.ts";
import { PREFLIGHT_SCRIPT } from "#ssh/preflight/preflight-script.ts";
import { BINARY, type Cluster, joinNodes, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { runOrThrow } from "../harness/run-command.ts";
import { fetchPage, LabStack } from "../harness/stack.ts";

const INPUT_RULES = `-A INPUT -m state --state RELATED,ESTABLISHED -j ACCEPT
-A INPUT -p icmp -j ACCEPT
-A INPUT -i lo -j ACCEPT
-A INPUT -p tcp -m state --state NEW -m tcp --dport 22 -j ACCEPT
-A INPUT -j REJECT --reject-with icmp-host-prohibited`;
const FIREWALL_UNIT = `[Unit]
Before=docker.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/usr/sbin/iptables-restore --noflush /etc/rules.v4
[Install]
WantedBy=multi-user.target
`;
const WAIT_MS = 90_000;

const lab = testLab();
let cluster: Cluster;
let stack: LabStack;

const davit = (...argv: string[]): Promise<string> => cluster.coordinator.must(argv, { timeoutMs: 240_000 });
const throughIngress = (): Promise<string> =>
  runOrThrow(["curl", "-sS", "-m", "20", "-H", "Host: web.test", `http://${lab.ip("n1")}/`]);

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 0 });
  stack = new LabStack(cluster, "rented");
  await Promise.all([lab.add("n1", "ready"), lab.add("n2", "containerd")]);
  for (const host of ["n1", "n2"]) await lab.copy(BINARY, host, AGENT_BINARY);
  writeFileSync(lab.pathOf("n1", "/etc/rules.v4"), `*filter\n${INPUT_RULES}\n-A FORWARD -j REJECT\nCOMMIT\n`);
  writeFileSync(lab.pathOf("n1", "/etc/systemd/system/netfilter-persistent.service"), FIREWALL_UNIT);
  await lab.on("n1", "systemctl enable --now netfilter-persistent");
  await lab.on("n1", "apt-get -qq update && apt-get -qq install --no-install-recommends needrestart");
  await joinNodes(lab, cluster.coordinator, ["n1"]);
  const deploy = { placement: { constraints: ["node.hostname == n1"] } };
  const ingress = [{ host: "web.test", port: 8080, tls: "off" }];
  await stack.mustDeploy(
    {
      web: { image: stack.image("v1"), ports: ["8080:8080"], deploy, "x-davit": { ingress } },
      db: {
        image: stack.image("v1"),
        command: ["sh", "-c", "trap 'touch /data/stopped; exit' USR1; sleep 9999 & wait"],
        stop_signal: "SIGUSR1",
        volumes: ["data:/data"],
        deploy,
      },
      tool: { "x-davit": { program: true }, command: ["sleep", "987654"], privileged: true, deploy },
    },
    ["data"],
  );
});
afterAll(async () => {
  await cluster.down();
});

test("the checks of a host read the settings of an SSH server that starts only at its first connection", async () => {
  writeFileSync(lab.pathOf("n2", "/root/facts.sh"), PREFLIGHT_SCRIPT);
  await lab.on("n2", "systemctl stop ssh.service && systemctl start ssh.socket");
  expect((await lab.shell("n2", "sshd -T")).stderr).toContain("Missing privilege separation directory");
  expect(parseFacts(await lab.on("n2", "sh /root/facts.sh")).sshd["port"]).toEqual(["22"]);
});

test("a node answers its first request after the join, with a task on another node", async () => {
  await joinNodes(lab, cluster.coordinator, ["n2"]);
  expect(await fetchPage(cluster, "n2", 8080)).toContain("version=v1");
});

test("the ingress and the containers' DNS work behind iptables rules that reject all other input", async () => {
  expect(await throughIngress()).toContain("version=v1");
  expect(await davit("service", "exec", "rented_web", "--", "wget", "-qO-", "http://web:8080/")).toContain(
    "version=v1",
  );
  expect(await lab.on("n2", "iptables -S INPUT")).toBe("-P INPUT ACCEPT");
});

test("a program may open 65,536 files, or as many as its host allows", async () => {
  const limitsOf = async (pid: string): Promise<readonly number[]> =>
    (await lab.on("n1", `prlimit --pid ${pid} --nofile --noheadings --raw -o SOFT,HARD`)).split(" ").map(Number);
  const [soft, hard = 0] = await limitsOf(await lab.on("n1", "pgrep -fx 'sleep 987654'"));
  expect(soft).toBe(Math.min(65_536, hard));
});

test("an upgrade gives the settings for needrestart to a node that joined without them", async () => {
  await lab.on("n1", "rm /etc/needrestart/*/davit*");
  const request = { method: "POST", headers: { "content-type": "application/json" }, body: "{}" };
  const answer = await fetch("http://davit/v1/nodes/n1/upgrade", { ...request, unix: cluster.coordinator.socketPath });
  expect(await answer.text()).toContain("wrote 2 files");
  expect((await lab.on("n1", "ls /etc/needrestart/*/davit*")).split("\n")).toHaveLength(2);
});

test("after an update of libc, needrestart reloads the ingress, and restarts neither programs nor the mesh", async () => {
  const units = "davit-ingress davit-wireguard 'davit-program-*' 'davit-supervisor-*'";
  const processes = async (): Promise<readonly string[]> =>
    (await lab.on("n1", `systemctl show -p MainPID --value ${units}`)).split(/\s+/).sort();
  const before = await processes();
  expect(before).toHaveLength(4);
  const libc = await lab.on("n1", "realpath /usr/lib/*/libc.so.6");
  await lab.on("n1", `cp -p ${libc} ${libc}.new && mv ${libc}.new ${libc}`);
  // needrestart sometimes dies of SIGPIPE when it notifies login sessions.
  writeFileSync(lab.pathOf("n1", "/etc/needrestart/conf.d/quiet.conf"), "$nrconf{sendnotify} = 0;\n");
  const said = await lab.on("n1", "needrestart -l -r a 2>&1");
  expect(await processes(), said).toEqual(before);
  expect(said).toMatch(/restart\.d\/davit-ingress[^]*deferred[^]*davit-program/);
  expect(await throughIngress()).toContain("version=v1");
  await cluster.coordinator.untilConnected();
});

test("containers outlive a restart of a Docker that the owner installed, and its other settings stay", async () => {
  const [container] = await lab.containers("n1", "davit.service=rented_web");
  const pid = (): Promise<string> => lab.on("n1", `docker inspect -f '{{.State.Pid}}' ${container?.Id}`);
  const before = await pid();
  await lab.on("n1", "systemctl restart docker");
  expect(await pid()).toBe(before);
  await lab.on("n2", `docker run --rm --add-host host:host-gateway --entrypoint sh ${stack.image("v1")} -c true`);
  expect(JSON.parse(await lab.on("n2", "cat /etc/docker/daemon.json"))).toEqual({
    "live-restore": true,
    features: { "containerd-snapshotter": true },
  });
});

test("a node keeps the address from which a peer's packets come when it configures WireGuard again", async () => {
  const endpoints = (): Promise<string> => lab.on("n2", "wg show davit-wg endpoints");
  // No host has this address, just as nobody outside reaches the private address of a host behind NAT.
  const unreachable = lab.gateway.replace(/\d+$/, "99");
  await davit("node", "update", "n1", "--endpoint", `${unreachable}:51820`);
  await waitUntil("n2 has the new endpoint", WAIT_MS, async () =>
    (await lab.on("n2", "grep Endpoint /etc/wireguard/davit/wireguard.conf")).includes(unreachable),
  );
  await davit("node", "check", "n1", "n2").catch(String);
  await waitUntil("n2 has learnt the real one", WAIT_MS, async () => (await endpoints()).includes(lab.ip("n1")));
  await lab.cut("n1", "n2");
  const stranger = Buffer.alloc(32, 7).toString("base64");
  await lab.on("n2", `wg set davit-wg peer ${stranger} && ip rule del pref 7301`);
  await waitUntil("n2 has repaired its mesh", WAIT_MS, async () => !(await endpoints()).includes(stranger));
  const after = await endpoints();
  await lab.heal();
  expect(after).toContain(lab.ip("n1"));
});

test("full packets arrive between public addresses, although the hosts' own links have jumbo frames", async () => {
  const addresses = { n1: "198.51.100.1", n2: "198.51.100.2" };
  for (const [host, address] of Object.entries(addresses))
    await lab.on(host, `ip link set host0 mtu 9001 && ip addr add ${address}/24 dev host0`);
  for (const [host, address] of Object.entries(addresses))
    await davit("node", "update", host, "--endpoint", `${address}:51820`);
  for (const host of Object.keys(addresses))
    await waitUntil(`${host} has adjusted its mesh`, WAIT_MS, async () =>
      /Endpoint = 198[^]*\n1420$/.test(
        await lab.on(host, "grep Endpoint /etc/wireguard/davit/wireguard.conf; cat /sys/class/net/davit-wg/mtu"),
      ),
    );
  expect(await davit("node", "check", "n1", "n2")).toMatch(/n1 +n2 +good.* 1420/);
});

test("the firewall is open again after a reboot, before which containers got their own stop signal", async () => {
  await davit("node", "rm", "n2");
  await lab.reboot("n1");
  expect(await lab.on("n1", "ls /var/lib/docker/volumes/rented_data/_data")).toBe("stopped");
  await waitUntil("the ingress answers", WAIT_MS, async () => /version=v1/.test(await throughIngress().catch(String)));
});

test("ports 80 and 443 close with the last route, and removing the node restores iptables and needrestart", async () => {
  await cluster.coordinator.untilConnected();
  await stack.remove();
  await waitUntil("they are closed", WAIT_MS, async () => !(await lab.on("n1", "iptables -S")).includes("80,443"));
  await davit("node", "rm", "n1", "--yes");
  expect(await lab.on("n1", "iptables -S | grep INPUT")).toBe(`-P INPUT ACCEPT\n${INPUT_RULES}`);
  expect(await lab.on("n1", "find /etc/needrestart /etc/systemd/system -name 'davit*'")).toBe("");
});

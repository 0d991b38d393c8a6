// Tests the ingress's assumptions about HAProxy with the versions in Debian 12 and 13. A server inside the test acts as
// the task, so the test sees each connection.

import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import type { IngressOptions } from "#core/model/network/ingress.ts";
import type { ProxyServer } from "#workers/agent/network/ingress/config/proxy-config.ts";
import {
  DEFAULT_BACKEND_INPUT,
  LOCAL_PEER,
  renderBackendBody,
  renderCounterPeers,
  renderServers,
} from "#workers/agent/network/ingress/config/render-backend.ts";
import { parseConnections, parseServers } from "#workers/agent/network/ingress/parse-runtime.ts";
import { planIdleClose, planDeregistration, planServers } from "#workers/agent/network/ingress/plan-servers.ts";
import { cleanLab, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";

const ADMIN_PORT = 9_999;
const ANSWER = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
/** The flags in `show peers` that say that the proxy expects no more counters, from an old worker or a remote peer. */
const RESYNC_FINISHED = 0x3;
const lab = testLab();

beforeAll(async () => {
  await cleanLab(lab);
  await lab.up(2, "ready", 1);
});
afterAll(() => lab.down());

/** Starts a stand-in task, and a proxy for it that never closes idle connections on its own. */
async function start(host: string, onRequest: (socket: Socket) => void, options: IngressOptions = {}) {
  const task = createServer((socket) => socket.on("data", () => onRequest(socket)).on("error", () => socket.destroy()));
  await once(task.listen(0, lab.gateway), "listening");
  const { port } = task.address() as AddressInfo;
  const config = [
    `global\nstats socket ipv4@:${ADMIN_PORT} level admin\nuser haproxy\nlocalpeer ${LOCAL_PEER}`,
    renderCounterPeers("/run"),
    "defaults\nmode http\nretries 0\ntimeout connect 10s\ntimeout client 60s\ndefault-server pool-purge-delay 1h",
    "frontend http\nbind :80\nhttp-request set-header X-Forwarded-For %[src]\ndefault_backend b1",
    "backend b1",
    ...renderBackendBody({ ...DEFAULT_BACKEND_INPUT, options }, String),
    ...renderServers([{ address: lab.gateway, port, weight: 1 }], 1),
  ];
  await lab.on(host, `cat >/root/proxy.cfg <<'END'\n${config.join("\n")}\nEND`);
  await lab.on(host, "systemd-run --collect --unit proxy -p Type=notify haproxy -Ws -f /root/proxy.cfg");
  onTestFinished(async () => {
    await lab.on(host, "systemctl stop proxy");
    task.close();
  });
  return { task, port };
}

describe.each(["n1", "n2"])("HAProxy on the lab host %s", (host) => {
  function ask(command: string): Promise<string> {
    const socket = connect(ADMIN_PORT, lab.ip(host));
    socket.write(`${command}\n`);
    return text(socket);
  }
  const status = async () => (await fetch(`http://${lab.ip(host)}/`, { keepalive: false })).status;
  const servers = async () => parseServers(await ask("show servers state"));
  const sweep = async () => planIdleClose(await servers(), parseConnections(await ask("show servers conn")));

  test("HAProxy finishes an open request to a task that was removed from load balancing, and the agent then closes the connection", async () => {
    const { promise: asked, resolve } = Promise.withResolvers<Socket>();
    await start(host, resolve);
    const answered = status();
    const connection = await asked;
    for (const command of planDeregistration(await servers(), new Set())) await ask(command);
    expect(await sweep()).toEqual({ commands: [], isDrained: false });
    connection.write(ANSWER);
    expect(await answered).toBe(200);
    await waitUntil("the connection is closed", 20_000, async () => {
      const { commands, isDrained } = await sweep();
      for (const command of commands) await ask(command);
      return isDrained && connection.destroyed;
    });
  });

  test("a server in another site gets requests but no health checks, and its slot is checked again for a near server", async () => {
    const { port } = await start(host, (socket) => socket.end(ANSWER));
    const near = { address: lab.gateway, port, weight: 1 };
    const use = async (...desired: readonly ProxyServer[]) => {
      const plans = planServers(await servers(), () => desired);
      for (const command of plans.flatMap(({ enable, disable }) => [...enable, ...disable])) await ask(command);
      return (await servers()).get("b1")?.[0]?.isChecked;
    };
    await use();
    expect([await use({ ...near, isInOtherSite: true }), await status()]).toEqual([false, 200]);
    expect(await ask("show stat")).toContain("no check");
    await use();
    expect([await use(near), await status()]).toEqual([true, 200]);
    await waitUntil("a check has passed", 20_000, async () => (await ask("show stat")).includes("L4OK"));
  });

  test("the counters of a rate limit survive reloads, also several in quick succession", async () => {
    await start(host, (socket) => socket.end(ANSWER), { rateLimit: { requests: 2, perMs: 3_600_000 } });
    expect([await status(), await status(), await status()]).toEqual([200, 200, 429]);
    // For ten seconds after its start, HAProxy waits for counters from other peers, and some versions hand on none.
    await waitUntil("the proxy has stopped waiting for peers", 60_000, async () => {
      return (Number(/ flags=(0x\w+)/.exec(await ask("show peers"))?.[1]) & RESYNC_FINISHED) === RESYNC_FINISHED;
    });
    const workerPid = async () => /^Pid: (\d+)/m.exec(await ask("show info").catch(() => ""))?.[1];
    for (const requests of [3, 4, 5]) {
      const oldPid = await workerPid();
      await lab.on(host, "systemctl kill --kill-who main --signal USR2 proxy");
      await waitUntil("the old worker has ended", 30_000, async () => {
        return (await lab.shell(host, `test -e /proc/${oldPid}`)).exitCode !== 0;
      });
      expect(await ask("show table b1")).toContain(`http_req_rate(3600000)=${requests}\n`);
      expect(await status()).toBe(429);
    }
  });

  test("after a task has refused a hundred connections, HAProxy still sends it the next request", async () => {
    const { task, port } = await start(host, (socket) => socket.end(ANSWER));
    await waitUntil("the first check has passed", 20_000, async () => (await ask("show stat")).includes("L4OK"));
    await once(task.close(), "close");
    expect(new Set(await Promise.all(Array.from({ length: 100 }, status)))).toEqual(new Set([503]));
    await once(task.listen(port, lab.gateway), "listening");
    expect(await status()).toBe(200);
  });
});

// Runs a real HAProxy on a loopback address of this machine, with the configuration that an agent would write.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { IngressSpec, TrustedProxies } from "#core/model/network/ingress.ts";
import { viewOf } from "#test/agent/network/firewall/views.ts";
import {
  endpoint,
  IngressHost,
  pemFor,
  view,
  type IngressService,
} from "#test/agent/network/ingress/controller-fixture.ts";
import { isHoldBackend } from "#workers/agent/network/ingress/config/hold.ts";
import { proxyConfig } from "#workers/agent/network/ingress/config/proxy-config.ts";
import { parseWorkers, parseSamples } from "#workers/agent/network/ingress/parse-runtime.ts";
import { createProxySocket, MASTER, type ProxySocket } from "#workers/agent/network/ingress/proxy-socket.ts";
import { RunningProxy } from "#workers/agent/network/ingress/running-proxy.ts";
import { waitUntil } from "../cluster.ts";

export const PROXY_ADDRESS = "127.80.0.1";
const TASK = endpoint("127.0.0.1");

export class LocalProxy {
  /** The directory of the files, as the proxy sees it. */
  readonly directory: string;
  readonly #host = new IngressHost();
  readonly #program: string;
  readonly #root: string;
  #child: ReturnType<typeof spawn> | undefined;
  readonly #socket: ProxySocket;
  #routes: readonly IngressSpec[] = [];
  #gap: IngressService["gap"];
  log = "";

  /** `root` is the file system in which the program runs, such as that of a lab host. */
  constructor(program: string, root = "") {
    this.#program = program;
    this.#root = root;
    this.directory = mkdtempSync(`${root}/tmp/davit-proxy-`).slice(root.length);
    this.#socket = createProxySocket(`${root}${this.directory}/master.sock`);
  }

  /** Starts or reloads the proxy. All routes lead to 127.0.0.1. */
  async serve(routes: readonly IngressSpec[], trustedProxies?: TrustedProxies): Promise<void> {
    await this.#writeFiles(routes, trustedProxies);
    const previousPid = await this.#workerPid();
    if (this.#child === undefined) {
      this.#child = spawn("chroot", [
        `${this.#root}/`,
        this.#program,
        "-W",
        "-db",
        "-f",
        `${this.directory}/haproxy.cfg`,
        "-S",
        `${this.directory}/master.sock`,
      ]);
      for (const output of [this.#child.stdout, this.#child.stderr])
        output?.on("data", (chunk: Buffer) => (this.log += chunk.toString()));
    } else this.#child.kill("SIGUSR2");
    await waitUntil("the proxy has a new worker", 30_000, async () => {
      if (this.#child?.exitCode !== null) throw new Error(this.log);
      const pid = await this.#workerPid();
      if (pid === undefined || pid === previousPid) return false;
      // From version 3.1 on, a worker is listed before it listens.
      return (await this.#socket.send(pid, "show info").catch(() => "")).includes("Uptime");
    });
  }

  /** Begins or ends a planned gap with the agent's own commands. */
  async setGap(isInGap: boolean): Promise<void> {
    this.#gap = isInGap ? { stoppingTaskIds: [TASK.taskId] } : undefined;
    const config = proxyConfig(view({ web: { routes: this.#routes, endpoints: [TASK], gap: this.#gap } }));
    const pool = JSON.parse(
      [...this.#host.stateFiles.texts, ...this.#host.files.texts].find(([, text]) =>
        text.includes('"backends"'),
      )?.[1] ?? "",
    );
    const proxy = new RunningProxy(this.#socket, { directory: this.directory, runtimeDirectory: this.directory });
    const workers = parseWorkers(await this.#socket.send(MASTER, "show proc"));
    const { errors } = await proxy.sync(workers, {
      config: { ...config, certificates: [] },
      pool,
      settingsSignature: "",
    });
    if (errors.length > 0) throw new Error(errors.join("\n"));
  }

  untilHeld(count: number): Promise<number> {
    return waitUntil(`${count} requests are held`, 30_000, async () => {
      const samples = parseSamples(await this.#socket.send((await this.#workerPid()) ?? "", "show stat -1 2 -1"));
      return [...samples].reduce((sum, [name, { open }]) => sum + (isHoldBackend(name) ? open : 0), 0) === count;
    });
  }

  async stop(): Promise<void> {
    if (this.#child?.exitCode === null && this.#child.kill()) await once(this.#child, "exit");
    rmSync(this.#root + this.directory, { recursive: true });
  }

  async #workerPid(): Promise<string | undefined> {
    return parseWorkers(await this.#socket.send(MASTER, "show proc").catch(() => "")).currentPid;
  }

  async #writeFiles(routes: readonly IngressSpec[], trustedProxies: TrustedProxies | undefined): Promise<void> {
    const certificates = routes.map(({ host }) => ({
      kind: "certificate" as const,
      name: host,
      hosts: [host],
      pem: pemFor(host),
    }));
    const mesh = { ...viewOf([]).mesh, ...(trustedProxies && { trustedProxies }) };
    this.#routes = routes;
    const web = { routes, endpoints: [TASK], gap: this.#gap };
    await this.#host.newController().apply(view({ web }, { certificates, mesh }));
    for (const [name, text] of [...this.#host.files.texts, ...this.#host.proxy.runtimeFiles.texts]) {
      const localText = text
        .replaceAll(/\/var\/lib\/davit\/ingress(\/certificates(?=\/))?|\/run\/davit-ingress/g, this.directory)
        .replaceAll(/ (user|group) haproxy/g, "")
        // A route becomes busy by the number of its writes, however slow this machine is.
        .replaceAll("expire 2s store http_req_rate(1s)", "expire 1h store http_req_rate(1h)")
        .replaceAll("bind :", `bind ${PROXY_ADDRESS}:`);
      writeFileSync(join(this.#root, this.directory, name.replace("certificates/", "")), localText);
    }
  }
}

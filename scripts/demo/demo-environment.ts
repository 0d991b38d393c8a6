// Creates the demo's lab and coordinator, and inspects the shop through the Docker engines and HTTP, independently of
// davit's own status.

import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { CoordinatorProcess } from "#test/lab/harness/cluster.ts";
import { DEMO_PLACE, type EngineContainer, Lab, placeFrom } from "#test/lab/harness/lab.ts";
import { runOrThrow } from "#test/lab/harness/run-command.ts";

export const SHOP = join(import.meta.dirname, "..", "..", "examples", "shop");
export const WEB_PORT = 8080;
export const SHOP_HOST = "shop.internal";

export type DemoEnvironment = { readonly lab: Lab; readonly coordinator: CoordinatorProcess };

export function createDemoEnvironment(): DemoEnvironment {
  const lab = new Lab(placeFrom(process.env, DEMO_PLACE));
  // The prefix "data-" marks it as part of the lab, so cleaning the lab also stops this coordinator.
  return { lab, coordinator: new CoordinatorProcess(join(lab.directory, "data-demo")) };
}

/** A container of the shop, as listed by its host's engine. */
export type ShopContainer = { readonly host: string; readonly id: string; readonly container: EngineContainer };

/** Lists the running containers of one shop service on these hosts. */
export async function runningContainers(
  lab: Lab,
  hosts: readonly string[],
  service: string,
): Promise<readonly ShopContainer[]> {
  const lists = await Promise.all(
    hosts.map(async (host) => {
      const containers = await lab.containers(host, `davit.service=shop_${service}`);
      return containers
        .filter(({ State }) => State === "running")
        .map((container) => ({ host, id: container.Id, container }));
    }),
  );
  return lists.flat();
}

/** Formats the number of containers per host, such as "n1: 2, n3: 2". */
export function formatCountsPerHost(containers: readonly ShopContainer[]): string {
  const counts = new Map<string, number>();
  for (const { host } of containers) counts.set(host, (counts.get(host) ?? 0) + 1);
  const parts = [...counts].map(([host, count]) => `${host}: ${count}`);
  return parts.sort().join(", ");
}

export type Page = { readonly url: string; readonly text: string };

/**
 * Fetches the page of one web task from its host, at the container's address. Uses a nonce to verify that this task
 * answered this request.
 */
export async function fetchPage(lab: Lab, task: ShopContainer): Promise<Page> {
  const address = task.container.NetworkSettings.Networks["davit0"]?.IPAddress;
  if (address === undefined) throw new Error(`${task.id.slice(0, 12)} on ${task.host} has no address`);
  const nonce = crypto.randomUUID();
  const url = `http://${address}:${WEB_PORT}/?${nonce}`;
  const text = await lab.on(task.host, `curl -sS --fail --max-time 10 '${url}'`);
  if (!text.includes(`host=${task.id.slice(0, 12)} nonce=${nonce}`))
    throw new Error(`${url} is not the page of ${task.id.slice(0, 12)} for this nonce: ${text}`);
  return { url, text };
}

/**
 * Fetches the page over HTTPS through this node, like a browser that trusts the cluster's CA and resolves the shop's
 * name to the node.
 */
export async function fetchThroughIngress(demo: DemoEnvironment, host: string): Promise<Page> {
  const { lab, coordinator } = demo;
  const authority = join(lab.directory, "authority.pem");
  await writeFile(authority, await coordinator.must(["certificate", "authority"]));
  const url = `https://${SHOP_HOST}/?${crypto.randomUUID()}`;
  const at = `${SHOP_HOST}:443:${lab.ip(host)}`;
  const text = await runOrThrow(["curl", "-sS", "--fail", "-m", "10", "--cacert", authority, "--resolve", at, url]);
  return { url, text };
}

/** Returns the store's visit count from the page. */
export function visitsOf(page: Page): number {
  const visits = /^store: .* visits=(\d+)$/m.exec(page.text)?.[1];
  if (visits === undefined) throw new Error(`the store did not answer: ${page.text}`);
  return Number(visits);
}

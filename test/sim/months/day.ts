// Plays one day of a cluster. Heartbeats and other short timers make a whole day take too long, so the machines run in
// three spells, and are suspended in between. Everything repeats after 30 days, so days that are 30 apart can be compared.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { createToken, revokeToken } from "#core/commands/access/tokens.ts";
import { addNotificationChannel } from "#core/commands/cluster/notification-channels.ts";
import { addImage } from "#core/commands/images/images.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { withLifetime } from "#core/commands/stacks/previews.ts";
import { withProject } from "#core/commands/stacks/record-project.ts";
import { load, problems, sha256 } from "#test/compose/harness.ts";
import { simHasher } from "../fakes/trust.ts";
import type { Host } from "../world/host.ts";
import type { LongLivedCluster } from "./long-lived-cluster.ts";

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;
/** A simulation begins at 08:00 UTC, and the nightly job and the backup are due at 03:00. */
const NIGHT_MS = 19 * HOUR_MS - MINUTE_MS / 2;
const AFTERNOON_MS = 8 * HOUR_MS;
const PREVIEW_LIFETIME_MS = 6 * HOUR_MS;

/** `day` counts from 1. The coordinator restarts only on day 2, and two agents never do, because a restart hides leaks. */
export async function playDay(world: LongLivedCluster, day: number): Promise<void> {
  const startMs = (day - 1) * DAY_MS;
  await world.suspendUntil(startMs);
  await world.run(MINUTE_MS / 2);
  await deploy(world, day);
  await world.run(1.5 * MINUTE_MS);
  await world.suspendUntil(startMs + AFTERNOON_MS);
  await world.run(MINUTE_MS / 2);
  await causeFaults(world, day);
  await world.run(MINUTE_MS);
  await world.suspendUntil(startMs + NIGHT_MS);
  await world.run(2.5 * MINUTE_MS);
  checkNewVersionRuns(world, day);
}

async function deploy(world: LongLivedCluster, day: number): Promise<void> {
  const { programs } = world.cluster.simulation;
  const stamp = (everyDays: number): string => `${Math.floor(day / everyDays)}`.padStart(3, "0");
  const environment = { DAY: stamp(1), API_KEY: stamp(2), SETTINGS: stamp(3), BUNDLE: stamp(2) };
  programs.clear();
  programs.set(`report:${stamp(1)}`, { pullMs: 500, readyMs: 0, ends: { afterMs: 2_000, exitCode: 0 } });
  programs.set("broken:1", { pullMs: 500, readyMs: 0, ends: { afterMs: 2_000, exitCode: day % 2 } });
  if (day === 1) {
    const channel = { name: "ops", kind: "ntfy", encryptedAddress: "" } as const;
    await world.command("channel.add", addNotificationChannel(channel, false));
  }
  const push = addImage({ name: "api:latest" }, await world.blobs.push(stamp(1)));
  // A reference has only the first half of the hash, which the simulator's hash fills with zeros.
  await world.command("image.push", (state, context) =>
    push(state, { ...context, hash: (text) => sha256(Buffer.from(text)) }),
  );
  await deployFile(world, "shop.yaml", environment, undefined);
  await deployFile(world, "preview.yaml", environment, PREVIEW_LIFETIME_MS);
  for (const name of [`expires-${stamp(1)}`, `revoked-${stamp(1)}`])
    await world.command("token.create", createToken({ name, role: "deployer", expiresInSeconds: 86_400 }));
  await world.command("token.revoke", revokeToken(`revoked-${stamp(1)}`));
  const writes = world.volumes.diskOf(hostOf(world, "shop_store")).writesOf("shop_uploads");
  // Data that is rewritten makes davit set the second copy aside as old data.
  writes?.splice(0, writes.length, stamp(1));
}

async function deployFile(
  world: LongLivedCluster,
  file: string,
  environment: Record<string, string>,
  lifetimeMs: number | undefined,
): Promise<void> {
  const loaded = load(readFileSync(join(import.meta.dirname, file), "utf8"), {
    environment,
    hash: (bytes) => simHasher.hashBytes(bytes),
  });
  const { stack, secrets = [] } = loaded;
  if (stack === undefined) throw new Error(problems(loaded).join("\n"));
  const values = secrets.map(({ name }) => {
    const sealed = btoa(`${name} ${environment["API_KEY"]}`);
    return { name, value: { id: simHasher.hash(sealed), sealed, isText: true } };
  });
  const command = withProject(
    { ...stack, project: { machine: "ci", folder: "/shop" } },
    false,
    deployStack(stack, values),
  );
  await world.command("stack.deploy", withLifetime(stack, lifetimeMs, command));
  await world.run(MINUTE_MS / 2);
}

async function causeFaults(world: LongLivedCluster, day: number): Promise<void> {
  const { machine, simulation, nodes } = world.cluster;
  const [, second, third] = nodes;
  const { engine } = hostOf(world, "shop_web");
  for (const container of engine.running.filter(({ name }) => name.startsWith("shop_web"))) engine.exit(container, 1);
  if (day === 2) machine.stop();
  if (day % 5 === 1 && second !== undefined) {
    simulation.network.isolate(second.address);
    await world.run(2 * MINUTE_MS);
    simulation.network.healAll();
  }
  if (day % 15 === 3 && third !== undefined) {
    void third.shutDown();
    await world.run(2 * MINUTE_MS);
    third.powerOn();
  }
}

function hostOf({ cluster }: LongLivedCluster, service: string): Host {
  const host = cluster.nodes.find(({ engine }) => engine.running.some(({ name }) => name.startsWith(service)));
  if (host === undefined) throw new Error(`no task of ${service} runs`);
  return host;
}

/** A cluster that has stopped working would not grow either. */
function checkNewVersionRuns({ cluster }: LongLivedCluster, day: number): void {
  const images = cluster.nodes.flatMap(({ engine }) =>
    engine.running.map(({ request }) => request?.task.container.image),
  );
  const count = images.filter((image) => image === `web:${`${day}`.padStart(3, "0")}`).length;
  if (count !== 3) throw new Error(`${count} of 3 tasks run the image of day ${day}`);
}

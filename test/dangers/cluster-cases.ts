// Brings about the dangers of nodes, volumes, functions and the cluster.

import { mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { serve } from "#test/api/serving.ts";
import { Harness } from "#test/cli/harness.ts";
import { mountLogsToo, N1, N2, serveShop } from "#test/cli/served-shop.ts";
import { pinFrom } from "#test/fakes/pins.ts";
import { writeProject } from "#test/function/running.ts";
import { makeKey } from "#test/ssh/fake-host.ts";
import type { DangerCase } from "./case.ts";

const DAY_MS = 86_400_000;

async function shopWithoutServices() {
  const serving = await serveShop();
  await serving.client("DELETE /v1/stacks/{name}", { name: "shop" });
  serving.backend.run(60_000);
  return serving;
}

export const CLUSTER_CASES = {
  service_stops: async () => ({ serving: await serveShop(), command: "node drain n1 --detach" }),
  data_stays_on_node: async () => ({ serving: await shopWithoutServices(), command: "node rm n1" }),
  only_data_deleted: async () => ({ serving: await shopWithoutServices(), command: "node rm n1 --volumes" }),
  outdated_copy: async () => {
    const { id, ...serving } = await serveShop();
    const { model } = serving.backend;
    model.state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: model.nowMs - DAY_MS });
    model.lose(N1);
    return { serving, command: "volume promote shop_data" };
  },
  other_volumes_go_back: async () => {
    const serving = await serveShop();
    await mountLogsToo(serving.client);
    serving.backend.run(60_000);
    const { volume, volumePin } = serving.backend.model.state;
    for (const { id } of volume.values()) volumePin.set(id, pinFrom({ id, nodeIds: [N1], staleNodeIds: [N2] }));
    return { serving, command: "volume use shop_data --node n2 --detach" };
  },
  settings_dropped: async () => {
    const serving = await serve();
    const cwd = writeProject({ "a.ts": 'export default { fetch: () => new Response("hello") };' });
    const command = "function deploy a.ts --detach --host a.test";
    await new Harness({ client: serving.client, cwd }).run(...command.split(" "), "--env", "KEY=1");
    return { serving, command, options: { cwd } };
  },
  ssh_keys_sent: async () => {
    const home = writeProject({});
    mkdirSync(join(home, ".ssh"));
    writeFileSync(join(home, ".ssh/id_ed25519"), makeKey().privateKey, { mode: 0o600 });
    const options = { env: { HOME: home, DAVIT_HOST: "https://davit.test" }, isCoordinatorLocal: false };
    // This is the coordinator's own machine, so the command line does not try to log in.
    return { serving: await serve(), command: "node add root@127.0.0.1 --name n1", options, ignoresYes: true };
  },
  keys_instead_of_data: async () => {
    const cwd = writeProject({});
    return { serving: await serve(), command: "backup now", options: { cwd }, outside: () => readdirSync(cwd) };
  },
} satisfies Record<string, DangerCase>;

// Tests which hosts `davit init --from` refuses, and the plan that it shows before it changes anything.

import { expect, test } from "vitest";
import { findRebuildProblems, planRebuild } from "#cli/commands/init/plan-rebuild.ts";
import type { FoundCluster, Host } from "#cli/commands/init/plan.ts";
import type { RebuildView } from "#contract/cluster/backups.ts";
import type { NewHost } from "#core/restore/rebuild/successors.ts";
import { rebuildView } from "#core/restore/rebuild/view.ts";
import { BackedUpCluster, on } from "#test/fakes/backed-up-cluster.ts";
import { bare, node } from "./init-hosts.ts";

function host(name: string, freeBytes = 1e9): NewHost {
  return { name, architecture: "x86_64", disks: [{ mountPoint: "/", freeBytes }] };
}

function viewOf({ state }: BackedUpCluster): RebuildView {
  return rebuildView(state, (atMs) => new Date(atMs).toISOString());
}

function lostShop(): BackedUpCluster {
  const fixed = { deploy: { placement: { constraints: ["node.id == n1"] } } };
  return new BackedUpCluster(["n1", "n2", "n3"])
    .compose("shop", { db: on("n1", "db:/db", "cache:/cache"), web: on("n2", "/srv/a:/a", "/srv/b:/b:ro"), fixed })
    .loseAllHosts({ exclude: ["shop_cache"] });
}

test("the plan names the backup, each node's successor, and all that does not return as it was", () => {
  const cluster = lostShop();
  expect(planRebuild(viewOf(cluster), [host("h1"), host("h2")], cluster.nowMs + 7_200_000).text).toMatchInlineSnapshot(`
    "Backup of 1970-01-01 00:16 UTC (2 h ago), 8.0 KiB. n1, n3 → h1; n2 → h2
    warning: /srv/b of n2 is not in the backup (it is mounted read-only), so shop_web may have to wait
    warning: shop_fixed will wait, because no host with its data meets its constraints. Change them in its Compose file, and deploy
    note: shop_cache starts empty: it is excluded"
  `);
});

test("hosts without enough space are refused", () => {
  expect(() => planRebuild(viewOf(lostShop()), [host("h1", 5_000)], 0)).toThrow(
    /cannot rebuild the cluster on these hosts.*would need 8/,
  );
});

test("a repeat keeps the successors of the first run, whose data has used up their space", () => {
  const successors = { n1: "h2", n2: "h1", n3: "h1" };
  const plan = planRebuild(viewOf(lostShop().moveTo(successors)), [host("h1", 0), host("h2", 0)], 0);
  expect(Object.fromEntries(plan.successors)).toEqual(successors);
});

function problemsOf(primary: Host, joining: readonly Host[] = [], repository = "/mnt/nas"): readonly string[] {
  const hosts = [primary, ...joining];
  const plan = { hosts, primary, joining, cluster: primary.cluster, newStandby: undefined, addresses: new Map() };
  return findRebuildProblems(plan, repository).map(({ message }) => message);
}

test("a host may have a cluster only if that is empty or is being rebuilt", () => {
  const clusters: Partial<FoundCluster>[] = [{}, { isEmpty: true }, { rebuild: viewOf(lostShop()) }];
  expect(clusters.map((cluster) => problemsOf(node("a", cluster)))).toEqual([["it has a cluster"], [], []]);
  expect(problemsOf(bare("a"))).toEqual([]);
});

test("a node of the old cluster cannot join the rebuilt one", () => {
  const old = node("b");
  const { nodeId: id } = JSON.parse(old.facts.davitInstallation.nodeFileText) as { readonly nodeId: string };
  const rebuild = { ...viewOf(lostShop()), oldNodes: [{ id, name: "b", labels: {} }] };
  expect(problemsOf(node("a", { rebuild }), [old, bare("c")])).toEqual(["it is a node of the old cluster"]);
});

test("a repository on a node must be on the first host", () => {
  expect(problemsOf(bare("a"), [bare("b")], "a:/backups")).toEqual([]);
  expect(problemsOf(bare("a"), [bare("b")], "b:/backups")).toEqual([
    "the backups are on b, but this host has another name",
  ]);
});

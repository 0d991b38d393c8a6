// Tests a standby in a cluster of two real hosts, which has no witness, and what must work after any takeover: secrets,
// sleeping services, released clients and a restore. Each test builds on the previous one.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { ServiceDetailView } from "#contract/services/services.ts";
import { AGENT_BINARY, INSTALLED_DATA_DIR } from "#ssh/base/paths.ts";
import { waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { LAST_RELEASE, buildOldVersion } from "../harness/old-version.ts";
import { type PairCluster, startPairCluster } from "../harness/pair-cluster.ts";
import { runOrThrow } from "../harness/run-command.ts";
import { deployShop, runFault } from "./fault.ts";

const lab = testLab();
let cluster: PairCluster;

beforeAll(async () => {
  cluster = await startPairCluster({ lab, nodes: 2, withStandby: false });
  await deployShop(cluster);
});
afterAll(() => cluster.down());

test("davit standby add refuses a host with another cluster, and replaces an empty one, also if sshd forbids forwarding", async () => {
  await lab.on("n2", `${AGENT_BINARY} install`);
  const web = { image: `${lab.registry}/web:v1`, deploy: { replicas: 0 } };
  const stdin = JSON.stringify({ services: { web } });
  await cluster.member("n2").must(["deploy", "-f", "-", "--name", "other"], { stdin });
  expect((await cluster.coordinator.cli(["standby", "add", "n2"])).stderr).toContain("another cluster");
  expect(await cluster.coordinator.must(["standby", "ls"])).toContain("there is no standby");
  await waitUntil("the other cluster answers", 30_000, () => cluster.member("n2").isUp());
  await cluster.member("n2").must(["stack", "rm", "other"]);
  await lab.on("n2", "echo 'AllowStreamLocalForwarding no' > /etc/ssh/sshd_config.d/00-no.conf; systemctl reload ssh");
  expect(await cluster.coordinator.must(["standby", "add", "n2"])).toContain("both have every change");
});

test("the client of the last release works through the standby's socket and port", async () => {
  const old = cluster.member("n2", await buildOldVersion(LAST_RELEASE));
  await old.must(["service", "scale", "shop_web=4"]);
  const env = { DAVIT_HOST: cluster.urlOf("n2"), DAVIT_TOKEN: cluster.token };
  await old.must(["service", "scale", "shop_web=3"], { env });
  expect(await old.must(["service", "ls"], { env })).toMatch(/shop_web.*3\/3/);
});

test("with two machines, the cluster continues without user action when the standby is lost or the primary's host shuts down", async () => {
  await runFault(cluster, {
    name: "two machines, the standby dies",
    hits: ({ standby }) => [standby],
    run: async ({ standby }) => {
      await lab.crash(standby);
    },
  });
  const { before, after } = await runFault(cluster, {
    name: "two machines, the primary's host shuts down",
    hits: ({ primary }) => [primary],
    run: async ({ primary }) => {
      await lab.stop(primary);
    },
  });
  expect(after.primary).toBe(before.standby);
});

test("with two machines, the standby waits for `davit takeover`, loses no data, and can then start a scaled-to-zero service with its secret", async () => {
  const api = {
    image: `${lab.registry}/web:v1`,
    stop_grace_period: "0s",
    ports: ["8080:8080"],
    secrets: ["password"],
    "x-davit": { health: { http: { port: 8080, path: "/" } }, scale: { min: 0, idle: "10s" }, drain: "0s" },
  };
  await cluster.coordinator.must(["secret", "create", "password", "-"], { stdin: "open sesame" });
  const stdin = JSON.stringify({ services: { api }, secrets: { password: { external: true } } });
  await cluster.coordinator.must(["deploy", "-f", "-", "--name", "idle"], { stdin });
  await waitUntil("the service sleeps", 90_000, async () => {
    const { desired, running } = await cluster.coordinator.get<ServiceDetailView>("/v1/services/idle_api");
    return desired === 0 && running === 0;
  });
  const { before, after } = await runFault(cluster, {
    name: "two machines, takeover",
    hits: ({ primary }) => [primary],
    run: async ({ primary, standby }) => {
      await lab.crash(primary);
      await cluster.until("the standby waits", ({ problem }) => problem?.kind === "vote_on_primary", [standby]);
      expect((await lab.shell(standby, "davit standby ls")).stdout).toContain("\n  sudo davit takeover");
      expect(await lab.on(standby, "davit takeover --yes 2>&1")).toContain("Nothing is lost");
      expect(await runOrThrow(["curl", "-sS", "-m", "60", `http://${lab.ip(standby)}:8080/`])).toContain("version=v1");
      expect(await lab.on(standby, "davit exec -p idle api cat /run/secrets/password")).toContain("open sesame");
    },
  });
  expect(after.primary).toBe(before.standby);
});

test("a primary or standby refuses a downgrade and a restore from its current data, and a restore from a backup removes the standby", async () => {
  const { primary, standby } = await cluster.untilSettled();
  await lab.on(primary, "davit backup /root/backup.tar.gz");
  await lab.copy(await buildOldVersion(LAST_RELEASE), primary, "/usr/local/bin/davit.previous");
  expect((await lab.shell(primary, "davit upgrade --back --yes")).stderr).toContain(`davit standby rm ${standby}`);
  for (const host of [primary, standby])
    expect((await lab.shell(host, "davit restore --force --yes")).stderr).toContain("davit standby rm");
  await cluster.member(standby).stop();
  await cluster.until("the primary is alone", ({ isPaired }) => !isPaired, [primary]);
  const downgrade = await lab.shell(standby, `davit up --data-dir ${INSTALLED_DATA_DIR} --to-schema 7`);
  expect(downgrade.stderr).toContain("standby");
  expect((await lab.shell(standby, "davit restore --yes")).stderr).toContain("sudo davit takeover");
  await lab.on(primary, "davit restore /root/backup.tar.gz --force --yes");
  expect(await lab.on(primary, "davit standby ls")).toContain("there is no standby");
  await cluster.member(primary).untilConnected();
  expect(await lab.on(primary, `davit standby add ${standby} 2>&1`)).toContain("the data that was there before is in");
  await cluster.untilSettled();
});

test("`davit standby rm` works while the standby's host is off, and the removed standby stays inactive when the host returns", async () => {
  const { primary, standby } = await cluster.untilSettled();
  await lab.crash(standby);
  expect(await lab.on(primary, `davit standby rm ${standby} 2>&1`)).toContain("its data and keys are still there");
  await lab.start(standby);
  await cluster.until("it waits", ({ state, problem }) => state === "waiting" && problem?.command !== undefined, [
    standby,
  ]);
  await cluster.member(primary).untilConnected();
  expect((await lab.shell(standby, "davit takeover --yes")).stderr).toContain("a coordinator is connected");
});

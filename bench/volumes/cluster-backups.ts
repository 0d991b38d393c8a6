// Measures the backup of a whole cluster to an SFTP server, and its rebuild on a fresh host. With 1 GB, the baseline is
// `davit init`, the pull and restic by hand. With 50 volumes, it is the same with five.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { recoveryPassword } from "#auth/recovery-key.ts";
import { CLUSTER_FOLDER } from "#core/model/cluster/cluster-backup.ts";
import { cleanLab } from "#test/lab/harness/cluster.ts";
import type { Lab } from "#test/lab/harness/lab.ts";
import { type Laptop, openLaptop } from "#test/lab/harness/laptop.ts";
import { formatWithRange, median, type Row } from "../harness/statistics.ts";

const MAX_RATIO = 1.3;
const [FEW, MANY] = [5, 50];
const VOLUMES_PER_SERVICE = 5;
const CONSENT = ["--yes", "--accept-host-key"];

/** A cluster that has been backed up, and whose host is gone. */
type Backup = { readonly repository: string; readonly recoveryKey: string; readonly backupMs: number };

export async function measureClusterBackups(lab: Lab, runs: number): Promise<readonly Row[]> {
  await cleanLab(lab);
  await lab.up(0, "bare");
  await lab.registryUp();
  await lab.add("nas", "bare");
  try {
    return [await measureLargeVolume(lab, runs), ...(await measureManyVolumes(lab, runs))];
  } finally {
    await lab.down();
  }
}

async function measureLargeVolume(lab: Lab, runs: number): Promise<Row> {
  const backup = await backUp(lab, 1, "head -c 1G /dev/urandom | split -b 1M -a 4");
  const [ours, byHand]: [number[], number[]] = [[], []];
  for (let run = 0; run < runs; run++) {
    byHand.push(await onFreshHost(lab, (laptop) => timed(() => restoreByHand(lab, laptop, backup))));
    ours.push(await timeRebuild(lab, backup));
  }
  const ratio = median(ours) / median(byHand);
  return {
    what: "rebuild with 1 GB",
    davit: `${formatWithRange(ours)} (× ${ratio.toFixed(2)})`,
    floor: `${formatWithRange(byHand)} for init, the pull and restic by hand`,
    target: `≤ ${MAX_RATIO} × by hand`,
    holds: ratio <= MAX_RATIO,
  };
}

async function measureManyVolumes(lab: Lab, runs: number): Promise<readonly Row[]> {
  const measure = async (volumes: number): Promise<Record<"first backup" | "rebuild", readonly number[]>> => {
    const backup = await backUp(lab, volumes, "head -c 1M /dev/urandom | split -b 100K");
    const rebuild: number[] = [];
    for (let run = 0; run < runs; run++) rebuild.push(await timeRebuild(lab, backup));
    return { "first backup": [backup.backupMs], rebuild };
  };
  const [few, many] = [await measure(FEW), await measure(MANY)];
  return (["first backup", "rebuild"] as const).map((what) => {
    const ratio = median(many[what]) / median(few[what]);
    return {
      what: `${what} of ${MANY} volumes with 1 MB each`,
      davit: `${formatWithRange(many[what])} (× ${ratio.toFixed(1)})`,
      floor: `${formatWithRange(few[what])} for ${FEW}`,
      target: `≤ ${MANY / FEW} ×`,
      holds: ratio <= MANY / FEW,
    };
  });
}

/** `fill` writes the files of a volume into the working directory. */
function backUp(lab: Lab, volumeCount: number, fill: string): Promise<Backup> {
  const names = Array.from({ length: volumeCount }, (_, at) => `v${at}`);
  const groups = Map.groupBy(names, (_, at) => `web${Math.floor(at / VOLUMES_PER_SERVICE)}`);
  const services = [...groups].map(([service, own]) => [
    service,
    { image: `${lab.registry}/web:v1`, volumes: own.map((name) => `${name}:/${name}`) },
  ]);
  const file = { services: Object.fromEntries(services), volumes: Object.fromEntries(names.map((name) => [name, {}])) };
  const repository = `sftp:root@${lab.ip("nas")}:/srv/backups-${volumeCount}`;
  return onFreshHost(lab, async ({ home, must }) => {
    await must(["init", `root@${lab.ip("n1")}`, ...CONSENT]);
    writeFileSync(join(home, "compose.yaml"), JSON.stringify({ name: "shop", ...file }));
    await must(["deploy"]);
    for (const name of names) await lab.on("n1", `cd /var/lib/docker/volumes/shop_${name}/_data && ${fill}`);
    const backupMs = await timed(() => must(["backup", "--to", repository, "--key-file", lab.identityPath, "--yes"]));
    const { key } = JSON.parse(await must(["recovery-key", "--json"])) as { readonly key: string };
    return { repository, recoveryKey: key, backupMs };
  });
}

function timeRebuild(lab: Lab, { repository, recoveryKey }: Backup): Promise<number> {
  const argv = ["init", "--from", repository, "--key-file", lab.identityPath, ...CONSENT, "--old-hosts-off"];
  const env = { DAVIT_RECOVERY_KEY: recoveryKey };
  return onFreshHost(lab, ({ must }) => timed(() => must([...argv, `root@${lab.ip("n1")}`], { env })));
}

async function restoreByHand(lab: Lab, { must }: Laptop, { repository, recoveryKey }: Backup): Promise<void> {
  await must(["init", `root@${lab.ip("n1")}`, ...CONSENT]);
  await lab.on("n1", `docker pull ${lab.registry}/web:v1`);
  await lab.on("n1", "apt-get -qq update && apt-get -qq install --no-install-recommends restic");
  await lab.copy(lab.identityPath, "n1", "/root/key");
  const ssh = `ssh -i /root/key -o StrictHostKeyChecking=accept-new root@${lab.ip("nas")} -s sftp`;
  const restic = `restic --quiet -o sftp.command='${ssh}' --repo ${repository}/${CLUSTER_FOLDER}`;
  const password = recoveryPassword(recoveryKey, CLUSTER_FOLDER);
  await lab.on(
    "n1",
    `RESTIC_PASSWORD=${password} ${restic} restore latest --host shop_v0 --target /srv && sync -f /srv`,
  );
}

async function onFreshHost<Result>(lab: Lab, work: (laptop: Laptop) => Promise<Result>): Promise<Result> {
  await lab.add("n1", "ready");
  const laptop = await openLaptop(lab);
  try {
    return await work(laptop);
  } finally {
    laptop.close();
    await lab.destroy("n1");
  }
}

async function timed(work: () => Promise<unknown>): Promise<number> {
  const startedMs = performance.now();
  await work();
  return performance.now() - startedMs;
}

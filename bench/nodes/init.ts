// Measures how long `davit init` takes for three hosts that have Docker. The baseline is the single commands with the
// same result, on fresh hosts too. The two alternate.

import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { BINARY, cleanLab } from "#test/lab/harness/cluster.ts";
import type { Lab } from "#test/lab/harness/lab.ts";
import { allowOnlySudoUser, type Laptop, openLaptop } from "#test/lab/harness/laptop.ts";
import { runOrThrow } from "#test/lab/harness/run-command.ts";
import { median, type Row, seconds } from "../harness/statistics.ts";

const MAX_RATIO = 1.1;

type SetUp = (laptop: Laptop, logins: readonly string[]) => Promise<unknown>;

export async function measureInit(lab: Lab, runs: number): Promise<readonly Row[]> {
  const ours: number[] = [];
  const single: number[] = [];
  for (let run = 0; run < runs; run++) {
    single.push(await timeOnFreshHosts(lab, runSingleCommands));
    ours.push(
      await timeOnFreshHosts(lab, ({ must }, logins) => must(["init", ...logins, "--yes", "--accept-host-key"])),
    );
  }
  const ratio = median(ours) / median(single);
  return [
    {
      what: "init of three hosts with Docker",
      davit: `${seconds(median(ours))} (× ${ratio.toFixed(2)})`,
      floor: `${seconds(median(single))} for the single commands`,
      target: `≤ ${MAX_RATIO} × the single commands`,
      holds: ratio <= MAX_RATIO,
    },
  ];
}

async function timeOnFreshHosts(lab: Lab, setUp: SetUp): Promise<number> {
  await cleanLab(lab);
  const logins = await Promise.all((await lab.up(3, "ready")).map((host) => allowOnlySudoUser(lab, host)));
  const laptop = await openLaptop(lab);
  try {
    const startMs = performance.now();
    await setUp(laptop, logins);
    return performance.now() - startMs;
  } finally {
    laptop.close();
    await lab.down();
  }
}

async function runSingleCommands({ home, agentSocket, must }: Laptop, logins: readonly string[]): Promise<void> {
  const [first = "", second = ""] = logins;
  mkdirSync(join(home, ".ssh"));
  const ssh = [
    "-F/dev/null",
    "-oIdentityFile=none",
    "-oStrictHostKeyChecking=accept-new",
    `-oUserKnownHostsFile=${home}/.ssh/known_hosts`,
  ];
  const options = { env: { SSH_AUTH_SOCK: agentSocket, DAVIT_HOST: `ssh://${first}` } };
  await runOrThrow(["scp", ...ssh, BINARY, `${first}:davit`], options);
  await runOrThrow(["ssh", ...ssh, first, "sudo ./davit install"], options);
  await must(["node", "add", ...logins, "--accept-host-key"], options);
  await must(["node", "check", "--all"], options);
  await must(["standby", "add", "n2"], options);
  await runOrThrow(["ssh", ...ssh, second, "true"], options);
  await must(["context", "add", "bench", `ssh://${first},ssh://${second}`]);
  await must(["context", "use", "bench"]);
}

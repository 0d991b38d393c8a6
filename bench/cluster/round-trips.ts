// Counts the round trips of the daily commands from a developer's machine. Each command runs with two delays on that
// machine's link. The difference of its times, divided by that of the delays, is the count, with TCP's own round trips.

import type { Lab } from "#test/lab/harness/lab.ts";
import type { Row } from "../harness/statistics.ts";
import { openWorkstation, type Workstation } from "../harness/workstation.ts";

const ROUND_TRIP_MS = { near: 100, far: 500 } as const;
const COMMANDS = [
  { what: "ps", command: "davit ps", maxCount: 12 },
  { what: "an unchanged deploy", command: "davit deploy", maxCount: 16 },
] as const;

/** A build, a route, a volume and folders: each makes a deployment ask the coordinator something. */
const COMPOSE_FILE = `services:
  web:
    build: .
    volumes: [./uploads:/uploads, ./themes:/themes]
    x-davit: { ingress: [{ host: notes.test, port: 8080 }] }
  db:
    build: .
    volumes: [data:/data]
volumes: { data: }
`;

export async function measureRoundTrips(lab: Lab, runs: number): Promise<readonly Row[]> {
  await using workstation = await openWorkstation(lab);
  workstation.write("compose.yaml", COMPOSE_FILE);
  workstation.write("Dockerfile", `FROM ${lab.registry}/web:v1\n`);
  for (const folder of ["uploads", "themes"]) workstation.write(`${folder}/first.txt`, folder);
  await workstation.time("davit deploy --build");
  const ofSsh = await countRoundTrips(lab, workstation, `ssh admin@${lab.ip("n1")} true`, runs);
  const rows: Row[] = [];
  for (const { what, command, maxCount } of COMMANDS) {
    const count = await countRoundTrips(lab, workstation, command, runs);
    rows.push({
      what: `round trips of ${what}`,
      davit: count.toFixed(1),
      floor: `${ofSsh.toFixed(1)} for ssh HOST true`,
      target: `≤ ${maxCount}`,
      holds: Math.round(count) <= maxCount,
    });
  }
  return rows;
}

async function countRoundTrips(lab: Lab, { host, time }: Workstation, command: string, runs: number): Promise<number> {
  const timeWith = async (roundTripMs: number): Promise<number> => {
    await lab.shape(host, roundTripMs / 2);
    const times: number[] = [];
    for (let run = 0; run < runs; run++) times.push(await time(command));
    await lab.unshape(host);
    // Other work can only add time, and is no round trip.
    return Math.min(...times);
  };
  const { near, far } = ROUND_TRIP_MS;
  return ((await timeWith(far)) - (await timeWith(near))) / (far - near);
}

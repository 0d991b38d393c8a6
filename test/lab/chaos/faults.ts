// Causes each kind of fault on a lab host, and ends it.

import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { fillDisk, freeDisk, freezeDisk, thawDisk } from "../harness/host-disk.ts";
import type { Lab } from "../harness/lab.ts";
import type { Fault, FaultKind } from "./schedule.ts";

type Step = (lab: Lab, fault: Fault) => Promise<unknown>;

type FaultSteps = {
  readonly begin: Step;
  /** Absent if systemd ends the fault. */
  readonly end?: Step;
  /** Clients send no requests to such a host, as behind a load balancer. */
  readonly takesHostAway?: true;
};

const ENGINE_UNITS = "docker.socket docker.service";
const powerOn: Step = (lab, { host }) => lab.start(host);
const healLinks: Step = (lab) => lab.heal();

export const FAULT_STEPS: Readonly<Record<FaultKind, FaultSteps>> = {
  "power cut": { begin: (lab, { host }) => lab.crash(host), end: powerOn, takesHostAway: true },
  shutdown: { begin: (lab, { host }) => lab.stop(host), end: powerOn, takesHostAway: true },
  "host cut off": { begin: (lab, { host }) => lab.cut(host, "all"), end: healLinks, takesHostAway: true },
  "link cut": { begin: (lab, { host, peer }) => lab.cut(host, peer), end: healLinks },
  "link cut one way": { begin: (lab, { host, peer }) => lab.cutOneWay(host, peer), end: healLinks },
  "host paused": {
    begin: (lab, { host }) => setFrozen(lab, host, true),
    end: (lab, { host }) => setFrozen(lab, host, false),
    takesHostAway: true,
  },
  "agent paused": { begin: signal("STOP", "davit-agent"), end: signal("CONT", "davit-agent") },
  "agent killed": { begin: signal("KILL", "davit-agent") },
  "coordinator paused": { begin: signal("STOP", "davit"), end: signal("CONT", "davit") },
  "coordinator killed": { begin: signal("KILL", "davit") },
  "disk full": { begin: (lab, { host }) => fillDisk(lab, host), end: (lab, { host }) => freeDisk(lab, host) },
  "disk hangs": { begin: (lab, { host }) => freezeDisk(lab, host), end: (lab, { host }) => thawDisk(lab, host) },
  "engine stopped": {
    begin: (lab, { host }) => lab.on(host, `systemctl mask --runtime --now ${ENGINE_UNITS}`),
    end: (lab, { host }) => lab.on(host, `systemctl unmask --runtime ${ENGINE_UNITS}; systemctl start ${ENGINE_UNITS}`),
  },
  "engine paused": { begin: signal("STOP", "docker"), end: signal("CONT", "docker") },
};

/** A unit that is restarting has no process for the signal, which is no error. */
function signal(name: string, unit: string): Step {
  return (lab, { host }) => lab.shell(host, `systemctl kill --kill-who=main --signal=${name} ${unit}`);
}

/** Stops all processes of a host. Unlike in a paused virtual machine, its clock and its kernel go on. */
function setFrozen(lab: Lab, host: string, isFrozen: boolean): Promise<void> {
  const v1File = `/sys/fs/cgroup/freezer/${lab.bridge}/${host}/freezer.state`;
  return existsSync(v1File)
    ? writeFile(v1File, isFrozen ? "FROZEN" : "THAWED")
    : writeFile(`/sys/fs/cgroup/${lab.bridge}/${host}/cgroup.freeze`, isFrozen ? "1" : "0");
}

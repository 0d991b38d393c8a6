// Gives the reports of the previous release the fields that it lacks. It says some things only in a sentence, so the
// phrases here are what it writes, and never change. This file can go when that release is no longer a partner. Pure.

import type { AuditView } from "#contract/cluster/system.ts";
import { supports } from "../model/features.ts";
import type { TaskStatus } from "../model/records.ts";
import type { Welcome } from "./frames.ts";

const CLEAN_EXIT = "it ended by itself with exit code 0, and its restart policy starts it again";
const REJECTED_BY_PROXY = "is left out because the proxy rejected";
const WAITS_FOR_RELOAD = "changes take effect with the next reload of the ingress, within a minute";

/** An upgraded agent also reports such a status, until the task's next attempt. */
export function withPresentTaskFields(status: TaskStatus): TaskStatus {
  return status.reason.startsWith(CLEAN_EXIT) ? { ...status, hasExitedCleanly: true } : status;
}

export function withPresentNodeFields(report: Welcome["node"]): Welcome["node"] {
  const { networkError } = report;
  if (networkError === undefined || supports(report, "ingressFaults")) return report;
  if (networkError.includes(REJECTED_BY_PROXY)) return { ...report, ingressFault: "rejected" };
  const isWaiting = networkError.split("; ").every((part) => part.endsWith(WAITS_FOR_RELOAD));
  return isWaiting ? { ...report, ingressFault: "awaits_reload" } : report;
}

/** `davit upgrade` reads the entry of an added node before it has upgraded the coordinator. */
export function sshUserOf({ sshUser, message }: AuditView): string | undefined {
  return sshUser ?? /^joined ([^@\s]+)@/.exec(message)?.[1];
}

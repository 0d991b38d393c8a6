// Groups services by stack, chooses the display names of serverless functions, and sums up the state of a stack. Pure.

import type { ServiceView } from "#contract/services/services.ts";
import { functionStackName, isServerlessFunction } from "#core/model/functions/function.ts";
import { type Cluster, problemsOf, sortedByName } from "./cluster.ts";
import { serviceStatus, type Status, type Tone } from "./status.ts";

/** A service, a job or a task. */
type Workload = { readonly name: string; readonly stack?: string; readonly image: string };

export type ServiceGroup = { readonly services: readonly ServiceView[] } & (
  | { readonly kind: "stack"; readonly name: string }
  /** The services of `davit function deploy`, whose stacks are internal and not shown to users. */
  | { readonly kind: "functions"; readonly name: "Functions" }
  | { readonly kind: "other"; readonly name: "Without a stack" }
);

const TONES_WORST_FIRST: readonly Tone[] = ["bad", "warn", "busy", "good", "quiet"];

/**
 * Returns the name that the user knows. `davit function deploy hello.ts` creates the service fn-hello_hello, which is
 * shown as hello, and its tasks as hello.1. All other names stay as they are.
 */
export function displayName({ name, stack, image }: Workload): string {
  if (!isServerlessFunction({ image })) return name;
  const shortName = name.slice(`${stack}_`.length);
  const functionName = stack?.slice(functionStackName("").length) ?? "";
  return stack === functionStackName(functionName) && shortName.startsWith(functionName) ? shortName : name;
}

/** Returns the stacks in the order of their names, then the functions, then the services without a stack. */
export function groupServices(services: Iterable<ServiceView>): readonly ServiceGroup[] {
  const {
    stack: inStacks = [],
    functions = [],
    other = [],
  } = Object.groupBy(sortedByName(services), (service) => {
    if (service.stack === undefined) return "other";
    return displayName(service) === service.name ? "stack" : "functions";
  });
  const stacks = [...Map.groupBy(inStacks, ({ stack = "" }) => stack)].map(([name, stackServices]): ServiceGroup => ({
    kind: "stack",
    name,
    services: stackServices,
  }));
  const groups: readonly ServiceGroup[] = [
    ...sortedByName(stacks),
    { kind: "functions", name: "Functions", services: functions },
    { kind: "other", name: "Without a stack", services: other },
  ];
  return groups.filter((group) => group.services.length > 0);
}

/**
 * Returns the worst status among the services, with a count if only some services have that status. A failed job
 * counts only if no service is down.
 */
export function stackStatus(cluster: Cluster, services: readonly ServiceView[]): Status {
  const statuses = services.filter(({ id }) => !cluster.jobs.has(id)).map((service) => serviceStatus(cluster, service));
  const [worst] = statuses.toSorted(([a], [b]) => TONES_WORST_FIRST.indexOf(a) - TONES_WORST_FIRST.indexOf(b));
  const [tone, label]: Status = worst ?? ["quiet", "only jobs"];
  const hasFailedJob = services.some(({ id }) => cluster.jobs.get(id)?.lastRun?.state === "failed");
  if (hasFailedJob && tone !== "bad") return ["bad", "a job failed"];
  const isOk = tone === "good" || tone === "quiet";
  const hasProblem = problemsOf(cluster).some(
    ({ subject: { kind, name } }) =>
      (kind === "service" || kind === "job") && services.some((service) => service.name === name),
  );
  if (isOk && hasProblem) return ["warn", "has a problem"];
  // Its migrations have finished, and other services may be stopped.
  if (tone === "quiet" && services.some(({ stackAsleep }) => stackAsleep)) return ["quiet", "asleep"];
  const stoppedCount = services.filter((one) => !cluster.jobs.has(one.id) && isStopped(one)).length;
  if (tone === "good" && stoppedCount > 0) return ["quiet", `stopped: ${stoppedCount} of ${statuses.length} services`];
  const count = statuses.filter((status) => status[1] === label).length;
  const appliesToAll = isOk || count === statuses.length;
  return [tone, appliesToAll ? label : `${label}: ${count} of ${statuses.length} services`];
}

function isStopped({ stopped, mode, asleep }: ServiceView): boolean {
  return stopped === true || (mode.kind === "replicated" && mode.replicas === 0 && asleep !== true);
}

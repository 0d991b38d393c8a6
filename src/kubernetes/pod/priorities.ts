// Builds one PriorityClass for each priority setting that the services of a stack use. Pure.

import type { ServiceContext, StackContext } from "../base/context.ts";
import type { Manifest } from "../base/manifest.ts";
import { dnsLabel, MAX_SUBDOMAIN_LENGTH } from "../base/names.ts";

/** Returns undefined for a service with the default priority and no preemption. */
export function priorityClassName({ spec, selector, options }: ServiceContext): string | undefined {
  const { priority = 0, preempt = false } = spec.template.placement;
  if (priority === 0 && !preempt) return undefined;
  // PriorityClasses are cluster-scoped, so the name includes the namespace and the stack.
  const prefixParts = [options.namespace, selector["app.kubernetes.io/part-of"]].filter((part) => part !== undefined);
  return dnsLabel(`${prefixParts.join("-")}-priority-${priority}${preempt ? "-preempting" : ""}`, MAX_SUBDOMAIN_LENGTH);
}

export function priorityClasses({ services, labels }: StackContext): readonly Manifest[] {
  const classes = new Map<string, Manifest>();
  for (const context of services) {
    const name = priorityClassName(context);
    if (name === undefined) continue;
    const { priority = 0, preempt = false } = context.spec.template.placement;
    classes.set(name, {
      apiVersion: "scheduling.k8s.io/v1",
      kind: "PriorityClass",
      metadata: { name, labels },
      value: priority,
      globalDefault: false,
      preemptionPolicy: preempt ? "PreemptLowerPriority" : "Never",
    });
  }
  return [...classes.values()];
}

// Builds a modelled cluster with edge nodes, and templates that ask for them.

import { expect } from "vitest";
import { parseConstraint } from "#core/facts/nodes/constraint.ts";
import type { TaskTemplate } from "#core/model/services/service-spec.ts";
import { template, WorldModel } from "./world-model.ts";

/** Adds n1 in the main site, shop1 and shop2 in the site shop, and lab1 in the site lab. */
export function withSites(world = new WorldModel()) {
  const n1 = world.node("n1");
  const [shop1, shop2] = [world.edgeNode("shop1", "shop"), world.edgeNode("shop2", "shop")];
  return { world, n1, shop1, shop2, lab1: world.edgeNode("lab1", "lab") };
}

export function templateFor(constraint: string, changes: Parameters<typeof template>[0] = {}): TaskTemplate {
  const parsed = parseConstraint(constraint);
  if (!("constraint" in parsed)) expect.fail(parsed.problem);
  const base = template(changes);
  return { ...base, placement: { ...base.placement, constraints: [parsed.constraint] } };
}

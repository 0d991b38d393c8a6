// Finds the registry logins that no longer work. Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { quoteWord } from "../base/shell-word.ts";
import type { RegistryLogin } from "../model/access/registry-login.ts";
import { createProblem, subjectOf } from "./problem.ts";

export function registryProblems({ id, username, refusal }: RegistryLogin): readonly ClusterProblem[] {
  if (refusal === undefined) return [];
  return [
    createProblem(subjectOf("registry", { id, name: id }), {
      kind: "registry_login_refused",
      severity: "warning",
      summary: "refuses its login",
      reason: `${refusal}, so a task cannot move to a node that lacks its image`,
      remedy: `Get a new password, and run \`davit registry login ${id} --username ${quoteWord(username)}\`. If no service needs this registry, log out instead.`,
    }),
  ];
}

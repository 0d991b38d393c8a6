// Maps each role to its scopes (the permissions signed into a token), and checks whether scopes allow a requested kind
// of access. Pure.

import type { Role, UserToken } from "#core/model/records.ts";
import { matchesStack } from "#core/model/services/stack-name.ts";

const CONFINED_PREFIX = "api:confined:";

/** The kinds of access that API routes require. */
export type ApiScope = "api:read" | "api:deploy" | "api:admin";

/** Returns the scopes of a role. A deployer can be restricted to one stack. */
export function scopesOfRole(role: Role, stack?: string): readonly string[] {
  switch (role) {
    case "viewer":
      return ["api:read"];
    case "deployer":
      return ["api:read", stack === undefined ? "api:deploy" : `api:deploy:${stack}`];
    case "admin":
      return ["api:read", "api:deploy", "api:admin"];
  }
}

/**
 * Returns the scopes of a token. A confined token has one more scope than its role. Earlier releases do not know that
 * scope, so they find that the signed scopes differ from the scopes of the stored token. They then refuse the token
 * instead of treating it as unconfined.
 */
export function scopesOfToken({ role, stack, confined }: UserToken): readonly string[] {
  return [...scopesOfRole(role, stack), ...(confined === true ? [`${CONFINED_PREFIX}${stack}`] : [])];
}

/** Returns the name or pattern of the stacks that these scopes are confined to, or undefined if unconfined. */
export function confinementOfScopes(scopes: readonly string[]): string | undefined {
  return scopes.find((scope) => scope.startsWith(CONFINED_PREFIX))?.slice(CONFINED_PREFIX.length);
}

/**
 * Whether `scopes` include the required access. For `api:deploy` with a stack, a scope restricted to that stack is
 * enough.
 */
export function isAllowed(scopes: readonly string[], required: ApiScope, stack?: string): boolean {
  if (scopes.includes(required)) return true;
  if (required !== "api:deploy" || stack === undefined) return false;
  const pattern = confinementOfScopes(scopes);
  if (pattern === undefined) return scopes.includes(`api:deploy:${stack}`);
  return mayDeployAnyStack(scopes) && matchesStack(pattern, stack);
}

/** Whether these scopes allow deploying at least one stack. Used before the target stack of a request is known. */
export function mayDeployAnyStack(scopes: readonly string[]): boolean {
  return scopes.some((scope) => scope === "api:deploy" || scope.startsWith("api:deploy:"));
}

/** Returns the role that has these scopes. */
export function roleOfScopes(scopes: readonly string[]): Role {
  if (scopes.includes("api:admin")) return "admin";
  return mayDeployAnyStack(scopes) ? "deployer" : "viewer";
}

/** Returns the stack that these scopes are restricted to, if any. */
export function stackOfScopes(scopes: readonly string[]): string | undefined {
  return scopes.find((scope) => scope.startsWith("api:deploy:"))?.slice("api:deploy:".length);
}

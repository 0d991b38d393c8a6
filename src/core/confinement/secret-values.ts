// Keeps the new value of a secret from a service that a confined token has deployed under a grant that is gone. An admin
// who removes the grant and then changes the secret expects that the token's owner does not learn the new value. Pure.

import { throwIfInvalid, type ValidationError } from "../commands/checks/validation-error.ts";
import type { Command } from "../commands/command.ts";
import { mayBeTokenVersion } from "../facts/confined-stacks.ts";
import { grantOf, renderGrants } from "../model/grants.ts";
import type { ServiceVersion } from "../model/records.ts";
import { secretUses } from "../model/secret.ts";
import { applyChanges, copyState, type State } from "../model/world.ts";
import { grantsFor, versionViolations } from "../grants/missing-grants.ts";
import { StackScope } from "../grants/stack-scope.ts";

/**
 * Makes a command throw `conflict` if it gives a token's service a new value of a secret that is not granted. It must
 * wrap `guardTokenContent`, which marks the new versions that come from a confined token.
 */
export function guardSecretValues<Result>(command: Command<Result>): Command<Result> {
  return (before, context) => {
    const outcome = command(before, context);
    // `confine` has already refused a confined token all secrets without a grant.
    if (outcome.isConfined === true) return outcome;
    const versions = outcome.changes
      .flatMap((change) => (change.op === "put" && change.kind === "serviceVersion" ? change.record : []))
      .filter((version) => !before.serviceVersion.has(version.id) && mayBeTokenVersion(before, version));
    if (versions.length === 0) return outcome;
    const after = copyState(before);
    applyChanges(after, outcome.changes);
    throwIfInvalid(
      "hand out the new value",
      versions.flatMap((version) => newValueErrors(before, after, version)),
    );
    return outcome;
  };
}

function newValueErrors(before: State, after: State, version: ServiceVersion): readonly ValidationError[] {
  const { name, stack = "", template } = version.spec;
  // The stack already knows the values of its stored versions. A rollback and `davit run` reuse those.
  const knownValues = [...before.serviceVersion.values()]
    .filter(({ spec }) => spec.stack === stack)
    .flatMap(({ spec }) => secretUses(spec.template.container).map(({ value }) => value));
  const renewed = secretUses(template.container).filter(({ value }) => !knownValues.includes(value));
  if (renewed.length === 0) return [];
  const missing = grantsFor(versionViolations(new StackScope(after, stack), version));
  const grants = missing.filter((grant) => renewed.some(({ secret }) => grant === grantOf("secret", secret)));
  if (grants.length === 0) return [];
  const message = `a confined token may have deployed it, and ${stack} lacks the grant ${grants.join(", ")}`;
  const hint = `first remove the service with davit service rm ${name}, or deploy it without the secret. Or let the token have the secret: davit grant add ${stack} ${renderGrants(grants)}`;
  return [{ code: "conflict", where: `service ${name}`, message, hint }];
}

// Gets the user's consent when the coordinator refuses to start a second server on the directory of a database.

import { DavitError, kindOf, reasonOf } from "#core/base/errors.ts";
import { askYesNo, type CliContext, printInfo } from "../../base/context.ts";

type Consent = { readonly allowSharedDatabase?: true };
type WithConsent = <Result>(send: (consent: Consent) => Promise<Result>) => Promise<Result>;

/**
 * Returns a function that sends a request, and repeats it after the user has agreed. It asks at most once. Even with
 * `yes`, the first request has no consent, so that the danger is named, and an older coordinator understands it.
 */
export function createDatabaseConsent(context: CliContext, yes: boolean, added = "the replicas"): WithConsent {
  let consent: Consent = {};
  return (send) =>
    send(consent).catch(async (error: unknown) => {
      if (kindOf(error) !== "shared_database" || !(yes || context.canPrompt)) throw error;
      printInfo(context, `warning: ${reasonOf(error)}`);
      if (!yes && !(await askYesNo(context, `Start ${added} anyway?`)))
        throw new DavitError("conflict", `davit did not start ${added}`);
      consent = { allowSharedDatabase: true };
      return await send(consent);
    });
}

// Rolls one service back to an earlier version, and waits for it.

import { optionalField } from "#core/base/optional-field.ts";
import { isJobMode } from "#core/model/services/service-spec.ts";
import { Consent, type YesFlag } from "../../base/consent.ts";
import { type CliContext, printTargetCluster, printInfo, printResult } from "../../base/context.ts";
import { withExpectedVersion, type WaitFlags, waitUnlessDetached } from "../wait/wait.ts";

export type RollbackFlags = WaitFlags & YesFlag & { readonly to?: number };

export async function rollBackService(context: CliContext, flags: RollbackFlags, ref: string): Promise<void> {
  const client = await context.client();
  printTargetCluster(context);
  const service = await new Consent(context, flags).send((options) =>
    client("POST /v1/services/{ref}/rollback", { ref, body: optionalField("to", flags.to) }, options),
  );
  printResult(context, `${service.name} returns to version ${service.version}`);
  for (const warning of service.warnings ?? []) printInfo(context, `warning: ${warning}`);
  if (isJobMode(service.mode) && service.stack !== undefined)
    printInfo(
      context,
      `warning: services that wait for this job keep their new version; \`davit stack rollback ${service.stack}\` rolls them back too`,
    );
  await waitUnlessDetached(context, [withExpectedVersion(service)], flags);
}

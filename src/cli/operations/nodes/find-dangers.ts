// Asks the coordinator for the dangers of leaving a node, before anything changes. An older coordinator finds none, and
// would stop services in silence, so that is a danger itself.

import type { DavitClient } from "#client/types.ts";
import type { Danger } from "#core/base/errors.ts";
import { supports } from "#core/model/features.ts";

type Named = { readonly id: string; readonly name: string };
type Leaving = {
  readonly moved?: string;
  readonly remove?: boolean;
  readonly volumes?: boolean;
  readonly force?: boolean;
};

export async function findNodeDangers(
  client: DavitClient,
  { id, name }: Named,
  leaving: Leaving = {},
): Promise<readonly Danger[]> {
  if (!supports(await client("GET /v1/version"), "dangers"))
    return [uncheckedDanger("service_stops", name, `another node can run the services of ${name}`)];
  return await client("GET /v1/nodes/{ref}/dangers", { ref: id, ...leaving });
}

export async function findPromotionDangers(client: DavitClient, { id, name }: Named): Promise<readonly Danger[]> {
  if (!supports(await client("GET /v1/version"), "dangers"))
    return [uncheckedDanger("outdated_copy", name, `the copy of ${name} has the current data`)];
  // The promotion itself reports what prevents it.
  const plan = await client("POST /v1/volumes/{ref}/promote", { ref: id, dryRun: true }).catch(() => undefined);
  return plan?.dangers ?? [];
}

function uncheckedDanger(kind: Danger["kind"], subject: string, question: string): Danger {
  const message = `the coordinator is too old to check whether ${question}`;
  return { kind, subject, message, hint: "run `davit upgrade` first" };
}

// Gives a deployment the ports that are in use now. Nodes report theirs only twice a minute, and whoever moves from
// Docker Compose deploys right after stopping the old containers.

import { DavitError } from "#core/base/errors.ts";
import type { Command, CommandContext } from "#core/commands/base/command.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import type { Backend } from "../../backend/backend.ts";

/** A dry run only warns of a container's port, so that the plan can be read while the old application still runs. */
export async function withCurrentListeners<Result extends { readonly warnings: readonly string[] }>(
  backend: Pick<Backend, "currentListeners">,
  services: readonly ServiceSpec[],
  command: Command<Result>,
  isDryRun = false,
): Promise<Command<Result>> {
  const current = await backend.currentListeners(services.flatMap(({ template }) => template.ports));
  return (state, context) => {
    const runWith = (listeners: NonNullable<CommandContext["listeners"]>): ReturnType<Command<Result>> =>
      command(state, { ...context, listeners });
    try {
      return runWith(current);
    } catch (error) {
      if (!isDryRun || !(error instanceof DavitError) || error.code !== "conflict") throw error;
      const outcome = runWith(
        new Map(current.entries().map(([id, list]) => [id, list.filter(({ container }) => container === undefined)])),
      );
      const warning = `${error.message}. Stop that container before you deploy`;
      return { ...outcome, result: { ...outcome.result, warnings: [...outcome.result.warnings, warning] } };
    }
  };
}

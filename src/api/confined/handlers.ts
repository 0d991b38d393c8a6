// Creates and caches the API handlers for each confined token. These handlers use a backend that is restricted to the
// token's stacks.

import { confinementOfScopes } from "#auth/roles.ts";
import type { Contract } from "#contract/api.ts";
import { resolveService } from "#core/commands/base/resolve.ts";
import { addressFilter, filteredError, textFilter } from "#core/confinement/hidden-texts.ts";
import { missingImageGrants } from "#core/grants/missing-grants.ts";
import { grantViews } from "../handlers/access/grants.ts";
import { imageHandlers } from "../handlers/images/images.ts";
import type { Handlers } from "../server/bind.ts";
import type { Actor } from "../server/context.ts";
import type { ApiDependencies } from "../server/dependencies.ts";
import { explainView } from "../views/services/explain.ts";
import { confinedBackend, createSearchQueues } from "./backend.ts";

type AllHandlers = Handlers<Contract>;

/** Returns a function that looks up a caller's handlers. Handlers are cached, as some remember earlier requests. */
export function handlersByCaller(
  deps: ApiDependencies,
  createHandlers: (deps: ApiDependencies) => AllHandlers,
): (actor: Actor) => AllHandlers {
  const unconfined = createHandlers(deps);
  const byToken = new Map<string, { readonly actor: Actor; readonly handlers: AllHandlers }>();
  const searches = createSearchQueues();
  let notifications = 0;
  deps.backend.onChange(() => void (notifications += 1));
  // After a commit, other listeners may run before the listener above. The count includes the revision, so that they
  // already see a new count.
  const changeCount = (): number => deps.backend.revision() + notifications;
  return (actor) => {
    const pattern = confinementOfScopes(actor.scopes);
    if (pattern === undefined) return unconfined;
    const known = byToken.get(actor.id);
    if (known !== undefined) return known.handlers;
    for (const [id, entry] of byToken) if (deps.streams.tokenErrorOf(entry.actor) !== undefined) byToken.delete(id);
    const confined = {
      ...deps,
      backend: confinedBackend(deps.backend, { token: actor.name, pattern }, changeCount, searches),
      confinedGrantViews: () => grantViews(deps.backend.world().state, deps.backend.nowMs(), pattern),
    };
    const handlers = withoutAddressesInErrors(deps, pattern, {
      ...createHandlers(confined),
      ...wholeStateHandlers(deps, confined, pattern),
    });
    byToken.set(actor.id, { actor, handlers });
    return handlers;
  };
}

/**
 * Hides node addresses in the handlers' errors. An error about a node that does not answer, or about a transfer between
 * nodes, can name their addresses.
 */
function withoutAddressesInErrors({ backend }: ApiDependencies, pattern: string, handlers: AllHandlers): AllHandlers {
  const wrap = (handle: (input: never) => unknown) => async (input: never) => {
    try {
      return await handle(input);
    } catch (error) {
      throw filteredError(error, addressFilter(backend.world().state, pattern));
    }
  };
  return Object.fromEntries(Object.entries(handlers).map(([route, handle]) => [route, wrap(handle)])) as AllHandlers;
}

/** These responses depend on the other stacks too, so they are computed from the whole state, then filtered. */
function wholeStateHandlers({ backend }: ApiDependencies, confined: ApiDependencies, pattern: string) {
  return {
    "GET /v1/services/{ref}/explain": ({ params }) => {
      const service = resolveService(confined.backend.world().state, params.ref);
      const world = backend.world();
      const view = textFilter(world.state, pattern)(explainView(world, backend.nowMs(), service));
      // The scores tell how busy a node is, and how many tasks other stacks have there.
      return { ...view, nodes: view.nodes.map((node) => ({ ...node, scores: [] })) };
    },
    "GET /v1/image-checks": imageHandlers({
      ...confined,
      backend: {
        ...confined.backend,
        // A node queries the registry with the cluster's login. So the query is made only if the stack has the grant (a
        // permission from an admin) that the image needs.
        resolveImage: async (node, image) => {
          const [grant] = missingImageGrants(backend.world().state, pattern, image);
          return grant === undefined
            ? await backend.resolveImage(node, image)
            : { reason: `the stack lacks the grant ${grant}` };
        },
      },
    })["GET /v1/image-checks"],
  } satisfies Partial<AllHandlers>;
}

// Handles the API endpoints for the standby coordinator, which takes over if the primary coordinator fails. The witness
// is a third node that decides which of the two is the primary.

import type * as contract from "#contract/cluster/standby.ts";
import { acceptMissingProtection } from "#core/commands/cluster/standby-protection.ts";
import { type Handlers, mutate, writeAuditEntry } from "../../server/bind.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { toNodeView } from "../../views/nodes/node-views.ts";
import { findNode, progressStream } from "../nodes/nodes.ts";

export function standbyHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend } = deps;
  return {
    "GET /v1/standby": () => backend.standby.view(),
    "GET /v1/standby/members": () => backend.standby.members(),
    "POST /v1/standby": ({ body, actor }) => {
      const node = findNode(deps, body.node);
      const witness = body.witness === undefined ? undefined : findNode(deps, body.witness);
      return progressStream(deps, actor, async (report) => {
        await backend.standby.add(node, witness, report);
        await writeAuditEntry(deps, actor, "standby.add", node.name, "installed a standby, which has all keys");
        return { node: toNodeView(deps, node) };
      });
    },
    "POST /v1/standby/switch": async ({ actor }) => {
      backend.standby.checkSwitchover();
      const view = backend.standby.view();
      await writeAuditEntry(deps, actor, "standby.switch", view.standby ?? "", "asked the standby to take over");
      backend.standby.scheduleSwitchover();
      return view;
    },
    "POST /v1/standby/accept": async ({ actor }) => {
      await mutate(deps, actor, "standby.accept", acceptMissingProtection(backend.standby.view()), "coordinator");
      return backend.standby.view();
    },
    "DELETE /v1/standby/{ref}": ({ params, actor }) => {
      const node = findNode(deps, params.ref);
      return progressStream(deps, actor, async (report) => {
        await backend.standby.remove(node, report);
        await writeAuditEntry(deps, actor, "standby.remove", node.name, "removed the standby");
        return { node: toNodeView(deps, node) };
      });
    },
  };
}

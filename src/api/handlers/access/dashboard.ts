// Handles the API endpoints that publish the dashboard through the ingress, and that create invitation links to it.

import { createHash, randomBytes } from "node:crypto";
import type * as contract from "#contract/access/dashboard.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { createInvitation } from "#core/commands/access/dashboard-logins.ts";
import { disableDashboard, enableDashboard } from "#core/commands/access/dashboard.ts";
import { dashboardOf } from "#core/facts/access/dashboard.ts";
import { mainSiteNodes } from "#core/facts/nodes/sites.ts";
import { certificateName } from "#core/model/network/ingress.ts";
import type { Backend } from "../../backend/backend.ts";
import { type Handlers, mutate } from "../../server/bind.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { toIsoTime } from "../../views/base/view-helpers.ts";
import { tokenView } from "./access.ts";

const INVITATION_SECRET_BYTES = 24;

export function dashboardHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend } = deps;
  return {
    "GET /v1/dashboard": () => dashboardView(backend),
    "PUT /v1/dashboard": async ({ body: { host, tls = "auto" }, actor }) => {
      await mutate(deps, actor, "dashboard.enable", enableDashboard({ host, tls }));
      return dashboardView(backend);
    },
    "DELETE /v1/dashboard": async ({ actor }) => {
      await mutate(deps, actor, "dashboard.disable", disableDashboard());
      return undefined;
    },
    "POST /v1/tokens/{ref}/invitation": async ({ params: { ref }, body, actor }) => {
      const secret = randomBytes(INVITATION_SECRET_BYTES).toString("hex");
      const command = createInvitation(ref, createHash("sha256").update(secret).digest("hex"), body.expiresInSeconds);
      const { token, host, expiresAtMs } = (await mutate(deps, actor, "token.invite", command)).result;
      return {
        // Browsers and link previews do not send the fragment, so the secret reaches no access log.
        url: `https://${host}/#invitation=${secret}`,
        expiresAt: toIsoTime(expiresAtMs),
        token: tokenView(token, backend.tokenLastUsedMs(token.id)),
      };
    },
  };
}

function dashboardView(backend: Backend): contract.DashboardView {
  const { state } = backend.world();
  const settings = dashboardOf(state);
  if (settings === undefined) return { enabled: false, nodes: [] };
  const certificate = state.certificate.get(certificateName(settings) ?? "");
  return {
    enabled: true,
    url: `https://${settings.host}`,
    ...optionalField("certificateSource", certificate?.encryptedPem === undefined ? undefined : certificate.source),
    ...optionalField("certificateError", certificate?.lastError),
    nodes: mainSiteNodes(state)
      .map(({ id, name }) => ({ name, ...backend.dashboardStatusOf(id) }))
      .sort((a, b) => (a.name < b.name ? -1 : 1)),
  };
}

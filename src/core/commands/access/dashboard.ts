// Defines the commands that enable and disable the dashboard, which the ingress proxy serves at a host name. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { DavitError } from "../../base/errors.ts";
import { dashboardOf, dashboardRoute } from "../../facts/access/dashboard.ts";
import { clusterOf, putCluster } from "../../facts/nodes/nodes.ts";
import { hostNameError } from "../../model/network/ingress.ts";
import type { DashboardSettings } from "../../model/records.ts";
import { type State, versionKey } from "../../model/world.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type Command, eventOf, unchanged } from "../base/command.ts";
import { findDashboardConflicts } from "../checks/check-ingress.ts";
import { validateCertificateReferences } from "../network/certificates.ts";

const EVENT_SUBJECT = { id: "dashboard", name: "dashboard" };

/** Enables the dashboard or changes its settings. Throws `invalid_input` or `conflict`. */
export function enableDashboard(settings: DashboardSettings): Command<undefined> {
  return (state) => {
    const previous = dashboardOf(state);
    if (deepEqual(previous, settings)) return unchanged(undefined);
    checkSettings(state, settings);
    const changeSet = new ChangeSet();
    changeSet.addChange(putCluster({ ...clusterOf(state), dashboard: settings }));
    // Browsers still send their cookies to the old host name, which a service may use later.
    if (previous?.host !== settings.host) endAllLogins(state, changeSet);
    changeSet.addEvent(eventOf("dashboard.enabled", EVENT_SUBJECT, `dashboard enabled at ${settings.host}`));
    return changeSet.finish(undefined);
  };
}

/** Disables the dashboard, and ends all sessions and invitations. */
export function disableDashboard(): Command<undefined> {
  return (state) => {
    const { dashboard, ...cluster } = clusterOf(state);
    if (dashboard === undefined) return unchanged(undefined);
    const changeSet = new ChangeSet();
    changeSet.addChange(putCluster(cluster));
    endAllLogins(state, changeSet);
    changeSet.addEvent(eventOf("dashboard.disabled", EVENT_SUBJECT, `dashboard disabled at ${dashboard.host}`));
    return changeSet.finish(undefined);
  };
}

function checkSettings(state: State, settings: DashboardSettings): void {
  const errorPrefix = "cannot enable the dashboard";
  const problem =
    hostNameError(settings.host) ??
    (settings.host.startsWith("*.") ? `'${settings.host}' is a wildcard: write one host name` : undefined) ??
    validateCertificateReferences([{ name: "dashboard", ingress: [dashboardRoute(settings)] }], state)[0]?.message;
  if (problem !== undefined) throw new DavitError("invalid_input", `${errorPrefix}: ${problem}`);
  const specs = [...state.service.values()].flatMap(
    ({ id, version }) => state.serviceVersion.get(versionKey(id, version))?.spec ?? [],
  );
  const [conflict] = findDashboardConflicts(specs, settings);
  if (conflict !== undefined)
    throw new DavitError("conflict", `${errorPrefix}: ${conflict.where} ${conflict.message}`, { hint: conflict.hint });
}

function endAllLogins(state: State, changeSet: ChangeSet): void {
  for (const { sessionDigests, invitation, ...record } of state.userToken.values())
    if (sessionDigests !== undefined || invitation !== undefined)
      changeSet.addChange({ op: "put", kind: "userToken", record });
}

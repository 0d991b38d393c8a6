// Limits a rollout with `by_site` to one site at a time: first the main site, then the others by name. Pure.

import { MAIN_SITE } from "../../facts/sites.ts";
import type { ClusterView } from "../cluster-view.ts";
import type { Slot } from "../service-snapshot.ts";
import type { SlotProgress } from "./batch.ts";

/**
 * Returns the outdated slots that may be updated now. The next site begins only when no slot of another site is being
 * updated.
 */
export function outdatedSlotsOfCurrentSite(view: ClusterView, progress: SlotProgress): readonly Slot[] {
  const { outdated, preparing, updating, done } = progress;
  const siteOfSlot = ({ boundNodeId, active, ended }: Slot): string =>
    view.siteOf(boundNodeId ?? (active[0] ?? ended.at(-1))?.record.nodeId);
  const busySites = [...updating, ...preparing].map(siteOfSlot);
  const outdatedSites = outdated.map(siteOfSlot);
  const updatedSites = new Set(done.map(siteOfSlot));
  // A site that has come back must not interrupt the site that is half done.
  const begunSites = outdatedSites.filter((site) => updatedSites.has(site));
  const currentSite = firstSite(busySites) ?? firstSite(begunSites) ?? firstSite(outdatedSites);
  return outdated.filter((slot) => siteOfSlot(slot) === currentSite);
}

function firstSite(sites: readonly string[]): string | undefined {
  return sites.includes(MAIN_SITE) ? MAIN_SITE : sites.toSorted()[0];
}

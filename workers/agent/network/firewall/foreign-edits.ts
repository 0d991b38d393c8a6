// Finds edits that other programs make inside davit's nftables tables, such as `nft flush table ip davit`. The output of
// `nft monitor` shows the same lines for the agent's own changes. So the agent ends each of its transactions with a
// marker: a table that it creates and deletes at once. Does no I/O.

import { ANTI_SPOOFING_TABLE } from "./anti-spoofing-rules.ts";
import { FIREWALL_TABLE } from "./names.ts";

export const MARKER_TABLE = "ip davit_marker";
/** The commands that mark a transaction as the agent's own. */
export const OWN_TRANSACTION_MARKER = `add table ${MARKER_TABLE}\ndelete table ${MARKER_TABLE}\n`;

const EDIT_PATTERN = new RegExp(`^\\w+ \\w+ (${FIREWALL_TABLE}|${ANTI_SPOOFING_TABLE})( |$)`);

export class ForeignEdits {
  #hasEdit = false;
  #isMarked = false;
  #count = 0;

  /** How many transactions of other programs have changed davit's tables. */
  get count(): number {
    return this.#count;
  }

  /** Reads a line of `nft monitor`. Returns true if it ends another program's edit. */
  read(line: string): boolean {
    // The marker may be among lost events. A reload because of that would lose events again.
    if (line.startsWith(`delete table ${MARKER_TABLE}`) || line.startsWith("# ERROR")) this.#isMarked = true;
    this.#hasEdit ||= EDIT_PATTERN.test(line);
    if (!line.startsWith("# new generation")) return false;
    const isForeign = this.#hasEdit && !this.#isMarked;
    this.#hasEdit = false;
    this.#isMarked = false;
    if (isForeign) this.#count += 1;
    return isForeign;
  }
}

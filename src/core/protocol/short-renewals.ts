// Shortens lease renewals on the wire. An idle node gets one every two seconds, and it differs from the previous one only
// in its number and time. The coordinator's end of a stream leaves out the rest, and the agent's end restores it, so
// sessions see only whole renewals. Pure except for the last renewal of the stream.

import { deepEqual } from "../base/canonical.ts";
import { DavitError } from "../base/errors.ts";
import type { Frame, LeaseRenewal } from "./frames.ts";

/** The stream's last whole renewal, with another `seq` and with `ms` as its `coordinatorTimeMs`. */
export type ShortRenewal = { readonly type: "again"; readonly seq: number; readonly ms: number };

export class RenewalShortener {
  #lastWhole: LeaseRenewal | undefined;

  /** Returns the frame to send. Every returned frame must be sent, in order. */
  shorten(frame: Frame): Frame | ShortRenewal {
    if (frame.type !== "leaseRenewal") return frame;
    const short: ShortRenewal = { type: "again", seq: frame.seq, ms: frame.coordinatorTimeMs };
    if (this.#lastWhole !== undefined && deepEqual(wholeRenewalOf(short, this.#lastWhole), frame)) return short;
    this.#lastWhole = frame;
    return frame;
  }
}

export class RenewalExpander {
  #lastWhole: LeaseRenewal | undefined;

  /** Call this for each received frame. Throws `invalid_input` for a short renewal that follows no whole one. */
  expand(frame: Frame | ShortRenewal): Frame {
    if (frame.type === "leaseRenewal") this.#lastWhole = frame;
    if (frame.type !== "again") return frame;
    if (this.#lastWhole !== undefined) return wholeRenewalOf(frame, this.#lastWhole);
    throw new DavitError("invalid_input", "cannot read control stream: a short lease renewal came before a whole one");
  }
}

function wholeRenewalOf({ seq, ms }: ShortRenewal, lastWhole: LeaseRenewal): LeaseRenewal {
  return { ...lastWhole, seq, coordinatorTimeMs: ms };
}

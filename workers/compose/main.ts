// The entry point of the thread that loads one Compose file for the shared dashboard (src/dashboard/upload-loader.ts).

import { outlineOf } from "#compose/error-locations.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { loadUpload } from "#dashboard/load-upload.ts";
import type { ComposeUpload } from "#dashboard/protocol.ts";
import type { LoadReply } from "#dashboard/upload-loader.ts";
import { createNextRunCalculator } from "#system/calendar.ts";

declare const self: Worker;

self.addEventListener("message", ({ data }: MessageEvent<ComposeUpload>) => self.postMessage(load(data), []));

function load(upload: ComposeUpload): LoadReply {
  try {
    const { merged, ...result } = loadUpload(upload, createNextRunCalculator());
    return { result: { ...result, ...(merged && { merged: outlineOf(merged) }) } };
  } catch (error) {
    const { code, message, hint, details } =
      error instanceof DavitError ? error : new DavitError("internal", reasonOf(error));
    return { failure: { code, message, hint, details } };
  }
}

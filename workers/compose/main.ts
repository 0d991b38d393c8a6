// The entry point of the thread that loads one Compose file for the shared dashboard (src/dashboard/upload-loader.ts).

import { outlineOf } from "../../src/compose/error-locations.ts";
import { DavitError, reasonOf } from "../../src/core/model/errors.ts";
import { loadUpload } from "../../src/dashboard/load-upload.ts";
import type { ComposeUpload } from "../../src/dashboard/protocol.ts";
import type { LoadReply } from "../../src/dashboard/upload-loader.ts";
import { createNextRunCalculator } from "../../src/system/calendar.ts";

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

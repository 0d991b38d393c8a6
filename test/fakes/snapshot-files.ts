// Stands in for the node that reads single files of a backup. The test decides what it finds.

import type { SnapshotFiles, SnapshotFilesRequest, SnapshotFilesResult } from "#core/protocol/backup-calls.ts";

export class FakeSnapshotFiles {
  readonly requests: (SnapshotFilesRequest & { readonly label: string })[] = [];
  result: SnapshotFilesResult = "read";
  /** While this is set, each archive is followed by it. */
  error: Error | undefined;

  /** The archive has one file, whose content is the snapshot's ID. */
  async *read(label: string, request: SnapshotFilesRequest): SnapshotFiles {
    this.requests.push({ label, ...request });
    if (this.result !== "read") return this.result;
    yield await new Bun.Archive({ [request.name]: request.snapshot }).bytes();
    if (this.error !== undefined) throw this.error;
    return "read";
  }
}

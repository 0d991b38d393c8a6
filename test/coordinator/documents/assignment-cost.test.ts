// Tests that the work for an assignment does not grow with the number of services.

import { expect, test } from "vitest";
import { AssignmentDocuments } from "#coordinator/documents/assignment-documents.ts";
import { asId } from "#core/base/ids.ts";
import type { Service } from "#core/model/records.ts";
import { createHasher } from "#system/hasher.ts";
import { localProject } from "#test/cli/local-project.ts";

class CountedServices extends Map<string, Service> {
  scans = 0;

  override values(): MapIterator<Service> {
    this.scans++;
    return super.values();
  }
}

test("the services are scanned once for each revision, not once for each task", async () => {
  const { davit, backend } = await localProject("web: {image: web, scale: 20}");
  await davit("deploy -d");
  backend.model.run(5_000);
  const state = { ...backend.model.state, service: new CountedServices(backend.model.state.service) };
  const documents = new AssignmentDocuments({ hasher: createHasher(), decrypt: (text) => text });
  for (const [index, id] of [...state.task.keys()].entries())
    documents.sectionsOf({ state, revision: index < 10 ? 1 : 2 }, asId("n1"), [id]);
  expect(state.service.scans).toBe(2);
});

// Generates the list of operations in docs/api.md from the contract. The text above the marker is written by hand. To
// update the list, run `npx bun --bun run vitest run test/api/reference -u`.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { ENDPOINTS } from "#contract/api.ts";
import type { AnyEndpoint } from "#contract/base/endpoint.ts";

const PAGE = join(import.meta.dirname, "../../docs/api.md");
const MARKER = "<!-- generated from src/contract by test/api/reference.test.ts -->";
const WHO = { none: "anybody", read: "viewer", deploy: "deployer", admin: "admin" } as const;
/** Matches a summary from the end of its main clause on. The OpenAPI document has the whole summary. */
const DETAILS =
  /(\. |; |(?<!default|Encoding): |, (as|by|each|errors|for|in|newest|oldest|over|so|sorted|which|with) ).*/;

test("docs/api.md lists every endpoint with who may call it and what it does", async () => {
  const [handwritten = ""] = readFileSync(PAGE, "utf8").split(MARKER);
  const endpoints = [...ENDPOINTS.values()].toSorted((a, b) => (sortKey(a) < sortKey(b) ? -1 : 1));
  const width = Math.max(...endpoints.map(({ path }) => path.length));
  const lines = endpoints.map(
    ({ method, path, access, summary }) =>
      `${method.padEnd(6)} ${path.padEnd(width)}  ${WHO[access].padEnd(8)}  ${summary.replace(DETAILS, "")}`,
  );
  await expect(`${handwritten}${MARKER}\n\n\`\`\`\n${lines.join("\n")}\n\`\`\`\n`).toMatchFileSnapshot(PAGE);
});

function sortKey({ path, method }: AnyEndpoint): string {
  return `${path} ${method}`;
}

// Generates the table of requests in docs/api.md from the contract. The rest of that page is written by hand. To update
// the table, run `npx bun --bun run vitest run test/api/reference -u`.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { ENDPOINTS } from "../../src/contract/api.ts";
import type { AnyEndpoint } from "../../src/contract/endpoint.ts";
import { serve } from "./serving.ts";

const PAGE = join(import.meta.dirname, "../../docs/api.md");
const TABLE = /^\| request \| who \|[^]*?\n\n/m;
const WHO = { none: "anybody", read: "viewer", deploy: "deployer", admin: "admin" } as const;

type Schema = {
  readonly $ref?: string;
  readonly properties?: Readonly<Record<string, unknown>>;
  readonly required?: readonly string[];
};
type Operation = {
  readonly parameters?: readonly { readonly name: string; readonly in: string; readonly required?: boolean }[];
  readonly requestBody?: { readonly content: Readonly<Record<string, { readonly schema: Schema }>> };
};
type Document = {
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly components: { readonly schemas: Readonly<Record<string, Schema>> };
};

test("docs/api.md lists every endpoint with its parameters, its body and who may call it", async () => {
  const { client } = await serve();
  const document = (await client.openapi()) as unknown as Document;
  const rows = [...ENDPOINTS.values()]
    .toSorted((a, b) => (a.path < b.path ? -1 : a.path > b.path ? 1 : a.method < b.method ? -1 : 1))
    .map((endpoint) => row(document, endpoint));
  const table = `| request | who | what it does |\n| --- | --- | --- |\n${rows.join("\n")}\n\n`;
  await expect(readFileSync(PAGE, "utf8").replace(TABLE, () => table)).toMatchFileSnapshot(PAGE);
});

function row(document: Document, { method, path, access, summary }: AnyEndpoint): string {
  const { parameters = [], requestBody } = document.paths[path]?.[method.toLowerCase()] ?? {};
  const query = parameters.filter((parameter) => parameter.in === "query").map(({ name }) => name);
  const request = `${method} ${path}${query.length === 0 ? "" : `?${query.join("&")}`}`;
  const isJson = requestBody?.content["application/json"] !== undefined;
  const body =
    requestBody === undefined
      ? ""
      : isJson
        ? `. Body: \`{${fieldsOf(document, requestBody)}}\``
        : ". Body: the archive";
  return `| \`${request}\` | ${WHO[access]} | ${summary}${body} |`;
}

/** Lists the body's fields, like "name, stack?". Optional fields have a question mark. */
function fieldsOf(document: Document, { content }: NonNullable<Operation["requestBody"]>): string {
  const { $ref = "" } = content["application/json"]?.schema ?? {};
  const { properties = {}, required = [] } = document.components.schemas[$ref.split("/").at(-1) ?? ""] ?? {};
  return Object.keys(properties)
    .map((name) => (required.includes(name) ? name : `${name}?`))
    .join(", ");
}

// Tests the warnings and errors about options of ingress routes.

import { expect, test } from "vitest";
import { load, warnings } from "./harness.ts";

function warningsOf(options: object): string[] {
  const ingress = [{ host: "shop.example.org", port: 80, ...options }];
  const loaded = load(JSON.stringify({ services: { web: { image: "nginx", "x-davit": { ingress } } } }));
  expect(loaded.stack).toBeDefined();
  return warnings(loaded);
}

const headers = (count: number, value: string) =>
  Object.fromEntries(Array.from({ length: count }, (_, index) => [`X-${index}`, value]));

test.each([
  ["many response headers", { response_headers: headers(51, "a") }, "at most 100 headers"],
  ["long request headers", { request_headers: headers(8, "a".repeat(1_000)) }, "15 KiB"],
])("a route with %s loads with a warning", (_title, options, text) => {
  expect(warningsOf(options)).toEqual([expect.stringContaining(text)]);
});

test.each([
  ["an allow list and an empty deny list", { allow: ["10.0.0.0/8"], deny: [] }],
  ["50 short headers", { response_headers: headers(50, "a") }],
  ["many headers to remove", { response_headers: headers(60, "") }],
])("a route with %s loads without a warning", (_title, options) => {
  expect(warningsOf(options)).toEqual([]);
});

test.each([{ allow: [] }, { allow: null }, { users: [] }])("a route with %j is refused", (options) => {
  const ingress = [{ host: "shop.example.org", port: 80, ...options }];
  const loaded = load(JSON.stringify({ services: { web: { image: "nginx", "x-davit": { ingress } } } }));
  expect(loaded.stack).toBeUndefined();
  expect(loaded.problems).toMatchObject([{ message: expect.stringContaining("would admit everybody") }]);
});

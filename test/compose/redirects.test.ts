// Tests how `redirect_from` becomes routes of its own.

import { expect, test } from "vitest";
import { findIngressConflicts } from "#core/commands/checks/check-ingress.ts";
import { load, problems, web } from "./harness.ts";

const withRoute = (keys: string): string => `x-davit: { ingress: [{ port: 80, ${keys} }] }`;
const site = () => web(withRoute("host: a.test, redirect_from: [www.a.test], allow: [10.0.0.7]"));

test("a redirect keeps the route's protection", () => {
  const route = { host: "a.test", path: "/", port: 80, tls: "auto", allow: ["10.0.0.7"] };
  expect(site().ingress).toEqual([route, { ...route, host: "www.a.test", redirectTo: "a.test" }]);
});

test("a redirect cannot take the host name of another stack", () => {
  const other = { ...web(withRoute("host: www.a.test")), name: "blog_web" };
  expect(findIngressConflicts([site()], [other], false)[0]?.message).toContain("blog_web already has this route");
});

test.each([
  ["host: a.test, redirect_from: [a.test]", "would redirect to itself"],
  ["host: a.test, redirect_from: [b.test, b.test]", "routes b.test/ a second time"],
  ["host: a.test, redirect_from: ['https://b.test']", "is a URL"],
  ["host: '*.a.test', redirect_from: [b.test]", "cannot lead to a wildcard"],
  ["host: a.test, protocol: tcp, redirect_from: [b.test]", "not possible with 'redirect_from'"],
])("the route { %s } is refused", (keys, message) => {
  expect(problems(load(`services:\n  web:\n    image: nginx\n    ${withRoute(keys)}`)).join()).toContain(message);
});

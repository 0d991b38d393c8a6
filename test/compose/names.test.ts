// Tests the additional DNS names of services: container_name and links. They are not part of the task template, so
// redeploying a file from before davit supported them replaces no task.

import { describe, expect, test } from "vitest";
import { load, problems, services, warnings } from "./harness.ts";

describe("container_name", () => {
  test("container_name adds a DNS name to the service and does not change its task template", () => {
    const plain = services(load("services: {db: {image: a}}"))["db"];
    const named = services(load("services: {db: {image: a, container_name: shop_postgres}}"))["db"];
    expect(named?.reach).toEqual({ names: ["shop_postgres"] });
    expect(named?.template).toEqual(plain?.template);
    expect(warnings(load("services: {db: {image: a, container_name: shop_postgres}}"))).toEqual([]);
  });

  test("container_name is ignored when it repeats the service's name, or when the service is a job or uses the host network", () => {
    const found = services(
      load(
        "services: {db: {image: a, container_name: db}, web: {image: a, container_name: shop_web}, net: {image: a, network_mode: host, container_name: x}, job: {image: a, container_name: y, x-davit: {schedule: '0 3 * * *'}}}",
      ),
    );
    expect(Object.values(found).map(({ reach }) => reach)).toEqual([undefined, undefined, undefined, undefined]);
  });

  test("a container_name that another service also uses causes a warning", () => {
    const text =
      "services: {a: {image: x, container_name: db}, b: {image: x, container_name: db}, db2: {image: x, container_name: a}}";
    expect(warnings(load(text))).toEqual([
      "compose.yaml:1:77 services.b.container_name: 'db' is also the name of a, and resolves to both",
      "compose.yaml:1:114 services.db2.container_name: 'a' is also the name of another service, and resolves to that service",
    ]);
  });
});

describe("links", () => {
  const started = { condition: "service_started", required: true, restart: false };

  test("a link adds its alias as a DNS name and makes the service start after the linked one", () => {
    const found = services(
      load("services: {web: {image: a, links: ['db:mysql', cache]}, db: {image: b}, cache: {image: c}}"),
    );
    expect(found["web"]).toMatchObject({
      links: [{ name: "mysql", service: "shop_db" }],
      dependsOn: [
        { ...started, service: "shop_db" },
        { ...started, service: "shop_cache" },
      ],
    });
  });

  test("a link does not override the depends_on condition for the same service", () => {
    const text =
      "services: {web: {image: a, links: [db], depends_on: {db: {condition: service_healthy}}}, db: {image: b}}";
    expect(services(load(text))["web"]?.dependsOn).toEqual([
      { service: "shop_db", condition: "service_healthy", required: true, restart: false },
    ]);
  });

  test("circular links set no start order and cause a warning", () => {
    const loaded = load("services: {a: {image: x, links: [b]}, b: {image: x, links: [a]}, c: {image: x, links: [a]}}");
    expect(Object.values(services(loaded)).map(({ dependsOn }) => dependsOn?.length)).toEqual([
      undefined,
      undefined,
      1,
    ]);
    expect(warnings(loaded).join("\n")).toContain("services.a.links: are circular, so they set no start order");
  });

  test("a link to an unknown service is an error, and a link to a service in an inactive profile adds no dependency", () => {
    expect(problems(load("services: {a: {image: x, links: ['dbb:c']}, db: {image: x}}")).join()).toContain(
      "there is no service 'dbb'; did you mean db?",
    );
    const text = "services: {a: {image: x, links: [b]}, b: {image: x, profiles: [more]}}";
    expect(services(load(text))["a"]?.dependsOn).toBeUndefined();
  });
});

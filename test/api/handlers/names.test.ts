// Tests unusual names in URL paths. The API either treats the name literally or explains what is wrong with it.

import { request } from "node:http";
import { describe, expect, test } from "vitest";
import { newCaCertificate, newCertificate, newKey } from "#certificates/x509.ts";
import { ENDPOINTS } from "#contract/api.ts";
import { refusal, serve } from "../serving.ts";

const NAMES = [
  "100%",
  "a%41",
  "a%2Fb",
  "a/b",
  "a b",
  "ö",
  "日本",
  "a?b#c",
  "%",
  "a\u0000b",
  "a\nb",
  "a+b",
  "a\\b",
  "x".repeat(300),
];
/** Path segments from clients that encode wrongly or not at all. */
const RAW = ["%zz", "%E0%A4%A", "%", "a%", "..%2F..", "%c0%ae"];

/** Sends a request with the path unmodified and returns the status code. */
function statusOf(socketPath: string, method: string, path: string): Promise<number> {
  return new Promise((resolve, reject) => {
    const headers = { host: "localhost", "content-type": "application/json" };
    const sent = request({ socketPath, method, path, headers, agent: false }, (response) => {
      response.resume();
      resolve(response.statusCode ?? 0);
    });
    sent.on("error", reject);
    sent.end(method === "GET" || method === "DELETE" ? undefined : "{}");
  });
}

describe("names in paths", () => {
  test("every endpoint answers an unusual name in its path with 400 or 404, never with an internal error", async () => {
    const { socketPath, errors } = await serve();
    for (const [id, { method, path: pattern }] of ENDPOINTS) {
      if (!pattern.includes("{")) continue;
      for (const name of [...NAMES.map(encodeURIComponent), ...RAW]) {
        const path = pattern.replace(/\{\w+\}/, () => name);
        const status = await statusOf(socketPath, method, path);
        expect([id, name, [400, 404].includes(status) ? "refused" : status]).toEqual([id, name, "refused"]);
      }
    }
    expect(errors).toEqual([]);
  });

  test("a name with special characters reaches the API unchanged and is quoted in the error", async () => {
    const { client } = await serve();
    for (const name of ["100%", "a%2Fb", "a/b", "a b", "ö", "a?b"]) {
      expect((await refusal(client("GET /v1/services/{ref}", { ref: name }))).message).toBe(
        `there is no service '${name}'`,
      );
      expect((await refusal(client("DELETE /v1/registries/{host}", { host: name }))).message).toMatch(
        /is not a registry host|there is no login/,
      );
      expect((await refusal(client("DELETE /v1/certificates/{name}", { name }))).message).toContain(
        `there is no certificate '${name}'`,
      );
    }
    for (const name of ["", ".", ".."])
      expect(await refusal(client("GET /v1/nodes/{ref}", { ref: name }))).toMatchObject({
        code: "not_found",
        message: `'${name}' is not a valid name for nodes`,
      });
  });

  test("a wildcard certificate can be addressed by its name in add, renew and remove requests", async () => {
    const { client } = await serve();
    const [authorityKey, keyPem] = [newKey(), newKey()];
    const authority = { certificatePem: newCaCertificate("x", authorityKey, Date.now(), 1e10), keyPem: authorityKey };
    const hosts = ["*.example.com"];
    const certificatePem = newCertificate({ hosts, keyPem, authority, nowMs: Date.now(), lifetimeMs: 1e10 });
    expect(
      (await client("PUT /v1/certificates/{name}", { name: "*.example.com", body: { certificatePem, keyPem } })).name,
    ).toBe("*.example.com");
    expect((await refusal(client("POST /v1/certificates/{name}/renew", { name: "*.example.com" }))).message).toContain(
      "you added it yourself",
    );
    await client("DELETE /v1/certificates/{name}", { name: "*.example.com" });
  });
});

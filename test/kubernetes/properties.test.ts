// Tests properties of the Kubernetes export for random stacks: the manifests pass the schemas and the API server's
// rules, and the output is deterministic.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { parse } from "yaml";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import type { ExportOptions } from "#kubernetes/base/manifest.ts";
import { exportStack } from "#kubernetes/export.ts";
import { formatManifest, formatManifests } from "#kubernetes/print.ts";
import { arbitraryOptions, arbitraryStack } from "./arbitrary-stacks.ts";
import { ruleFaults } from "./rules.ts";
import { schemaFaults } from "./schemas.ts";

/** Generous, because the machine may be busy. */
const TIMEOUT_MS = 300_000;

/**
 * Completes the export options: TOKEN moves into a Secret if any service has it, and an Ingress routes to the first
 * non-job service that has a network.
 */
function optionsFor(stack: StackSpec, given: Omit<ExportOptions, "ingress" | "secretEnv">): ExportOptions {
  const hasToken = stack.services.some(({ template }) => Object.hasOwn(template.container.env, "TOKEN"));
  const routed = stack.services.find(
    ({ template, mode }) => template.container.networkMode !== "none" && !mode.kind.endsWith("job"),
  );
  const ingress = routed === undefined ? [] : [{ host: "odd.example.org", service: routed.name, port: 8080 }];
  return { ...given, ingress, secretEnv: hasToken ? ["TOKEN"] : [] };
}

test(
  "any stack exports to manifests that pass the Kubernetes schemas and the API server's validation rules",
  async () => {
    await fc.assert(
      fc.property(arbitraryStack, arbitraryOptions, (stack, given) => {
        const { manifests, notes } = exportStack(stack, optionsFor(stack, given));
        expect([...manifests.flatMap(schemaFaults), ...ruleFaults(manifests)]).toEqual([]);
        // Ignore words such as "undefined" if the generated input itself contains them.
        const drawn = JSON.stringify([stack, given]);
        const slips = ["undefined", "NaN", "[object"].filter((word) => !drawn.includes(word));
        for (const said of notes.flatMap((note) => Object.values(note))) {
          expect(said).not.toBe("");
          expect(slips.filter((word) => said.includes(word))).toEqual([]);
        }
      }),
      { numRuns: 200 },
    );
  },
  TIMEOUT_MS,
);

test(
  "exporting a stack twice gives the same manifests and does not modify the stack",
  async () => {
    await fc.assert(
      fc.property(arbitraryStack, arbitraryOptions, (stack, given) => {
        const options = optionsFor(stack, given);
        const copy = structuredClone(stack);
        const first = exportStack(stack, options);
        expect(stack).toEqual(copy);
        expect(JSON.stringify(exportStack(copy, options))).toBe(JSON.stringify(first));
      }),
      { numRuns: 100 },
    );
  },
  TIMEOUT_MS,
);

test(
  "any string in a printed manifest parses back unchanged under YAML 1.1 and 1.2",
  async () => {
    const odd = fc.constantFrom("\n", " ", "\t", "\r", "a", ":", "#", "-", "%", "\u0085", "\u2028", "\ufeff");
    const text = fc.oneof(fc.string(), fc.string({ unit: "binary" }), fc.string({ unit: odd, maxLength: 8 }));
    await fc.assert(
      fc.property(text, (value) => {
        const metadata = { name: "odd" };
        const manifest = { apiVersion: "v1", kind: "ConfigMap", metadata, data: { first: value, last: value } };
        for (const version of ["1.1", "1.2"] as const)
          expect(parse(formatManifest(manifest), { version })).toEqual(manifest);
        // eslint-disable-next-line no-control-regex -- they are what must not be there
        expect(formatManifest(manifest)).toMatch(/^[^\u0000-\u0008\u000b-\u001f\u007f-\u009f\u2028\u2029\ufeff]*$/);
      }),
      { numRuns: 1_000 },
    );
  },
  TIMEOUT_MS,
);

test(
  "the printed manifests of any stack parse back to the same data under YAML 1.1 and 1.2",
  async () => {
    await fc.assert(
      fc.property(arbitraryStack, arbitraryOptions, (stack, given) => {
        const { manifests, notes } = exportStack(stack, optionsFor(stack, given));
        for (const manifest of manifests)
          for (const version of ["1.1", "1.2"] as const)
            expect(parse(formatManifest(manifest), { version })).toEqual(manifest);
        const lines = formatManifests(manifests, notes).split("\n");
        const head = lines.slice(0, lines.indexOf("---"));
        expect(head.every((line) => line.startsWith("#"))).toBe(true);
      }),
      { numRuns: 40 },
    );
  },
  TIMEOUT_MS,
);

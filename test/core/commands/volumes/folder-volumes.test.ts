// Tests folder volumes, which replace folders next to a Compose file, and the state that the stack keeps about them
// between deploys.

import { createHash } from "node:crypto";
import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { unclaimedVolume } from "#core/commands/backups/backup-sources.ts";
import { deployStack, removeStack } from "#core/commands/stacks/deploy-stack.ts";
import type { StackSpec, VolumeSpec } from "#core/model/services/service-spec.ts";
import { encodeFolder } from "#core/model/volumes/folder-contents.ts";
import { applyChanges, type MutableState } from "#core/model/world.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { serviceOf, stackOf, volumeOf } from "#test/fakes/stacks.ts";
import { initialState } from "#test/fakes/world-model.ts";

function deploy(state: MutableState, spec: StackSpec) {
  const outcome = deployStack(spec)(state, commandContext(1_000));
  applyChanges(state, outcome.changes);
  return outcome.result.steps.map(({ kind, subject }) => `${kind} ${subject.name}`);
}

/** Returns a stack whose service `web` mounts one volume. By default the volume replaces the folder `./data`. */
function stack(volume: string, changes: Partial<VolumeSpec> = { folder: { path: "./data" } }): StackSpec {
  const spec = stackOf("shop", [serviceOf("shop", "web", { volume })]);
  return { ...spec, volumes: [{ ...volumeOf("shop", volume), ...changes }] };
}

function mounted(state: MutableState): readonly string[] {
  return [...state.serviceVersion.values()].flatMap(({ spec }) =>
    spec.template.container.mounts.flatMap((mount) => (mount.kind === "volume" ? [mount.volume] : [])),
  );
}

test("a mounted local folder keeps the volume from its first deploy, even if a later deploy uses another volume name", () => {
  const state = initialState();
  expect(deploy(state, stack("shop_data"))).toEqual(["create shop_data", "create shop_web"]);
  expect(deploy(state, stack("shop_data"))).toEqual(["unchanged shop_data", "unchanged shop_web"]);
  expect(deploy(state, stack("shop_data-1234"))).toEqual(["unchanged shop_data", "unchanged shop_web"]);
  expect(mounted(state)).toEqual(["shop_data"]);
});

test("a mounted local folder does not reuse a volume that was removed from the Compose file while that volume's data is still kept", () => {
  const state = initialState();
  deploy(state, stack("shop_data", {}));
  deploy(state, stack("shop_data"));
  const [declared, folder] = mounted(state);
  expect(declared).toBe("shop_data");
  expect(folder).toMatch(/^shop_data-[0-9a-f]{8}$/);
});

test.each([
  [["shop_data"]],
  [["shop_data", `shop_data-${createHash("sha256").update("./data").digest("hex").slice(0, 8)}`]],
])(
  "a mounted local folder gets the volume that was restored or found under its name before the deploy (%j)",
  (names) => {
    const state = initialState();
    for (const name of names) state.volume.set(name, { ...unclaimedVolume(name, asId(name), 0), index: 1 });
    deploy(state, stack("shop_data"));
    expect(mounted(state)).toEqual(names.slice(-1));
    expect(state.volume.get(names.at(-1) ?? "")).toMatchObject({ stack: "shop", folder: { path: "./data" } });
    expect(deploy(state, stack("shop_data"))).toEqual([`unchanged ${names.at(-1)}`, "unchanged shop_web"]);
  },
);

test("a mounted local folder keeps a volume that a restored coordinator knows only from a running task", () => {
  const state = initialState();
  const id = asId<"volume">("v1");
  state.volume.set(id, { ...volumeOf("shop", "shop_data"), id, index: 1, createdAtMs: 0, isReconstructed: true });
  deploy(state, stack("shop_data"));
  expect(mounted(state)).toEqual(["shop_data"]);
  expect(state.volume.get(id)).not.toHaveProperty("isReconstructed");
});

test("a mounted local folder keeps its volume if the Compose file moves, so that only the folder's relative path changes", () => {
  const state = initialState();
  deploy(state, stack("shop_data"));
  const moved = stack("shop_data", { folder: { path: "../data" } });
  expect(deploy(state, moved)).toEqual(["unchanged shop_data", "unchanged shop_web"]);
});

test("a declared volume cannot take over the data of a volume that was created from a local folder", () => {
  const state = initialState();
  deploy(state, stack("shop_data"));
  expect(() => deploy(state, stack("shop_data", {}))).toThrow(
    "cannot deploy shop: volume shop_data already has the data of the folder './data'",
  );
});

test("after a stack is removed with its volumes, a declared volume can reuse the name of a volume that was created from a local folder", () => {
  const state = initialState();
  deploy(state, stack("shop_data"));
  applyChanges(state, removeStack({ name: "shop", volumes: true })(state, commandContext(2_000)).changes);
  expect(deploy(state, stack("shop_data", {}))).toEqual(["create shop_data", "create shop_web"]);
});

test("a volume created from a local folder keeps the initial files of its first deploy, even if a later deploy uploads other files", () => {
  const state = initialState();
  const withFile = (text: string): StackSpec => {
    const data = Buffer.from(encodeFolder([{ kind: "file", path: "a", mode: 0o644, data: btoa(text) }]));
    const id = createHash("sha256").update(data).digest("hex");
    const spec = stack("shop_data", { folder: { path: "./data", parts: [id] } });
    return { ...spec, configs: [{ id, data: data.toString("base64") }] };
  };
  deploy(state, withFile("first"));
  const [first] = [...state.configFile.keys()];
  expect(deploy(state, withFile("second"))).toEqual(["unchanged shop_data", "unchanged shop_web"]);
  expect([...state.configFile.keys()]).toEqual([first]);
  expect([...state.volume.values()].map(({ folder }) => folder?.parts)).toEqual([[first]]);
});

test("a deploy is rejected if the files uploaded from a local folder for a volume are missing or have paths outside that folder", () => {
  const data = Buffer.from(JSON.stringify([{ kind: "file", path: "../a", mode: 0o644, data: "" }]));
  const id = createHash("sha256").update(data).digest("hex");
  const spec = stack("shop_data", { folder: { path: "./data", parts: [id] } });
  expect(() => deploy(initialState(), { ...spec, configs: [{ id, data: data.toString("base64") }] })).toThrow(
    "their format is invalid",
  );
  expect(() => deploy(initialState(), spec)).toThrow("not all of its files were sent with the stack");
});

test("when a later deploy describes an existing device-backed volume as a local folder, the volume stays unchanged", () => {
  const state = initialState();
  const driverOpts = { type: "none", o: "bind", device: "/home/ann/shop/data" };
  deploy(state, stack("shop_data", { driverOpts }));
  const now = stack("shop_data", { folder: { path: "./data", isDevice: true } });
  expect(deploy(state, now)).toEqual(["unchanged shop_data", "unchanged shop_web"]);
  expect([...state.volume.values()]).toMatchObject([{ driverOpts }]);
});

test("a deployment is refused if another volume would change the name of an anonymous volume", () => {
  const plain = "shop_web-data";
  const hashed = `${plain}-${createHash("sha256").update("web:/data").digest("hex").slice(0, 8)}`;
  for (const [before = "", after = ""] of [
    [plain, hashed],
    [hashed, plain],
  ]) {
    const state = initialState();
    deploy(state, stack(before, {}));
    expect(() => deploy(state, stack(after, {}))).toThrow(`has its data in ${before}, but would become ${after}`);
    expect(deploy(state, stack("shop_other", {}))).toContain("create shop_other");
  }
});

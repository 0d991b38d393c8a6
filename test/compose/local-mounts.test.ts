// Tests how davit converts mounts whose source is on the machine that runs the command, not on the nodes.

import { describe, expect, test } from "vitest";
import { renderWarnings } from "#compose/diagnostics.ts";
import type { Mount } from "#core/model/services/mounts.ts";
import type { VolumeSpec } from "#core/model/services/service-spec.ts";
import { decodeFolder, type FolderEntry } from "#core/model/volumes/folder-contents.ts";
import { load, type Options, problems, services, warnings, web } from "./harness.ts";

function mounts(volumes: string, options: Options = {}): readonly Mount[] {
  return web(`volumes: ${volumes}`, options).template.container.mounts;
}

function volumesOf(text: string, options: Options = {}): readonly Pick<VolumeSpec, "name" | "folder">[] {
  return (load(text, options).stack?.volumes ?? []).map(({ name, folder }) =>
    folder === undefined ? { name } : { name, folder },
  );
}

const WEB_VOLUMES_PREFIX = "services: {web: {image: a, volumes: ";

describe("mounts of a missing or empty local folder", () => {
  test.each([
    ["missing", {}, "'./data' does not exist"],
    ["empty", { "data/": "" }, "'./data' is empty"],
  ])("a mount of a local folder that is %s becomes a volume of the stack, with a warning", (_, files, found) => {
    const loaded = load(`${WEB_VOLUMES_PREFIX}['./data:/data']}}`, { files });
    expect(services(loaded)["web"]?.template.container.mounts).toEqual([
      { kind: "volume", volume: "shop_data", target: "/data", readOnly: false },
    ]);
    expect(loaded.stack?.volumes).toEqual([
      {
        name: "shop_data",
        stack: "shop",
        driver: "local",
        driverOpts: {},
        labels: {},
        external: false,
        folder: { path: "./data" },
      },
    ]);
    expect(warnings(loaded)).toEqual([
      `compose.yaml:1:38 services.web.volumes[0]: ${found}, so its volume is empty at the first deploy`,
    ]);
  });

  test("missing folders share one warning, and a path that looks like a file keeps its own", () => {
    const loaded = load(`${WEB_VOLUMES_PREFIX}['./data:/data', './logs:/logs', './app.conf:/app.conf']}}`);
    expect(renderWarnings(loaded.warnings)).toEqual([
      expect.stringContaining("'./data', './logs' have no files here"),
      expect.stringMatching(/app.conf.*if it should be a file/),
    ]);
  });

  test("all mounts of the same local folder share one volume, however its path is written", () => {
    const text =
      "services: {a: {image: a, volumes: ['./data:/a', './data/:/b', '${PWD}/data:/c']}, b: {image: b, volumes: [{type: bind, source: data, target: /d}]}}";
    const loaded = load(text, { environment: { PWD: "/projects/Shop" } });
    const names = Object.values(services(loaded)).flatMap((service) =>
      service.template.container.mounts.map((mount) => (mount.kind === "volume" ? mount.volume : mount.kind)),
    );
    expect(new Set(names)).toEqual(new Set(["shop_data"]));
    expect(loaded.stack?.volumes.length).toBe(1);
  });

  test("when a mounted local folder becomes a volume, its name never collides with a declared volume or another folder's volume", () => {
    const text = `${WEB_VOLUMES_PREFIX}['data:/a', './data:/b', './data/db:/c', './data-db:/d']}}\nvolumes: {data: }`;
    const names = volumesOf(text).map(({ name }) => name);
    expect(names[0]).toBe("shop_data");
    expect(names[1]).toMatch(/^shop_data-[0-9a-f]{8}$/);
    expect(new Set(names).size).toBe(4);
  });

  test("local folders next to the project, in the home directory and inside the project become volumes named after their paths", () => {
    const environment = { HOME: "/home/ann" };
    const text = `${WEB_VOLUMES_PREFIX}['../shared:/a', '~/notes:/b', '\${HOME}/notes:/c', './.config/app:/d']}}`;
    expect(volumesOf(text, { environment })).toEqual([
      { name: "shop_shared", folder: { path: "../shared" } },
      { name: "shop_notes", folder: { path: "~/notes" } },
      { name: "shop_config-app", folder: { path: "./.config/app" } },
    ]);
  });

  test.each<[string, string, Options, object]>([
    ["is a part of its volume", "", { known: [] }, { volume: "shop_data", subpath: "logs" }],
    ["is a part of its volume with :ro too", ":ro", { known: [] }, { volume: "shop_data", subpath: "logs" }],
    ["keeps a volume that it has", "", { known: ["./data", "./data/logs"] }, { volume: "shop_data-logs" }],
    [
      "stays a copy if it was deployed so",
      ":ro",
      { known: ["./data"], paths: { copies: ["./data/logs/"] } },
      { kind: "folder" },
    ],
  ])("a folder inside a writable folder %s", (_, mode, options, mount) => {
    expect(mounts(`['./data/logs:/logs${mode}', './data:/data']`, options)[1]).toMatchObject(mount);
  });

  test("a nested folder keeps its data when the outer folder is no longer mounted", () => {
    expect(mounts("['./data/logs:/logs']", { known: ["./data"] })).toMatchObject([
      { volume: "shop_data", subpath: "logs" },
    ]);
  });

  test("a mount of a missing local folder is rejected when create_host_path is false", () => {
    const text = `${WEB_VOLUMES_PREFIX}[{type: bind, source: ./data, target: /data, bind: {create_host_path: false}}]}}`;
    expect(problems(load(text)).join()).toContain("'./data' does not exist, and create_host_path is false");
  });

  test("when a mount's source is missing and its target looks like a file name, a warning suggests creating the file", () => {
    expect(warnings(load(`${WEB_VOLUMES_PREFIX}['./app.conf:/etc/app.conf']}}`)).join()).toContain(
      "if it should be a file, create it and deploy again",
    );
  });
});

describe("mounts of a small local folder", () => {
  const files = { "conf/app.conf": "a", "conf/run.sh": "b" };
  const contentsOf = (loaded: ReturnType<typeof load>, parts: readonly string[] = []): readonly FolderEntry[] => {
    const data = parts.map((part) => loaded.stack?.configs?.find(({ id }) => id === part)?.data ?? "");
    return decodeFolder(Buffer.concat(data.map((text) => Buffer.from(text, "base64"))));
  };

  test("a small read-only folder is copied to the nodes as world-readable files, independent of the local owner and mode", () => {
    const loaded = load(`${WEB_VOLUMES_PREFIX}['./conf:/etc/app:ro']}}`, { files });
    const [mount] = services(loaded)["web"]?.template.container.mounts ?? [];
    expect(mount).toMatchObject({ kind: "folder", name: "./conf", target: "/etc/app" });
    expect(contentsOf(loaded, mount?.kind === "folder" ? mount.parts : [])).toEqual([
      { kind: "file", path: "app.conf", mode: 0o444, data: btoa("a") },
      { kind: "file", path: "run.sh", mode: 0o444, data: btoa("b") },
    ]);
    expect(loaded.stack?.volumes).toEqual([]);
    expect(warnings(loaded)).toEqual([]);
  });

  test("a small local folder mounted as writable becomes a volume that starts with the folder's files, including their owner and mode", () => {
    const loaded = load(`${WEB_VOLUMES_PREFIX}['./conf:/etc/app']}}`, { files });
    const [volume] = loaded.stack?.volumes ?? [];
    expect(volume).toMatchObject({ name: "shop_conf", folder: { path: "./conf" } });
    expect(contentsOf(loaded, volume?.folder?.parts)[0]).toMatchObject({ path: "app.conf", mode: 0o640, uid: 1_000 });
    expect(warnings(loaded)).toEqual([]);
  });

  test("a local folder mounted both read-only and writable becomes a volume, even if the service that writes is in an inactive profile", () => {
    const text =
      "services: {web: {image: a, volumes: ['./conf:/w:ro']}, edit: {image: b, profiles: [edit], volumes: ['./conf:/e']}}";
    expect(services(load(text, { files }))["web"]?.template.container.mounts).toEqual([
      { kind: "volume", volume: "shop_conf", target: "/w", readOnly: true },
    ]);
  });

  test("a read-only mount of a missing local folder becomes an empty folder, with a warning", () => {
    const loaded = load(`${WEB_VOLUMES_PREFIX}['./certs:/certs:ro']}}`);
    const [mount] = services(loaded)["web"]?.template.container.mounts ?? [];
    expect(contentsOf(loaded, mount?.kind === "folder" ? mount.parts : [])).toEqual([
      { kind: "directory", path: ".", mode: 0o555 },
    ]);
    expect(warnings(loaded).join()).toContain("'./certs' is empty: the container gets an empty folder");
  });
});

test.each([
  ["larger", { "data/1": "", "data/2": "", "data/3": "" }, "has more than 2 files, too many to copy to the nodes"],
  ["unreadable", { "data/unreadable": "" }, "cannot be copied to the nodes (unreadable: permission denied)"],
])(
  "mounting a local folder that is %s is rejected with a hint, unless the stack already has a volume for that folder",
  (_, files, fault) => {
    const refused = `'./data' ${fault}: add it to the image, or copy it into a named volume`;
    for (const options of ["", ":ro"])
      expect(problems(load(`${WEB_VOLUMES_PREFIX}['./data:/data${options}']}}`, { files })).join()).toContain(refused);
    const known = load(`${WEB_VOLUMES_PREFIX}['./data:/data']}}`, { files, known: ["./data"] });
    expect(services(known)["web"]?.template.container.mounts).toMatchObject([{ kind: "volume", volume: "shop_data" }]);
  },
);

describe("declared volumes whose device is a local folder", () => {
  const volume = (device: string, more = ""): string =>
    `volumes: {data: {driver_opts: {type: none, o: bind, device: '${device}'}${more}}}`;
  const used = (device: string, more = "", mount = "data:/data"): string =>
    `${WEB_VOLUMES_PREFIX}['${mount}']}}\n${volume(device, more)}`;

  test.each(["./db", "db", "${PWD}/db"])(
    "when a declared volume uses the local folder %s as its device, the volume represents that folder and keeps its own name and labels",
    (device) => {
      const loaded = load(used(device, ", labels: {a: b}"), { environment: { PWD: "/projects/Shop" } });
      expect(loaded.stack?.volumes).toMatchObject([
        { name: "shop_data", driverOpts: {}, labels: { a: "b" }, folder: { path: "./db", isDevice: true } },
      ]);
      expect(services(loaded)["web"]?.template.container.mounts).toEqual([
        { kind: "volume", volume: "shop_data", target: "/data", readOnly: false },
      ]);
      expect(warnings(loaded).join()).toContain("its volume is empty at the first deploy");
    },
  );

  test("when a declared volume uses a local folder as its device, a direct mount of that folder uses the same volume, even if both are read-only", () => {
    const text = `services: {a: {image: a, volumes: ['data:/a:ro']}, b: {image: b, volumes: ['./db:/b:ro']}}\n${volume("./db")}`;
    const loaded = load(text, { files: { "db/first": "1" } });
    const mounted = Object.values(services(loaded)).flatMap(({ template }) => template.container.mounts);
    expect(mounted).toMatchObject([{ volume: "shop_data" }, { volume: "shop_data" }]);
    expect(loaded.stack?.volumes).toHaveLength(1);
  });

  test("a volume's relative device path is resolved from the directory of the file that declares it", () => {
    const files = { "more/compose.yaml": used("./db") };
    expect(load("include: [more/compose.yaml]", { files }).stack?.volumes).toMatchObject([
      { folder: { path: "./more/db" } },
    ]);
  });

  test("a volume's device is left unchanged if it is an absolute path on the node, and rejected if it is a local file", () => {
    expect(load(used("/srv/db")).stack?.volumes).toMatchObject([{ driverOpts: { device: "/srv/db" } }]);
    expect(problems(load(used("./db"), { files: { db: "" } })).join()).toContain(
      "'./db' is a file, and the device of shop_data must be a folder",
    );
  });
});

describe("mounts of a local file", () => {
  const files = { "a.json": "{}" };
  const inVolume = [{ kind: "volume", volume: "shop_a.json", subpath: "a.json", readOnly: false }];

  test("a file is a copy with :ro, and otherwise gets a volume", () => {
    expect(mounts("['./a.json:/a:ro']", { files, known: [] })).toMatchObject([{ kind: "config" }]);
    expect(mounts("['./a.json:/a']", { files, known: [] })).toMatchObject(inVolume);
  });

  test.each([
    ["one", "two", "config"],
    ["/srv/one", "./two", "config"],
    ["one", "one", "volume"],
    ["one", "./b.json", "volume"],
    ["one", "/etc/localtime", "volume"],
  ])("a file of two services that also mount %s and %s becomes a %s", (first, second, kind) => {
    const [a, b] = [first, second].map((source) => ({ image: "a", volumes: ["./a.json:/a", `${source}:/data`] }));
    const text = JSON.stringify({ services: { a, b }, volumes: { one: {}, two: {} } });
    const loaded = load(text, { files: { ...files, "b.json": "" }, known: [] });
    expect(services(loaded)["b"]?.template.container.mounts[0]).toMatchObject({ kind, target: "/a" });
  });

  test("a file keeps its volume in a checkout that lacks it, and with more replicas", () => {
    const deployed = { known: ["./a.json"], paths: { files: ["./a.json"] } };
    expect(mounts("['./a.json:/a']", deployed)).toMatchObject(inVolume);
    const scaled = load(`${WEB_VOLUMES_PREFIX}['./a.json:/a'], scale: 2}}`, { files, ...deployed });
    expect(services(scaled)["web"]?.template.container.mounts).toMatchObject(inVolume);
  });

  test.each([
    ["several tasks", "{replicas: 2}", {}],
    ["several tasks", "{update_config: {order: start-first}}", {}],
    ["--force-recreate", "{}", { copies: ["./a.json"] }],
    ["all nodes", "{}", { supportsSubpaths: false }],
  ])("a file stays a read-only copy, and the warning mentions %s", (reason, deploy, paths) => {
    const loaded = load(`${WEB_VOLUMES_PREFIX}['./a.json:/a'], deploy: ${deploy}}}`, { files, known: [], paths });
    expect(services(loaded)["web"]?.template.container.mounts).toMatchObject([{ kind: "config" }]);
    expect(warnings(loaded).join()).toContain(reason);
  });
});

test("a mount with an absolute source path stays a bind mount on the node", () => {
  expect(mounts("['/srv/data:/data']")).toEqual([
    { kind: "bind", source: "/srv/data", target: "/data", readOnly: false, createSource: true },
  ]);
});

test("the mode 0 is accepted, because it is the same in octal and decimal", () => {
  expect(mounts("[{type: tmpfs, target: /t, tmpfs: {mode: 0}}]")).toMatchObject([{ mode: 0 }]);
});

// Builds a Debian package with the binaries in /usr/lib/davit, the command in /usr/bin, and a systemd unit for the
// coordinator. The maintainer scripts are in the folder debian/.

import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { COMPLETION_SCRIPTS } from "#cli/help/completion.ts";
import { DEBIAN_BINARY_PATH, renderUnit, UNIT_NAME } from "#cli/operations/install/unit.ts";
import packageJson from "../../package.json" with { type: "json" };
import { ar, type Entry, gzip, type Packer, MTIME_S } from "./archive.ts";

const ROOT = join(import.meta.dirname, "..", "..");
const SCRIPTS = ["preinst", "postinst", "prerm", "postrm"];
const MAINTAINER = "davit maintainers <maintainers@davit.invalid>";
/** The path of the completion script for each shell. */
const COMPLETION_FILES: readonly (readonly [keyof typeof COMPLETION_SCRIPTS, string])[] = [
  ["bash", "usr/share/bash-completion/completions/davit"],
  ["fish", "usr/share/fish/vendor_completions.d/davit.fish"],
  ["zsh", "usr/share/zsh/vendor-completions/_davit"],
];

const COMMON_LICENSES = `The texts of the Apache License 2.0 and of the LGPL are in /usr/share/common-licenses.

`;

export type DebianInput = {
  /** Includes the Debian revision, such as 1.2.3-1. */
  readonly version: string;
  readonly architecture: "amd64" | "arm64";
  /** `davit` and the agents for other architectures. */
  readonly binaries: readonly Entry[];
  /** The licenses of the bundled software. */
  readonly licenses: Uint8Array;
};

export async function debianPackage(input: DebianInput, packer: Packer): Promise<Uint8Array> {
  const files = [
    ...input.binaries.map((entry) => ({ ...entry, path: `${dirname(DEBIAN_BINARY_PATH).slice(1)}/${entry.path}` })),
    ...(await otherFiles(input)),
  ];
  const scripts = SCRIPTS.map(async (name) => ({ ...file(name, await read(`debian/${name}`)), isExecutable: true }));
  const control = [
    file("control", renderControl(input, files)),
    file("md5sums", files.flatMap(md5Line).join("")),
    ...(await Promise.all(scripts)),
  ];
  return ar([
    ["debian-binary", Buffer.from("2.0\n")],
    ["control.tar.gz", packer.tarGz(withFolders(control))],
    ["data.tar.gz", packer.tarGz(withFolders(files))],
  ]);
}

async function otherFiles({ version, licenses }: DebianInput): Promise<readonly Entry[]> {
  const docs = "usr/share/doc/davit";
  return [
    { kind: "link", path: "usr/bin/davit", to: `..${DEBIAN_BINARY_PATH.slice("/usr".length)}` },
    file(`usr/lib/systemd/system/${UNIT_NAME}`, renderUnit(DEBIAN_BINARY_PATH)),
    file("usr/share/man/man1/davit.1.gz", gzip(await read("debian/davit.1"), 9)),
    file("usr/share/lintian/overrides/davit", await read("debian/lintian-overrides")),
    file(`${docs}/copyright`, Buffer.concat([Buffer.from(COMMON_LICENSES), licenses])),
    file(`${docs}/changelog.gz`, gzip(await readFile(join(ROOT, "CHANGELOG.md")), 9)),
    file(`${docs}/changelog.Debian.gz`, gzip(Buffer.from(renderChangelog(version)), 9)),
    ...COMPLETION_FILES.map(([shell, path]) => file(path, `${COMPLETION_SCRIPTS[shell]}\n`)),
  ];
}

function read(name: string): Promise<Uint8Array> {
  return readFile(join(import.meta.dirname, name));
}

function file(path: string, content: Uint8Array | string) {
  return { kind: "file", path, content: typeof content === "string" ? Buffer.from(content) : content } as const;
}

/** Adds entries for all parent folders, because dpkg only tracks folders that the archive lists. */
function withFolders(entries: readonly Entry[]): readonly Entry[] {
  const folders = new Set<string>();
  for (const { path } of entries)
    for (let folder = dirname(path); folder !== "."; folder = dirname(folder)) folders.add(`${folder}/`);
  const all: readonly Entry[] = [...[...folders].map((path) => ({ kind: "directory", path }) as const), ...entries];
  return [
    { kind: "directory", path: "./" },
    ...all.toSorted(byPath).map((entry) => ({ ...entry, path: `./${entry.path}` })),
  ];
}

function byPath(a: Entry, b: Entry): number {
  return a.path < b.path ? -1 : 1;
}

function md5Line(entry: Entry): readonly string[] {
  return entry.kind === "file" ? [`${createHash("md5").update(entry.content).digest("hex")}  ${entry.path}\n`] : [];
}

/** Renders the control file. See deb-control(5). */
function renderControl({ version, architecture }: DebianInput, files: readonly Entry[]): string {
  const bytes = files.reduce((sum, entry) => sum + (entry.kind === "file" ? entry.content.length : 0), 0);
  return `Package: davit
Version: ${version}
Architecture: ${architecture}
Maintainer: ${MAINTAINER}
Installed-Size: ${Math.ceil(bytes / 1024)}
Depends: libc6 (>= 2.17), init-system-helpers (>= 1.54)
Recommends: systemd
Section: admin
Priority: optional
Description: ${packageJson.description.replace(/^R/, "r")}
 davit deploys Compose files to about ten Linux hosts, which it drives over SSH.
 .
 This package runs the coordinator as the service davit.
`;
}

function renderChangelog(version: string): string {
  const date = new Date(MTIME_S * 1000).toUTCString().replace("GMT", "+0000");
  return `davit (${version}) stable; urgency=medium

  * changelog.gz beside this file says what changed.

 -- ${MAINTAINER}  ${date}
`;
}

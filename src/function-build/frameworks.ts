// Lists where frameworks put their builds, and how these start. These tables are all that davit knows about single
// frameworks. The first row counts whose package the project names and whose file exists.

import type { HashedAssets } from "#core/model/functions/function-files.ts";

export type Framework = {
  readonly packages: readonly string[];
  /** A file that each build writes: the server's entry, or the index.html of a static site. */
  readonly file: string;
  /** The command, if `file` is not the entry. */
  readonly start?: string;
  /** Set if the build contains its packages. Only these paths are then sent, each to its place among the files. */
  readonly only?: Readonly<Record<string, string>>;
  /** Folders that are not sent, and that each task can write. */
  readonly caches?: readonly string[];
  /** Folders of the build that only development needs. */
  readonly unused?: readonly string[];
  readonly hashedAssets?: HashedAssets;
  /** Set if `file` only exports a handler, and leaves this folder of static files to another server. */
  readonly assets?: string;
  /** The default memory limit, if the usual one is too low. */
  readonly memoryBytes?: number;
  /** The variable for the server's own URL. Without it, the server expects HTTPS, which `function dev` lacks. */
  readonly originVariable?: string;
  readonly isSinglePage?: true;
  /** What the build needs in order to write `file`. */
  readonly needs?: string;
};

const NEXT = {
  packages: ["next"],
  caches: [".next/cache", ".next/server/route-cache"],
  hashedAssets: { folder: ".next/static", urlPath: "/_next/static/" },
  // Scaling one photo takes a task beyond 256 MiB.
  memoryBytes: 512 * 1024 * 1024,
};
const REMIX = { file: "build/server/index.js", hashedAssets: { folder: "build/client/assets", urlPath: "/assets/" } };
const NITRO = { file: ".output/server/index.mjs", only: { ".output": ".output" } };

export const FRAMEWORKS: readonly Framework[] = [
  {
    ...NEXT,
    file: ".next/standalone/server.js",
    only: { ".next/standalone": ".", ".next/static": ".next/static", public: "public" },
  },
  { packages: ["next"], file: "out/index.html" },
  { ...NEXT, file: ".next/BUILD_ID", start: "next start", unused: [".next/dev", ".next/standalone", ".next/trace"] },
  { ...NITRO, packages: ["nuxt"], hashedAssets: { folder: ".output/public/_nuxt", urlPath: "/_nuxt/" } },
  { ...NITRO, packages: ["nitro", "nitropack", "vinxi", "@solidjs/start"] },
  { packages: ["nuxt"], file: ".output/public/index.html" },
  {
    packages: ["@sveltejs/kit"],
    file: "build/index.js",
    hashedAssets: { folder: "build/client/_app/immutable", urlPath: "/_app/immutable/" },
    originVariable: "ORIGIN",
    needs: "@sveltejs/adapter-node or adapter-static",
  },
  { packages: ["@sveltejs/kit"], file: "build/index.html" },
  { ...REMIX, packages: ["@react-router/dev"], start: `react-router-serve ${REMIX.file}` },
  { ...REMIX, packages: ["@remix-run/dev"], start: `remix-serve ${REMIX.file}` },
  { packages: ["@react-router/dev", "@remix-run/dev"], file: "build/client/index.html", isSinglePage: true },
  {
    packages: ["astro"],
    file: "dist/server/entry.mjs",
    hashedAssets: { folder: "dist/client/_astro", urlPath: "/_astro/" },
    needs: "no adapter, or @astrojs/node in standalone mode",
  },
  { packages: ["astro"], file: "dist/index.html" },
  { packages: ["@tanstack/react-start"], file: "dist/server/server.js", assets: "dist/client" },
  { packages: ["@nestjs/core"], file: "dist/main.js" },
  { packages: ["vite", "@vue/cli-service"], file: "dist/index.html", isSinglePage: true },
  { packages: ["react-scripts"], file: "build/index.html", isSinglePage: true },
];

/** A warning for a function with a route, if its project depends on one of `packages` and all conditions hold. */
export type Pitfall = {
  readonly packages: readonly string[];
  /** The project is sent as it is. A single file of it does not run the framework. */
  readonly whenWhole?: true;
  /** The requests of one client can reach several tasks. */
  readonly whenSpread?: true;
  /** None of these variables is set. */
  readonly whenUnset?: readonly string[];
  /** A source file with such a path has such a text. */
  readonly whenSource?: { readonly path: RegExp; readonly text: RegExp };
  /** ORIGIN stands for the function's public address, and FILE for that source file. */
  readonly warning: string;
};

export const PITFALLS: readonly Pitfall[] = [
  {
    packages: ["socket.io", "@nestjs/platform-socket.io"],
    whenSpread: true,
    warning:
      "Socket.IO fails if a client reaches several tasks. Add --sticky, or in a Compose file sticky: true to the route",
  },
  {
    packages: ["next-auth"],
    whenWhole: true,
    whenUnset: ["AUTH_URL", "NEXTAUTH_URL"],
    warning: "next-auth sends visitors to localhost. Set the variable NEXTAUTH_URL=ORIGIN",
  },
  {
    packages: ["next"],
    whenWhole: true,
    whenSource: {
      path: /\/route\.[jt]sx?$/,
      text: /new URL\(.{1,200},\s*req\w*\.(?:url|nextUrl)\b|\.nextUrl\.origin\b/,
    },
    warning:
      "FILE builds an address from the request's URL, in which Next.js names localhost. Use ORIGIN or the header Host instead",
  },
];

/** Where other tools put their builds. */
export const BUILD_FOLDERS: readonly string[] = ["dist", "build", "out", "_site"];
/** The hidden folders in which tools keep packages or built pages. */
export const HIDDEN_BUILD_FOLDER = /^\.(?:next|output|nitro|nf3|pnpm|bun|prisma|vite)$/;

export function isSite({ file }: Framework): boolean {
  return file.endsWith(".html");
}

export function topFolderOf(path: string): string {
  return path.replace(/\/.*/s, "");
}

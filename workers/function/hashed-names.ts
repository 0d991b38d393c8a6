// Recognises the assets whose names contain a hash of their contents. A browser that has cached another file for good
// would never see its next version, so the test for caching is strict. Pure.

/** Frameworks put only hashed files into these folders. */
const HASHED_FOLDER = /\/(?:_next\/static|_app\/immutable|_astro|_nuxt(?!\/builds))\//;
/** Matches index-BxK3_a9Z.js of Vite and main.8e3f1a2b.chunk.js of webpack, but also user-settings.js. */
const POSSIBLE_HASH = /[.-]([\w-]{8}|[\da-f]{9,64})(?:\.chunk)?\.\w+(?:\.map|\.LICENSE\.txt)?$/;
const CODE_FILE = /\.(?:m?js|css|wasm)$/;
const SOURCE_MAP = /\.map(?:\.gz|\.br)?$/;
/** Nuxt names a manifest after its build. */
const UUID_NAME = /\/builds\/meta\/[\da-f-]{36}\.json$/;

export function mayBeHashed(path: string): boolean {
  return HASHED_FOLDER.test(path) || POSSIBLE_HASH.test(path);
}

/** Returns the paths that are surely hashed: all names in their folder may be, and that of a script or style is random. */
export function findImmutable(paths: Iterable<string>): ReadonlySet<string> {
  const folders = Map.groupBy(paths, folderOf);
  return new Set(
    [...folders].flatMap(([folder, files]) =>
      HASHED_FOLDER.test(folder) || (files.every(mayBeHashed) && files.some(hasRandomName)) ? files : [],
    ),
  );
}

/**
 * Returns the paths that outlast an update: also a bundler's scripts and styles that share a folder with other files.
 * What its owner has deleted, such as a document or api/user-settings.js, must not be among them.
 */
export function findLasting(paths: readonly string[]): readonly string[] {
  const immutable = findImmutable(paths);
  const builtFolders = new Set(["/assets/", ...paths.filter(hasRandomName).map(folderOf)]);
  return paths
    .filter((path) => !SOURCE_MAP.test(path))
    .filter((path) => immutable.has(path) || (builtFolders.has(folderOf(path)) && mayBeHashedCode(path)));
}

/** Whether a file among a framework's assets outlasts an update. A build copies the owner's own files to /assets too. */
export function isLastingAsset(path: string): boolean {
  return !SOURCE_MAP.test(path) && (mayBeHashedCode(path) || hasRandomHash(path) || UUID_NAME.test(path));
}

export function mayBeHashedCode(path: string): boolean {
  return HASHED_FOLDER.test(path) || (CODE_FILE.test(path) && POSSIBLE_HASH.test(path));
}

function folderOf(path: string): string {
  return path.slice(0, path.lastIndexOf("/") + 1);
}

function hasRandomName(path: string): boolean {
  return CODE_FILE.test(path) && hasRandomHash(path);
}

function hasRandomHash(path: string): boolean {
  const hash = POSSIBLE_HASH.exec(path)?.[1] ?? "";
  const isHex = /^[\da-f]+$/.test(hash) && /[a-f]\d/.test(hash);
  const hasWord = /[a-z]{4}|[A-Z][a-z]{3}/.test(hash);
  return isHex || (/[A-Z]/.test(hash) && !hasWord);
}

// Recognises code that would break if it were bundled, because it finds or loads files at run time. A false positive
// only makes the upload larger, so the patterns are broad. Pure.

const USES_OWN_FILES =
  /\b__dirname\b|\b__filename\b|\bimport\.meta\.(?:url|dir|path|filename|resolve)|\brequire\.resolve\(|\bcreateRequire\(/;
/** Matches `require` and `import` with an argument that is more than one plain string. */
const COMPUTED_LOAD = /(?<![\w$.])(?:require|import)\(\s*(?!\)|\s|(["'`])[^"'`$\n]*\1\s*[,)])/;
const COMMENT_LINES = /^\s*(?:\/\/|\/?\*).*$/gm;
const STARTS_THREAD = /\bnew (?:Worker|Piscina|Tinypool)\(/;
/** Matches the file of Express that loads a view engine by name. It can be bundled, because imports.ts rewrites it. */
export const EXPRESS_VIEW_FILE = /node_modules\/express\/lib\/view\.js$/;
const PACKAGE_NAME = /["'`](?:npm:)?((?:@[\w.-]+\/)?\w[\w.-]*)(?=["'`/@])/g;

export function isInPackage(path: string): boolean {
  return path.includes("/node_modules/");
}

export function withoutCommentLines(source: string): string {
  return source.replaceAll(COMMENT_LINES, "");
}

export function hasComputedLoad(source: string): boolean {
  return COMPUTED_LOAD.test(withoutCommentLines(source));
}

/** Whether a source of the project runs code that the bundler cannot find. */
export function loadsCodeAtRunTime(source: string): boolean {
  return hasComputedLoad(source) || STARTS_THREAD.test(source);
}

/** Whether a package's file cannot be bundled, because it needs the package's other files on disk. */
export function needsOwnFolder(path: string, source: string): boolean {
  if (path.endsWith(".node")) return true;
  return !EXPRESS_VIEW_FILE.test(path) && (USES_OWN_FILES.test(withoutCommentLines(source)) || hasComputedLoad(source));
}

/** Returns the start of each string that could name a package: an import, a view engine, or a transport of pino. */
export function possiblePackageNames(source: string): readonly string[] {
  const names = [...withoutCommentLines(source).matchAll(PACKAGE_NAME)].map(([, name = ""]) => name);
  return [...new Set(names)].filter((name) => !name.startsWith("@types/"));
}

/** Returns the name of the package that contains the file. */
export function packageNameOf(path: string): string {
  return /.*\/node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(path)?.[1] ?? "";
}

/**
 * With `emitDecoratorMetadata`, the import of a type stays in the code. A named import fails if the package does not
 * export that name, so this function rewrites named imports to `import * as` and a destructuring, which gives undefined
 * instead. All lines keep their numbers.
 */
export function withLenientImports(code: string): string {
  if (!code.includes("__legacyMetadataTS(")) return code;
  let count = 0;
  return code.replaceAll(
    /^import (?:([\w$]+), )?\{([^}"]*)\} from ("[^"]+");$/gm,
    (_, main: string | undefined, names: string, from: string) => {
      const all = `$davit_package${count++}`;
      return `import ${main === undefined ? "" : `${main}, `}* as ${all} from ${from}; var {${names.replaceAll(" as ", ": ")}} = ${all};`;
    },
  );
}

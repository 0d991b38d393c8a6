// Lists the methods and getters in src/ and workers/ that are unused or used only by tests, and exits with 1 if there
// are any. knip finds unused exports but not unused members. As for knip, mark a method that tests need with @internal
// in its comment. Usage: bun scripts/unused-methods.ts [PROJECT_FOLDER]

import { existsSync } from "node:fs";
import { join, relative, resolve } from "node:path";
import { type Node, SyntaxKind } from "typescript/ast";
import * as is from "typescript/ast/is";
import { API, type Project } from "typescript/async";

type Member = { readonly path: string; readonly name: string; readonly isGetter: boolean };

const CONFIGS = ["tsconfig.json", "src/dashboard/page/tsconfig.json"];

const members: Member[] = [];
/** Members that are used through their own class, keyed by `keyOf`. */
const usedDirectly = new Set<string>();
/**
 * Names that are used through an interface or object type. Any class may implement them, even without an `implements`
 * clause.
 */
const usedNames = { called: new Set<string>(), read: new Set<string>() };

const root = resolve(process.argv[2] ?? join(import.meta.dirname, ".."));
const api = new API({ cwd: root });
const openProjects = CONFIGS.map((path) => join(root, path)).filter((path) => existsSync(path));
for (const project of (await api.createSnapshot({ openProjects })).getProjects())
  for (const path of project.parsedCommandLine.fileNames)
    if (/^(src|workers)\//.test(relative(root, path))) await scan(project, path);
await api.close();

if (members.length === 0) throw new Error(`found no methods in ${root}: the compiler did not load the project`);
const unused = members.filter((member) => !isUsed(member));
for (const { path, name } of unused) console.log(`${relative(root, path)}: ${name} is unused, or only tests use it`);
process.exitCode = unused.length === 0 ? 0 : 1;

function isUsed({ path, name, isGetter }: Member): boolean {
  return usedDirectly.has(keyOf(path, name)) || usedNames[isGetter ? "read" : "called"].has(name);
}

/** The compiler spells paths in lower case on some file systems. */
function keyOf(path: string, name: string): string {
  return `${path.toLowerCase()} ${name}`;
}

/** Collects the members that a file declares, and those that it uses. */
async function scan({ program, checker }: Project, path: string): Promise<void> {
  const file = await program.getSourceFile(path);
  const nodes = file === undefined ? [] : descendants(file);
  for (const node of nodes) {
    const name = memberName(node);
    if (name !== undefined && !isInternal(node))
      members.push({ path, name, isGetter: is.isGetAccessorDeclaration(node) });
    const key = is.isBindingElement(node) ? (node.propertyName ?? node.name) : undefined;
    if (key !== undefined && is.isIdentifier(key) && is.isObjectBindingPattern(node.parent))
      recordUsedName(key.text, true);
  }
  const accesses = nodes.filter((node) => is.isPropertyAccessExpression(node));
  const symbols = await checker.getSymbolAtLocation(accesses.map(({ name }) => name));
  for (const [at, access] of accesses.entries()) {
    const name = access.name.text;
    const isCalled = is.isCallExpression(access.parent) && access.parent.expression === access;
    for (const { kind, path: declaredIn } of symbols[at]?.declarations ?? []) {
      if (kind === SyntaxKind.MethodDeclaration || kind === SyntaxKind.GetAccessor)
        usedDirectly.add(keyOf(declaredIn, name));
      else recordUsedName(name, isCalled || kind === SyntaxKind.MethodSignature);
    }
  }
}

function recordUsedName(name: string, mayBeMethod: boolean): void {
  usedNames.read.add(name);
  if (mayBeMethod) usedNames.called.add(name);
}

function isInternal(node: Node): boolean {
  return node.getSourceFile().text.slice(node.pos, node.getStart()).includes("@internal");
}

/** The name of a public method or getter. Overrides and protected methods are left out: they connect a class with its base class. */
function memberName(node: Node): string | undefined {
  if (is.isMethodSignatureDeclaration(node)) return is.isIdentifier(node.name) ? node.name.text : undefined;
  if (!is.isMethodDeclaration(node) && !is.isGetAccessorDeclaration(node)) return undefined;
  const isInherited =
    node.modifiers?.some(({ kind }) => kind === SyntaxKind.OverrideKeyword || kind === SyntaxKind.ProtectedKeyword) ===
    true;
  return is.isClassLikeDeclaration(node.parent) && !isInherited && is.isIdentifier(node.name)
    ? node.name.text
    : undefined;
}

function descendants(parent: Node, found: Node[] = []): readonly Node[] {
  parent.forEachChild((child) => {
    found.push(child);
    descendants(child, found);
  });
  return found;
}

// Applies a mutant to the source. It finds the location by function name and by text without whitespace, so mutants
// survive moving a function, merging files and reformatting.

import { sources, type Source } from "#test/tidy/sources.ts";
import type { Mutant } from "./mutant.ts";

/** Matches a top-level declaration. oxfmt starts these in the first column. */
const DECLARATION = /^(?:export )?(?:abstract )?(?:async )?(?:function\*?|const|class|type) (\w+)/;
const MEMBER = /^ {2}(?:(?:protected|override|static|async|readonly|get|set) )*\*?(#?\w+)(?:<[^(]*>)?[(:;=]/;

/** A range of a file's text, from one declaration to the next. */
type DeclarationRange = { readonly name: string; readonly path: string; readonly from: number; to: number };
type TextRange = { readonly path: string; readonly from: number; readonly to: number };

export type SourceIndex = { readonly files: readonly Source[]; readonly pieces: readonly DeclarationRange[] };

/** Splits files into functions and methods. By default it reads all sources that the simulator may run. */
export function readCode(files = sources((path) => /^(src|workers)\/.*\.ts$/.test(path))): SourceIndex {
  return { files, pieces: files.flatMap(declarationsOf) };
}

/** Returns the affected file with the mutant applied. Throws unless the mutant matches exactly once. */
export function mutate(mutant: Mutant, { files, pieces }: SourceIndex): Source {
  const texts = new Map(files.map(({ path, text }) => [path, text]));
  const places = pieces
    .filter(({ name }) => name === mutant.in)
    .flatMap((piece) => findMatches(piece, texts.get(piece.path) ?? "", mutant.find));
  const [place] = places;
  if (place === undefined || places.length > 1)
    throw new Error(`"${mutant.name}" does not fit ${mutant.in} any more: its text is there ${places.length} times`);
  const text = texts.get(place.path) ?? "";
  return { path: place.path, text: text.slice(0, place.from) + mutant.replace + text.slice(place.to) };
}

function declarationsOf({ path, text }: Source): readonly DeclarationRange[] {
  const pieces: DeclarationRange[] = [];
  let className: string | undefined;
  let from = 0;
  for (const line of text.split("\n")) {
    const declared = DECLARATION.exec(line)?.[1];
    if (declared !== undefined) className = /^[\w ]*class /.test(line) ? declared : undefined;
    const member = className === undefined ? undefined : MEMBER.exec(line)?.[1];
    const name = declared ?? (member === undefined ? undefined : `${className}.${member}`);
    if (name !== undefined) pieces.push({ name, path, from, to: from });
    from += line.length + 1;
    const last = pieces.at(-1);
    if (last !== undefined) last.to = from;
  }
  return pieces;
}

function findMatches({ path, from, to }: DeclarationRange, text: string, find: string): readonly TextRange[] {
  const counting = significantCharacters(text.slice(from, to));
  const letters = counting.map(({ letter }) => letter).join("");
  const wanted = significantCharacters(find)
    .map(({ letter }) => letter)
    .join("");
  const places: TextRange[] = [];
  for (let at = letters.indexOf(wanted); at !== -1; at = letters.indexOf(wanted, at + 1)) {
    const first = counting[at]?.at ?? 0;
    const last = counting[at + wanted.length - 1]?.at ?? 0;
    places.push({ path, from: from + first, to: from + last + 1 });
  }
  return places;
}

/** Returns each character with its offset, leaving out whitespace and trailing commas. */
function significantCharacters(text: string): readonly { readonly letter: string; readonly at: number }[] {
  return [...text.matchAll(/,(?!\s*[)\]}])|[^\s,]/g)].map(({ 0: letter, index }) => ({ letter, at: index }));
}

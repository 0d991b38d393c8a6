// Knows every Map and Set that this process creates after it has loaded this file. A heap snapshot has no edges from a
// collection to its entries, so heap.ts asks for the collections here. Import this file before any other.

type Collection = Map<unknown, unknown> | Set<unknown>;

let created: WeakRef<Collection>[] = [];

function recording<Type extends MapConstructor | SetConstructor>(type: Type): Type {
  return new Proxy(type, {
    construct(target, args, subclass: Type): Collection {
      const isPlain = subclass.prototype === target.prototype;
      const collection = Reflect.construct(target, args, isPlain ? target : subclass) as Collection;
      created.push(new WeakRef(collection));
      return collection;
    },
  });
}

globalThis.Map = recording(Map);
globalThis.Set = recording(Set);

/** Collects the garbage, and returns the collections that remain. Call it often, because it also forgets the others. */
export function livingCollections(): readonly Collection[] {
  Bun.gc(true);
  created = created.filter((reference) => reference.deref() !== undefined);
  return created.flatMap((reference) => reference.deref() ?? []);
}

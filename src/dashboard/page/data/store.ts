// Defines an observable value that several components can share. Each of them re-renders when the value changes.

import { useLayoutEffect, useState } from "preact/hooks";

export class Store<Value> {
  value: Value;
  readonly listeners = new Set<() => void>();

  constructor(value: Value) {
    this.value = value;
  }

  set(value: Value): void {
    this.value = value;
    for (const listener of this.listeners) listener();
  }
}

export function useStore<Value>(store: Store<Value>): Value {
  const [, rerender] = useState(store.value);
  useLayoutEffect(() => {
    const listener = (): void => rerender(store.value);
    store.listeners.add(listener);
    listener();
    return () => void store.listeners.delete(listener);
  }, [store]);
  return store.value;
}

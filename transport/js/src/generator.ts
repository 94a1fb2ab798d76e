/**
 * Passes each item of a generator or async iterable to onitem, and returns its return value. Any
 * other value is returned as it is. If onitem throws or the signal aborts, it closes the generator,
 * which runs its finally blocks.
 */
export async function drainGenerator(
  source: any,
  signal: AbortSignal,
  onitem: (value: unknown) => unknown,
): Promise<unknown> {
  const isSyncGenerator = source?.[Symbol.toStringTag] === "Generator";
  const iterator: AsyncIterator<unknown> | undefined = isSyncGenerator ? source : source?.[Symbol.asyncIterator]?.();
  if (!iterator) return source;

  try {
    while (!signal.aborted) {
      const {done, value} = await iterator.next();
      if (done) return value;
      const pause = !signal.aborted && onitem(value);
      if (pause) await pause;
    }
    throw signal.reason;
  } catch (e) {
    await iterator.return?.();
    throw e;
  }
}

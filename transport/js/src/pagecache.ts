/** `pagehide`, and the events that can be the first after a page's return. */
const pageEvents = ["pagehide", "resume", "visibilitychange", "pageshow"];

/**
 * Calls `onreturn` when the page comes back from the back/forward cache, before the application's
 * listeners run. No connection survives that cache, but browsers report the close only after those
 * listeners. Closing in `pagehide` would be too early, because the application may send GOODBYE there.
 * `onleave` is called then, also before the application's listeners.
 */
export function watchPageCache(closing: AbortSignal, onleave: () => void, onreturn: () => void): void {
  // Other runtimes have no such cache, and that of Cloudflare throws for a capturing listener.
  if (!globalThis.document) return;

  let wasLeft = false;
  const onPageEvent = ({type}: Event) => {
    const isLeaving = type === "pagehide" || (type === "visibilitychange" && document.hidden);
    if (type === "pagehide") {
      wasLeft = true;
      onleave();
    }
    if (!wasLeft || isLeaving) return;

    wasLeft = false;
    onreturn();
  };

  for (const type of pageEvents) globalThis.addEventListener?.(type, onPageEvent, true);
  closing.addEventListener("abort", () => {
    for (const type of pageEvents) globalThis.removeEventListener?.(type, onPageEvent, true);
  });
}

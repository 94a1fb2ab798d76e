import {withDeadline} from "./deadline.ts";

/** After this many failed connections, a URL is probed first. */
const freeFailures = 2;
const probeTimeout = 5000;
const minSkipTime = 4000;
/** Firefox has forgotten the failures after this time. */
const maxSkipTime = 80_000;

/**
 * Firefox delays a WebSocket to an address that has failed, by half as much again after each failure and up to 60 s.
 * It does not delay HTTP requests, so this class uses them to find out whether the next WebSocket is worth the risk.
 */
export class Prober {
  #enabled = /Firefox\//.test(globalThis.navigator?.userAgent);
  /** The current outage of each URL: its failed connections, and the times of the first and the latest one. */
  #outages = new Map<string, {failures: number; first: number; latest: number}>();

  /** Records the outcome of a connection attempt. */
  record(url: string, wasReached: boolean): void {
    const latest = performance.now();
    const {failures = 0, first = latest} = this.#outages.get(url) ?? {};
    if (wasReached) this.#outages.delete(url);
    else if (this.#enabled) this.#outages.set(url, {failures: failures + 1, first, latest});
  }

  /** Reports whether a connection attempt should be skipped. */
  async isDown(url: string, signal: AbortSignal): Promise<boolean> {
    const outage = this.#outages.get(url);
    if (!this.#enabled || !outage || outage.failures < freeFailures) return false;
    // A probe can fail although a WebSocket would succeed, so one is tried whenever the outage has doubled.
    const skipTime = Math.min(Math.max(outage.latest - outage.first, minSkipTime), maxSkipTime);
    if (performance.now() - outage.latest > skipTime) return false;

    const target = new URL(url.replace(/^ws/, "http"), globalThis.location?.href);
    const onViolation = ({blockedURI}: SecurityPolicyViolationEvent) => {
      if (blockedURI.startsWith(target.origin)) this.#enabled = false;
    };
    globalThis.addEventListener?.("securitypolicyviolation", onViolation);
    try {
      const {status} = await withDeadline({timeout: probeTimeout, signal}, (deadline) =>
        fetch(target, {method: "HEAD", mode: "no-cors", cache: "no-store", signal: deadline.signal}),
      );
      // A proxy without nodes responds with 502 or 503. The status is 0 for another origin.
      return status >= 500;
    } catch {
      return true;
    } finally {
      // The event can follow the failure.
      setTimeout(() => globalThis.removeEventListener?.("securitypolicyviolation", onViolation), 1000);
    }
  }
}

import type {SyncView} from "../../kleeblatt-sync.js";
import type {Event, Gap} from "../../kleeblatt.js";

const maxHeldEvents = 1024;
/** After `unreachable` or `no_start`, events may go missing without a further notice for this long. */
const suspectPeriod = 600_000;
/** A notice reaches many clients at once, so the loads that it causes are spread over this many spacings. */
const missedJitter = 4;

/** All times are in milliseconds. */
export interface Settings<State> {
  apply?: (state: State, event: Event) => State;
  refresh: number;
  spacing: number;
  /** How long a later version waits for the missing ones. */
  hole: number;
  /** Replaces `refresh` during the suspect period. */
  suspectRefresh: number;
  /** The longest pause before a retry. */
  maxBackoff: number;
  random: () => number;
}

export function isVersion(value: unknown): value is number {
  return Number.isSafeInteger(value);
}

/**
 * Decides when to apply an event and when to load (section 14 of the client specification). It has no timers and does no
 * I/O: its owner calls `poll` after each input and at `deadline`. It starts when the subscription is confirmed.
 */
export class Machine<State> {
  #settings: Settings<State>;
  #loaded?: {state: State};
  /** The version of the state. It is undefined while no event can be applied. */
  #version?: number;
  #error?: Error;
  /** Events by version, in the order of their arrival. */
  #held = new Map<number, {event: Event; arrival: number}>();
  #loading = false;
  #failures = 0;
  #stale = false;
  /** Events have been missed since the latest load began, so its result is stale too. */
  #missed = false;

  /** The time of the next load: the first one is due at once. */
  #loadAt = -Infinity;
  /** The next load has a reason other than `refresh`, so further reasons do not move it. */
  #requested = true;
  #pauseUntil = -Infinity;
  #holeAt = Infinity;
  #suspectUntil = -Infinity;

  constructor(settings: Settings<State>) {
    this.#settings = settings;
  }

  view(connected: boolean): SyncView<State> {
    const error = this.#error;
    if (!this.#loaded) return {status: "loading", state: undefined, error};
    return {status: connected && !this.#stale ? "live" : "stale", state: this.#loaded.state, error};
  }

  /** The time of the next `poll`, or Infinity. */
  get deadline(): number {
    return Math.min(this.#holeAt, this.#nextLoad);
  }

  /** Returns true if a load has to start now. Its outcome goes to `succeed` or `fail`. */
  poll(now: number): boolean {
    if (now >= this.#holeAt) {
      this.#holeAt = Infinity;
      this.#stale = true;
      // Only the result of a running load shows whether the held events follow a hole.
      if (!this.#loading) this.#miss(now);
    }
    if (now < this.#nextLoad) return false;
    const {refresh, suspectRefresh, random} = this.#settings;
    const interval = now < this.#suspectUntil ? Math.min(refresh, suspectRefresh) : refresh;
    this.#loadAt = now + interval * (1 - random() / 4);
    this.#loading = true;
    this.#requested = false;
    this.#missed = false;
    this.#dropHeld();
    return true;
  }

  receive(now: number, event: Event): void {
    const {version} = event.kwargs;
    if (!this.#settings.apply || !isVersion(version)) {
      this.#request(now, 1);
      return;
    }
    if (!this.#loading && version <= (this.#version ?? -Infinity)) return;
    if (!this.#held.has(version)) this.#held.set(version, {event, arrival: now});
    this.#advance(now);
    if (this.#held.size > maxHeldEvents) {
      this.#dropHeld();
      this.#miss(now);
    }
  }

  gap(now: number, {reason, complete}: Gap): void {
    if (complete) return;
    if (reason === "unreachable" || reason === "no_start") this.#suspectUntil = now + suspectPeriod;
    this.#miss(now);
  }

  succeed(now: number, state: State, version = 0): void {
    this.#loaded = {state};
    this.#version = version;
    this.#error = undefined;
    this.#stale = this.#missed;
    this.#failures = 0;
    this.#finishLoad(now, 0);
  }

  fail(now: number, error: Error): void {
    this.#error = error;
    this.#stale = true;
    this.#failures++;
    this.#request(now, 0);
    this.#finishLoad(now, Math.min(250 * 2 ** this.#failures, this.#settings.maxBackoff) / 2);
  }

  get #nextLoad(): number {
    return this.#loading ? Infinity : Math.max(this.#loadAt, this.#pauseUntil);
  }

  #finishLoad(now: number, backoff: number): void {
    const {spacing, random} = this.#settings;
    this.#loading = false;
    this.#pauseUntil = now + Math.max(spacing, backoff) * (1 + random());
    for (const version of this.#held.keys()) {
      if (version <= (this.#version ?? -Infinity)) this.#held.delete(version);
    }
    this.#advance(now);
  }

  /** Applies the held events that follow the state, and times the oldest one that remains. */
  #advance(now: number): void {
    while (!this.#loading && this.#loaded && this.#version !== undefined) {
      const next = this.#held.get(this.#version + 1);
      if (!next) break;
      this.#version++;
      this.#held.delete(this.#version);
      try {
        this.#loaded.state = this.#settings.apply!(this.#loaded.state, next.event);
      } catch (e) {
        this.#error = e as Error;
        this.#version = undefined;
        this.#miss(now);
      }
    }
    const [oldest] = this.#held.values();
    this.#holeAt = oldest ? oldest.arrival + this.#settings.hole : Infinity;
  }

  #dropHeld(): void {
    this.#held.clear();
    this.#holeAt = Infinity;
  }

  #miss(now: number): void {
    this.#stale = true;
    this.#missed = true;
    this.#request(now, missedJitter);
  }

  /** Schedules a load within `jitter` spacings. */
  #request(now: number, jitter: number): void {
    if (this.#requested) return;
    const {spacing, random} = this.#settings;
    this.#requested = true;
    this.#loadAt = Math.min(this.#loadAt, now + jitter * spacing * random());
  }
}

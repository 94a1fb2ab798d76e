import type * as api from "../kleeblatt.js";
import {type Dict, maxEvents} from "./protocol.ts";
import {RecentSet} from "./recentset.ts";

/** The detail `_ver` of a live event whose version is unknown. */
const unknownVersion = 1;
/** How much the detail `_ver` grows in about a minute, which is the longest interval of newest. */
const versionsPerMinute = 6e7;

/** The last event of a topic that was published with retain. */
interface Value {
  /** The publication id, which for a correction is the original one. It is 0 if the value is gone. */
  id: number;
  version: number;
  /** The session that has received it. */
  source: number;
  /** The latest session that has sent this value or a newer one, and that therefore reports its end. */
  confirmedBy: number;
  /** It came as a retained event, and the live events that it has overtaken are skipped. */
  hidesOlder: boolean;
  /** An event without a version has followed. */
  isFollowed?: boolean;
}

/** The recent events of a listener with getRetained, which can receive a publication several times. */
export class DeliveredEvents {
  #live: RecentSet<number>;
  #retained: RecentSet<number>;
  #values = new Map<string, Value>();
  #newest: boolean;
  /** The limit of `#values` was reached, so the listener can have a value that is not listed. */
  #hasForgotten = false;

  constructor(limit: number, newest: boolean) {
    this.#live = new RecentSet(limit);
    this.#retained = new RecentSet(limit);
    this.#newest = newest;
  }

  knows(topic: string): boolean {
    return this.#values.has(topic);
  }

  /**
   * Reports whether the listener needs an event that the session `source` has received. Unless the event is older, it
   * also confirms the listener's value.
   */
  lacksEvent({topic, publication, details}: api.Event, source: number): boolean {
    const {_ver: version, _original: id = publication, _cleared: cleared, retained}: Dict = details;
    const last = this.#values.get(topic);

    const isOlder = last && last.id !== id && version > unknownVersion && version < last.version;
    if (last && version && !isOlder) last.confirmedBy = source;

    if (cleared) return last ? !!last.id && (last.version <= version || last.id === id) : this.#hasForgotten;
    if (last?.id === 0 && details.x_correction) return true;

    const isNew = !this.#live.has(publication) && !this.#retained.has(publication);
    // With newest, a handover may have to repeat the latest event.
    const mayRepeat = this.#newest && !retained;

    if (last?.id === publication) return mayRepeat && !!last.isFollowed;
    if (!last || !(version > unknownVersion && last.version > unknownVersion)) return isNew || mayRepeat;
    // The last value has lost a race, or was a premature testament.
    if (version >= last.version) return last.id !== id || (isNew && !!last.isFollowed);

    // The node may be behind. It sends a correction if the last value has lost, or is lost.
    if (retained) return isNew && !!details.x_correction;
    const wasSkipped = last.hidesOlder || (this.#newest && last.source !== source);
    return isNew && !(wasSkipped && last.version - version < versionsPerMinute);
  }

  /** With `keep`, a listener skips only the events before its first value of a topic. */
  add({topic, publication, details}: api.Event, source: number, keep?: boolean): void {
    const {_ver: version, _original: id = publication, _cleared: cleared, retained}: Dict = details;
    const last = this.#values.get(topic);
    const ids = retained ? this.#retained : this.#live;
    ids.add(publication);
    ids.add(id);

    if (version || retained) {
      if (!last && this.#values.size >= maxEvents) {
        this.#values.clear();
        this.#hasForgotten = true;
      }
      const hidesOlder = retained && !details.x_correction && !(keep && last?.source);
      this.#values.set(topic, {id: cleared ? 0 : id, version, source, confirmedBy: source, hidesOlder});
    } else if (last) {
      last.isFollowed = true;
    }
  }

  /** Starts with the value of an earlier subscription. Its id is left out, so that it can be delivered again. */
  continueFrom(event: api.Event): void {
    this.add({...event, publication: -1, details: {...event.details, _original: -1}}, 0);
  }

  /** Returns the topics whose value the session `source` has not confirmed. Other routers send no versions. */
  missingIn(source: number): string[] {
    return [...this.#values].flatMap(([topic, last]) =>
      last.id && last.version && last.confirmedBy !== source ? topic : [],
    );
  }
}

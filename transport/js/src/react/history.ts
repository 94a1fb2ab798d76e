import type {HistoryView} from "../../kleeblatt-react.js";
import type {Event, Gap, Session, Subscription} from "../../kleeblatt.js";
import {deferred, onAbort, Timers} from "../async.ts";
import {hostKey} from "../host.ts";
import {defaultSpread, Disruptions} from "../sync/disruptions.ts";
import {emptyViews, untilRefused, watchObstacles} from "./follow.ts";
import type {Feed, Source} from "./store.ts";

/** The most events that the history of a topic can hold. */
const maxPastEvents = 1000;
const maxReloadDelay = 30_000;

interface Props {
  topic: string;
  last: number;
  limit: number;
}

type HistoryFeed = Feed<HistoryView<any>, Props>;

/** One subscription, with its past events and the live ones since. */
class Reading {
  subscription!: Subscription;
  /** The list may lack events that another reading would find. */
  isOutdated = false;
  readonly becameStale = deferred();
  /** Resolves at a gap that only some clients have, or that leaves the first list incomplete. */
  readonly becameUrgent = deferred();

  #feed: HistoryFeed;
  #disruptions: Disruptions;
  #events: Event[] = [];
  #hasDropped = false;
  #complete = true;
  #isShown = false;

  constructor(feed: HistoryFeed, disruptions: Disruptions) {
    this.#feed = feed;
    this.#disruptions = disruptions;
  }

  async start(session: Session, onsubscribed: () => void): Promise<void> {
    const {props, view, signal} = this.#feed;
    const last = Math.max(props.last, Math.min(view.events.length, maxPastEvents));
    this.subscription = await session.subscribe(props.topic, this.#add, {last, ongap: this.#ongap, signal});

    onsubscribed();
    this.#isShown = true;
    this.#show();
  }

  #add = (event: Event): void => {
    this.#events.push(event);
    if (this.#events.length > this.#feed.props.limit) {
      this.#events.shift();
      this.#hasDropped = true;
    }
    this.#show();
  };

  #ongap = ({complete, reason, node}: Gap): void => {
    if (complete) return;
    // Reading again cannot bring back events that the history itself has evicted.
    if (!this.#isShown && reason === "evicted" && !node) {
      this.#complete = false;
      return;
    }

    this.isOutdated = true;
    this.becameStale.resolve();
    if (this.#feed.view.status === "loading" || !this.#disruptions.addGap(performance.now(), reason)) {
      this.becameUrgent.resolve();
    }
    this.#show();
  };

  #show(): void {
    if (!this.#isShown) return;
    const more = this.subscription.more || this.#hasDropped;
    this.#feed.update({
      events: [...this.#events],
      more,
      complete: this.#complete,
      status: this.isOutdated ? "stale" : "live",
    });
  }
}

export const history: Source<HistoryView<any>, Props> = {
  name: "history",
  ...emptyViews({events: [], more: false, complete: true}),
  run: untilRefused(async (session, feed, onsubscribed) => {
    const timers = new Timers();
    const {obstacles, timing} = session[hostKey];
    const spread = timing.suspectRefresh ?? defaultSpread;
    const disruptions = new Disruptions(spread);

    const onobstacle = () => disruptions.setObstacle(performance.now(), obstacles.find(feed.props.topic, true));
    watchObstacles(session[hostKey], feed, onobstacle);
    onAbort(feed.signal, () => timers.stop());

    let previous: Reading | undefined;
    let failures = 0;
    for (;;) {
      // The previous reading delivers until this one has its past, so the list is never empty in between.
      const reading = new Reading(feed, disruptions);
      await reading.start(session, onsubscribed);
      previous?.subscription.unsubscribe();
      previous = reading;
      failures = reading.isOutdated ? failures + 1 : 0;

      // A gap reaches many clients at once, so a random delay spreads their reads.
      const share = Math.random();
      const backoff = Math.min(1000 * 2 ** failures, maxReloadDelay);
      const reloadWithin = (time: number) => timers.sleep(time * share).then(() => "reload" as const);
      const outcome = await Promise.race([
        reading.subscription.ended,
        reading.becameStale.promise.then(() => reloadWithin(spread)),
        reading.becameUrgent.promise.then(() => reloadWithin(backoff)),
      ]);
      if (outcome !== "reload") return outcome;
    }
  }),
};

// The sources that follow a topic.

import {sync} from "kleeblatt/sync";
import type * as api from "../../kleeblatt-react.js";
import type {SyncOptions, SyncView} from "../../kleeblatt-sync.js";
import type {Event, Gap, Member, SubscribeOptions} from "../../kleeblatt.js";
import {ignore} from "../async.ts";
import type {Subscription} from "../subscription.ts";
import {emptyViews, untilRefused} from "./follow.ts";
import type {Source} from "./store.ts";

/** A view as its store holds it. The hook reports this further status as the flag `stale`. */
export type Stored<View extends api.SubscriptionView> = Omit<View, "status"> & {
  readonly status: View["status"] | "stale";
};

export const events: Source<
  Stored<api.SubscriptionView>,
  {topic: string; handler: (event: Event<any>) => unknown; options: SubscribeOptions}
> = {
  name: "events",
  ...emptyViews({}),
  run: untilRefused(async (session, feed, onsubscribed) => {
    const {topic, options} = feed.props;
    const ongap = (gap: Gap) => feed.props.options.ongap?.(gap);
    const handler = (event: Event) => feed.props.handler(event);
    const subscription = await session.subscribe(topic, handler, {
      ...options,
      ongap: options.ongap && ongap,
      signal: feed.signal,
    });

    onsubscribed();
    // The previous subscription has ended, so the router cannot replay the events since.
    if ((options.keep ?? true) && feed.view.status === "stale") {
      (subscription as Subscription).report({reason: "not_resumed", complete: false, topics: [topic], node: ""});
    }
    feed.update({status: "live"});
    return subscription.ended;
  }),
};

/** The last retained publication of each store, with which its next subscription can learn that the value is gone. */
const lastValues = new WeakMap<object, Event>();

export const latest: Source<Stored<api.LatestView<any>>, {topic: string; options: SubscribeOptions}> = {
  name: "latest",
  ...emptyViews({value: undefined}),
  run: untilRefused(async (session, feed, onsubscribed) => {
    const {topic, options} = feed.props;
    const show = (event: Event) => {
      if ("_ver" in event.details) lastValues.set(feed.store, event);
      feed.update({value: event.args[0], status: "live"});
    };

    show.shownEvent = feed.view.value === undefined ? undefined : lastValues.get(feed.store);
    // A gap needs no warning, because the client requests the value again.
    const subscription = await session.subscribe(topic, show, {
      ongap: ignore,
      ...options,
      getRetained: true,
      signal: feed.signal,
    });
    onsubscribed();
    // The value of a previous subscription stays stale until an event replaces or clears it.
    if (feed.view.value === undefined) feed.update({status: "live"});
    return subscription.ended;
  }),
};

/** Its command is a new state of the member. */
export const presence: Source<Stored<api.PresenceView<any>>, {topic: string; state?: object}, object> = {
  name: "presence",
  ...emptyViews({members: []}),
  run: untilRefused(async (session, feed, onsubscribed) => {
    const state = [...feed.store.visible.values()].find((reader) => reader.props.state)?.props.state;
    const show = (members: Member[]) => {
      onsubscribed();
      feed.update({members, status: "live"});
    };
    const joining = session.presence(feed.props.topic, show, {state, signal: feed.signal});

    let sent = JSON.stringify(state);
    feed.store.oncommand = async (next) => {
      if (JSON.stringify(next) === sent) return;
      sent = JSON.stringify(next);
      try {
        await (await joining).update(next);
        if (feed.view.error) feed.update({error: undefined});
      } catch (e) {
        feed.update({error: e as Error});
      }
    };
    return (await joining).ended;
  }),
};

export const synced: Source<SyncView<any>, {topic: string; options: SyncOptions<any, any>}> = {
  name: "sync",
  ...emptyViews({state: undefined}),
  async run(session, feed) {
    const {topic, options} = feed.props;
    const state = sync(session, topic, {
      ...options,
      load: options.load && ((context) => feed.props.options.load(context)),
      apply: options.apply && ((previous, event) => feed.props.options.apply!(previous, event)),
      signal: feed.signal,
    });
    return new Promise((resolve) => {
      state.subscribe((view) => {
        if (view.status === "ended") resolve(view.error);
        else if (view.status !== "loading") feed.update(view);
        // A state from before this run stays until the first load.
        else if (view.error !== feed.view.error) feed.update({error: view.error});
      });
    });
  },
};

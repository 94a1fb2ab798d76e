// The sources that follow a topic.

import {sync} from "kleeblatt/sync";
import type * as api from "../../kleeblatt-react.js";
import type {SyncOptions, SyncView} from "../../kleeblatt-sync.js";
import type {Event, Gap, SubscribeOptions} from "../../kleeblatt.js";
import type {Source} from "./store.ts";

/** Returns the views of a source before its first data and after its end. */
export function emptyViews<Data>(data: Data) {
  return {
    initial: {...data, status: "loading", error: undefined} as const,
    ended: {...data, status: "ended", error: undefined} as const,
  };
}

export const events: Source<api.SubscriptionView, {topic: string; handler: (event: Event<any>) => unknown; options: SubscribeOptions}> = {
  name: "events",
  ...emptyViews({}),
  async run(session, store) {
    const {topic, options} = store.props;
    const ongap = (gap: Gap) => store.props.options.ongap?.(gap);
    const handler = (event: Event) => store.props.handler(event);
    const subscription = await session.subscribe(topic, handler, {...options, ongap: options.ongap && ongap, signal: store.signal});
    store.update({status: "live"});
    return subscription.ended;
  },
};

export const latest: Source<api.LatestView<any>, {topic: string; options: SubscribeOptions}> = {
  name: "latest",
  ...emptyViews({value: undefined}),
  async run(session, store) {
    const {topic, options} = store.props;
    const show = ({args}: Event) => store.update({value: args[0], status: "live"});
    const subscription = await session.subscribe(topic, show, {...options, getRetained: true, signal: store.signal});
    store.update({status: "live"});
    return subscription.ended;
  },
};

/** Its command is a new state of the member. */
export const presence: Source<api.PresenceView<any>, {topic: string; state?: object}, object> = {
  name: "presence",
  ...emptyViews({members: []}),
  async run(session, store) {
    const state = [...store.readers.values()].find((reader) => reader.props.state)?.props.state;
    const joining = session.presence(store.props.topic, (members) => store.update({members, status: "live"}), {state, signal: store.signal});
    let sent = JSON.stringify(state);
    store.oncommand = async (next) => {
      if (JSON.stringify(next) === sent) return;
      sent = JSON.stringify(next);
      try {
        await (await joining).update(next);
        if (store.view.error) store.update({error: undefined});
      } catch (e) {
        store.update({error: e as Error});
      }
    };
    return (await joining).ended;
  },
};

export const synced: Source<SyncView<any>, {topic: string; options: SyncOptions<any, any>}> = {
  name: "sync",
  ...emptyViews({state: undefined}),
  async run(session, store) {
    const {topic, options} = store.props;
    const state = sync(session, topic, {
      ...options,
      load: options.load && ((context) => store.props.options.load(context)),
      apply: options.apply && ((previous, event) => store.props.options.apply!(previous, event)),
      signal: store.signal,
    });
    return new Promise((resolve) => state.subscribe((view) => (view.status === "ended" ? resolve(view.error) : store.update(view))));
  },
};

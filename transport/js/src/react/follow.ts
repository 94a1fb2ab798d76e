// The parts that the sources of topics share.

import {onAbort, toError} from "../async.ts";
import {type Host, type HostedSession, hostKey} from "../host.ts";
import {Refusals} from "../sync/refusals.ts";
import {type BaseView, Feed, interrupted, type Source} from "./store.ts";

/** Returns the views of a source before its first data and after its end. */
export function emptyViews<Data>(data: Data) {
  return {
    initial: {...data, status: "loading", error: undefined} as const,
    ended: {...data, status: "ended", error: undefined} as const,
  };
}

/** Calls a function whenever the obstacles of the feed's topic may have changed, until the feed ends. */
export function watchObstacles({obstacles}: Host, feed: Feed<any, any, any>, onchange: () => void): void {
  const watcher = (topic?: string) => {
    if (!topic || topic === feed.store.topic) onchange();
  };
  obstacles.watchers.add(watcher);
  onAbort(feed.signal, () => obstacles.watchers.delete(watcher));
}

/**
 * Shows the result of `find` as the view's error whenever the session's obstacles change, or the
 * returned function is called.
 */
export function showObstacles(host: Host, feed: Feed<any, any, any>, find: () => Error | undefined): () => void {
  let shown = feed.view.error;
  const show = () => {
    const error = find();
    if (error !== feed.view.error && (error || feed.view.error === shown)) feed.update({error});
    shown = error;
  };

  watchObstacles(host, feed, show);
  show();
  return show;
}

/**
 * Returns a source's `run` that repeats `subscribe` until a refusal is final, and shows the error
 * that it is waiting for.
 */
export function untilRefused<View extends BaseView, Props extends {topic: string}, Command = never>(
  subscribe: (
    session: HostedSession,
    feed: Feed<View, Props, Command>,
    onsubscribed: () => void,
  ) => Promise<Error | undefined>,
): Source<View, Props, Command>["run"] {
  return async (session, feed) => {
    const host = session[hostKey];
    let isSubscribed = false;
    let refusal: Error | undefined;
    const show = showObstacles(host, feed, () => host.obstacles.find(feed.props.topic, isSubscribed) ?? refusal);

    const refusals = new Refusals(host, feed.signal, (error) => {
      isSubscribed = false;
      refusal = error;
      feed.update({status: interrupted(feed.view)} as Partial<View>);
      show();
    });
    const onsubscribed = () => {
      isSubscribed = true;
      refusal = undefined;
      refusals.reset();
      show();
    };

    for (;;) {
      const attempt = new AbortController();
      const forgetSignal = onAbort(feed.signal, () => attempt.abort());
      const error = await subscribe(session, new Feed(feed.store, attempt.signal), onsubscribed).catch(toError);
      forgetSignal();
      attempt.abort();
      if (!(await refusals.awaitRetry(error))) return error;
    }
  };
}

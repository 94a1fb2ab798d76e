/** Receives each error after which an action is retried, and undefined at the end of the retries. */
export type ObstacleReporter = (error?: Error) => void;

/** The errors after which the client is retrying. Syncs and hooks show them while they wait. */
export class Obstacles {
  /** They get the topic whose error has changed, unless the change affects all. */
  readonly watchers = new Set<(topic?: string) => void>();
  #errors = new Map<string, Error>();

  /**
   * Returns the error that delays a topic's listener. One that is subscribed is not affected by the
   * requests of new ones.
   */
  find(topic: string, isSubscribed: boolean): Error | undefined {
    return (
      this.#errors.get("connect ") ??
      this.#errors.get(`restore ${topic}`) ??
      (isSubscribed ? undefined : this.#errors.get(`start ${topic}`))
    );
  }

  reporter(action: "connect" | "restore" | "start", topic = ""): ObstacleReporter {
    const key = `${action} ${topic}`;
    return (error) => {
      const previous = this.#errors.get(key);
      const isUnchanged = error ? previous && previous.message === error.message : !previous;
      if (isUnchanged) return;

      if (error) this.#errors.set(key, error);
      else this.#errors.delete(key);
      for (const watcher of this.watchers) watcher(topic);
    };
  }
}

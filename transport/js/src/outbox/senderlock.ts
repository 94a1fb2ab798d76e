// Chooses the tab that sends. A frozen tab keeps its Web Lock, so while records are pending, the
// waiting tabs ping the holder, and take the lock if it does not respond. The pings have a channel
// of their own, because the store takes any message for a change.

import {ignore, Timers} from "../async.ts";

export interface LockOwner {
  hasPending(): Promise<boolean>;
  /** Rejects if this tab cannot use the database. */
  probe(): Promise<unknown>;
}

export class SenderLock {
  #name: string;
  #owner: LockOwner;
  #channel: BroadcastChannel;
  #isHolder = false;
  #hasHeardHolder = false;

  constructor(name: string, owner: LockOwner) {
    this.#name = name;
    this.#owner = owner;
    this.#channel = new BroadcastChannel(`${name} sender`);
    this.#channel.onmessage = ({data}) => {
      if (data === "pong") this.#hasHeardHolder = true;
      else if (this.#isHolder) this.#pong().catch(ignore);
    };
  }

  /**
   * Runs the action whenever this tab has the lock, until the signal aborts. The action's signal
   * also aborts when the lock is taken.
   */
  async run(signal: AbortSignal, patience: number, action: (signal: AbortSignal) => Promise<void>): Promise<void> {
    let steal = false;
    while (!signal.aborted) steal = await this.#request(steal, signal, patience, action);
  }

  close(): void {
    this.#channel.close();
  }

  /** Waits for the lock and holds it once. Returns true if it has given up waiting, because the holder is silent. */
  async #request(
    steal: boolean,
    outer: AbortSignal,
    patience: number,
    action: (signal: AbortSignal) => Promise<void>,
  ): Promise<boolean> {
    const controller = new AbortController();
    const {signal} = controller;
    const abort = () => controller.abort();
    const timers = new Timers();

    let sending: Promise<void> | undefined;
    let isHolderSilent = false;
    const isWaiting = () => !sending && !signal.aborted;

    const watchHolder = async () => {
      while (isWaiting()) {
        isHolderSilent = (await this.#isHolderSilent(timers, patience).catch(() => false)) && isWaiting();
        if (isHolderSilent) abort();
      }
    };

    const hold = () => {
      this.#isHolder = true;
      this.#pong().catch(ignore);
      sending = action(signal);
      return sending;
    };

    outer.addEventListener("abort", abort);
    if (!steal) watchHolder();
    try {
      await navigator.locks.request(this.#name, steal ? {steal} : {signal}, hold);
    } catch (e: any) {
      if (e?.name !== "AbortError") throw e;
    } finally {
      this.#isHolder = false;
      outer.removeEventListener("abort", abort);
      abort();
      timers.stop();
    }

    await sending;
    return isHolderSilent;
  }

  async #isHolderSilent(timers: Timers, patience: number): Promise<boolean> {
    await timers.sleep(patience / 10);
    if (this.#isHolder || !(await this.#owner.hasPending())) return false;

    this.#hasHeardHolder = false;
    this.#channel.postMessage("ping");
    await timers.sleep(patience);
    return (await this.#owner.hasPending()) && !this.#hasHeardHolder;
  }

  async #pong(): Promise<void> {
    await this.#owner.probe();
    this.#channel.postMessage("pong");
  }
}

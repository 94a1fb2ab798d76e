import type * as api from "../kleeblatt.js";
import {callApplication, deferred, ignore, onAbort} from "./async.ts";
import {randomToken} from "./bytes.ts";
import {Encoded} from "./codec.ts";
import type {Connection} from "./connection.ts";
import {isTransient, mayRetryRestore, uriOf, WampError} from "./errors.ts";
import type {Host} from "./host.ts";
import {json} from "./json.ts";
import {type Dict, featureNotSupported, type Message, Type, unavailable} from "./protocol.ts";

export type PresenceHandler = (members: api.Member[], change: api.PresenceChange) => unknown;

/** One call of `presence`. */
class Listener {
  handler?: PresenceHandler;
  /** The object that the application holds. */
  room!: api.Room;
  hasList = false;
  firstList = deferred();
  ended = deferred<WampError | undefined>();

  end(error?: WampError): void {
    this.handler = undefined;
    this.ended.resolve(error);
  }
}

/** One membership at the router, shared by all listeners of its topic. */
class Membership {
  readonly topic: string;
  /** Identifies the membership across reconnects. */
  readonly token = randomToken();
  readonly listeners = new Set<Listener>();
  /** The latest state that the router has accepted. */
  state: Encoded | Dict = {};
  /** The order that the router has assigned to the state, or 0 if it is unknown. */
  order = 0;
  joinCount = 0;
  updateCount = 0;
  requestsInFlight = 0;
  /** The subscription id, and the latest connection that has joined. */
  id = 0;
  connection?: Connection;
  #members = new Map<string, api.Member>();
  /** The members from before the latest list whom the router has not named since. */
  #unconfirmed = new Set<string>();

  constructor(topic: string) {
    this.topic = topic;
  }

  /** Applies a list or a batch of changes from the router, and reports the difference. */
  apply({members: list, partial, complete, order, joined = [], updated = [], left = []}: Dict): void {
    this.order = order ?? this.order;

    const present: api.Member[] = list ?? [...joined, ...updated];
    if (list) this.#unconfirmed = new Set(this.#members.keys());
    for (const member of present) this.#unconfirmed.delete(member.authid);
    // A partial list comes from a node that has just started, and does not know who is about to reconnect.
    if (complete || (list && !partial)) left = [...this.#unconfirmed];

    const change = this.#merge(present, left);
    const hasChanged = change.joined.length + change.updated.length + change.left.length > 0;

    for (const listener of Array.from(this.listeners)) {
      if (!this.listeners.has(listener) || !(listener.hasList ? hasChanged : list)) continue;

      const members = [...this.#members.values()].sort((a, b) => (a.authid < b.authid ? -1 : 1));
      const reported = listener.hasList ? change : {joined: members, updated: [], left: []};
      Object.assign(listener.room, {members});
      listener.hasList = true;
      listener.firstList.resolve();
      callApplication(listener.handler, members, reported);
    }
  }

  #merge(present: api.Member[], left: string[]): api.PresenceChange {
    const change: api.PresenceChange = {
      joined: [],
      updated: [],
      left: left.flatMap((authid) => this.#members.get(authid) ?? []),
    };
    for (const authid of left) this.#members.delete(authid);

    for (const member of present) {
      const known = this.#members.get(member.authid);
      if (known && json.encode(known.state) === json.encode(member.state)) continue;
      change[known ? "updated" : "joined"].push(member);
      this.#members.set(member.authid, member);
    }
    return change;
  }

  endListeners(error?: WampError): void {
    for (const listener of this.listeners) listener.end(error);
    this.listeners.clear();
  }
}

function updateMessage({topic}: Membership, state: Encoded): Message {
  return [Type.Call, 0, {}, "kleeblatt.presence.update", [topic, state]];
}

/** The topics of which a session is a member. The router sends the list after each join, and then its changes. */
export class Memberships {
  #host: Host;
  #memberships = new Map<string, Membership>();

  constructor(host: Host) {
    this.#host = host;
  }

  /** Resolves when the first list has arrived. */
  async add(topic: string, handler: PresenceHandler | undefined, {state, signal}: Dict): Promise<api.Room> {
    const {requests, codec} = this.#host;
    const encodedState = state ? new Encoded(codec, state) : undefined;

    const membership = this.#memberships.get(topic) ?? new Membership(topic);
    this.#memberships.set(topic, membership);

    const listener = new Listener();
    listener.handler = handler;
    membership.listeners.add(listener);
    const room = this.#createRoom(membership, listener);
    listener.room = room;
    room.ended.then(onAbort(signal, room.leave));

    const join = async (connection: Connection) => {
      await this.#join(connection, membership, encodedState, (e) => isTransient(e) && uriOf(e) !== unavailable);
      return connection.current;
    };
    try {
      await requests.runUntilDone(join, undefined, signal);
      const error = await Promise.race([
        listener.firstList.promise,
        room.ended.then((cause) => cause ?? signal?.reason ?? requests.error),
      ]);
      if (error) throw error;
    } catch (e) {
      room.leave();
      throw e;
    }
    return room;
  }

  /** Joins all topics on a new connection. */
  restore(connection: Connection): Promise<unknown> {
    const joined = [...this.#memberships.values()].filter((membership) => membership.id);
    return Promise.all(
      joined.map((membership) => this.#join(connection, membership).catch((e) => this.#end(membership, e))),
    );
  }

  revoke(id: number, error: WampError): void {
    for (const membership of this.#memberships.values()) {
      if (membership.id === id) this.#end(membership, error);
    }
  }

  endAll(error?: WampError): void {
    for (const membership of this.#memberships.values()) membership.endListeners(error);
    this.#memberships.clear();
  }

  #createRoom(membership: Membership, listener: Listener): api.Room {
    return {
      topic: membership.topic,
      ended: listener.ended.promise,
      members: [],
      update: async (state) => this.#update(membership, listener, new Encoded(this.#host.codec, state)),
      leave: () => {
        listener.end();
        membership.listeners.delete(listener);
        return this.#release(membership);
      },
    };
  }

  /** Sends SUBSCRIBE, and repeats it after transient errors. Without a new state it sends the latest one. */
  async #join(
    connection: Connection,
    membership: Membership,
    newState?: Encoded,
    isRetryable = mayRetryRestore,
  ): Promise<void> {
    if (!connection.hasFeature("broker", "x_presence")) {
      throw new WampError(featureNotSupported, `${connection.url} does not support presence: use a kleeblatt node`);
    }

    const onresponse = ([, , id]: Message) => {
      connection.grantedIds.set(membership, id);
      if (!connection.current) return;
      membership.connection = connection;
      membership.id = id;
      if (newState) this.#setState(connection, membership, newState);
      connection.eventHandlers.set(id, (event) => {
        if (membership.connection === connection) membership.apply(event[4][0]);
      });
    };

    const subscribe = () => {
      if (!membership.listeners.size) return undefined;
      membership.joinCount++;
      connection.allowance.makeRoom();
      const options = {
        x_presence: newState ?? membership.state,
        x_complete: true,
        x_member: [membership.token, membership.joinCount],
        x_order: newState ? 0 : membership.order,
      };
      return connection.request([Type.Subscribe, 0, options, membership.topic], {onresponse});
    };

    const report = this.#host.obstacles.reporter(membership.id ? "restore" : "start", membership.topic);
    membership.requestsInFlight++;
    try {
      await connection.retry(`still trying to join ${membership.topic}`, subscribe, isRetryable, report);
    } finally {
      membership.requestsInFlight--;
      this.#release(membership);
      this.#host.requests.flush();
    }
  }

  /** Sets the state, and again after a reconnect until that has succeeded. */
  #update(membership: Membership, listener: Listener, state: Encoded): Promise<void> {
    membership.updateCount++;
    const updateNumber = membership.updateCount;
    const hasLeft = () => !membership.listeners.has(listener);

    const send = async (connection: Connection) => {
      if (hasLeft()) {
        throw new WampError("wamp.error.no_such_subscription", `not a member of ${membership.topic} any more`);
      }
      const onresponse = () => this.#setState(connection, membership, state);
      await connection.attempt(() => connection.request(updateMessage(membership, state), {onresponse}));
      // A retry must not overwrite a later update.
      return connection.current || updateNumber < membership.updateCount;
    };

    return this.#host.requests.runUntilDone(send, (connection) => membership.connection === connection || hasLeft());
  }

  /** Records a state that a connection's node has accepted, and shows it to the members in a minority too. */
  #setState(connection: Connection, membership: Membership, state: Encoded): void {
    membership.state = state;
    membership.order = 0;

    for (const former of connection.current ? this.#host.formers : []) {
      if (former.grantedIds.has(membership)) former.request(updateMessage(membership, state)).catch(ignore);
    }
  }

  /** Leaves a topic that has no listeners left. */
  async #release(membership: Membership): Promise<void> {
    const {topic, connection, id} = membership;
    if (membership.listeners.size || membership.requestsInFlight || this.#memberships.get(topic) !== membership) return;

    this.#memberships.delete(topic);
    this.#host.requests.flush();
    for (const former of this.#host.formers) {
      const formerId = former.grantedIds.get(membership);
      if (formerId) former.request([Type.Unsubscribe, 0, formerId]).catch(ignore);
    }

    if (!connection || connection.isFormer) return;
    connection.eventHandlers.delete(id);
    await connection.request([Type.Unsubscribe, 0, id]).catch(ignore);
  }

  /** Ends a membership that the router has refused or revoked. */
  #end(membership: Membership, error: WampError): void {
    if (!membership.listeners.size) return;
    membership.endListeners(error);
    this.#release(membership);
    this.#host.reportRefusal(error, {topic: membership.topic});
  }
}

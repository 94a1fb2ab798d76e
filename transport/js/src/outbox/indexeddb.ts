// The store for browsers. Each realm, procedure and user has its own database, whose version is that of the format:
//
//   records   StoredRecord by id, with indexes on key and state
//   meta      "identity"; "bytes", which is the size of all records; and "changes", by which each state's count has changed
//
// All tabs of an origin share it. A Web Lock chooses the tab that sends, and a BroadcastChannel announces changes.
//
// Counting records takes linear time, so a tab counts them once and then follows "changes". Tabs of version 0.4 do not update that
// value. They announce "changed" instead of "counted", which makes the others count again.

import {
  checkCapacity,
  checkIdentity,
  type Delivery,
  formatVersion,
  type Identity,
  type NewRecord,
  recordBytes,
  type State,
  StorageError,
  type Store,
  type StoredRecord,
  StoreFull,
  type Totals,
} from "./store.ts";

function toStoreError(name: string, error: any): Error {
  if (error instanceof StorageError || error instanceof StoreFull) return error;
  const text = `cannot use the IndexedDB database ${name}: ${error?.message}`;
  if (error?.name === "QuotaExceededError") return new StoreFull(`${text}: the browser's storage is full`, {cause: error});
  if (error?.name === "VersionError") return new StorageError("version", `${name} has a newer format: reload the page`, error);
  return new StorageError(/NotReadableError|NotFoundError/.test(error?.name) ? "damaged" : "io", text, error);
}

function resultOf<T>(request: IDBRequest<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });
}

export async function openIndexedDb(identity: Identity): Promise<Store> {
  if (!globalThis.indexedDB) throw new StorageError("unsupported", "this runtime has no IndexedDB: in Node.js, set the option file");
  if (!navigator.locks) throw new StorageError("unsupported", "an outbox needs the Web Locks API: serve the page from https or localhost");
  const name = `kleeblatt-outbox ${JSON.stringify([identity.realm, identity.procedure, identity.user])}`;
  let db;
  try {
    const request = indexedDB.open(name, formatVersion);
    request.onupgradeneeded = () => {
      const records = request.result.createObjectStore("records", {keyPath: "id", autoIncrement: true});
      records.createIndex("key", "key", {unique: true});
      records.createIndex("state", "state");
      const meta = request.result.createObjectStore("meta");
      meta.put(identity, "identity");
      meta.put(0, "bytes");
    };
    db = await resultOf(request);
    checkIdentity(name, await resultOf(db.transaction("meta").objectStore("meta").get("identity")), identity);
    return new IndexedDbStore(db);
  } catch (e) {
    db?.close();
    throw toStoreError(name, e);
  }
}

type Action<T> = (records: IDBObjectStore, meta: IDBObjectStore) => Promise<T>;

type Counts = Record<State, number>;

async function readChanges(meta: IDBObjectStore): Promise<Counts> {
  return (await resultOf(meta.get("changes"))) ?? {new: 0, failed: 0, rejected: 0};
}

async function countMove(meta: IDBObjectStore, from?: State, to?: State): Promise<void> {
  const changes = await readChanges(meta);
  if (from) changes[from]--;
  if (to) changes[to]++;
  meta.put(changes, "changes");
}

class IndexedDbStore implements Store {
  onchange?: () => void;
  #db: IDBDatabase;
  #channel: BroadcastChannel;
  #isClosed = false;
  /** For each state, the number of records minus its value in "changes". */
  #offsets: Partial<Counts> = {};

  constructor(db: IDBDatabase) {
    this.#db = db;
    this.#channel = new BroadcastChannel(db.name);
    this.#channel.onmessage = ({data}) => {
      if (data !== "counted") this.#offsets = {};
      this.onchange?.();
    };
    // An open database would block a tab that deletes it or upgrades its format.
    db.onversionchange = () => db.close();
  }

  add(record: NewRecord, maxBytes: number): Promise<void> {
    return this.#write("strict", async (records, meta) => {
      const usedBytes = await resultOf<number>(meta.get("bytes"));
      checkCapacity(usedBytes, record, maxBytes);
      meta.put(usedBytes + recordBytes(record.data.length), "bytes");
      await resultOf(records.add({...record, state: "new", timeouts: 0}));
      await countMove(meta, undefined, "new");
    });
  }

  get(id: number): Promise<StoredRecord | undefined> {
    return this.#read((records) => resultOf(records.get(id)));
  }

  ids(state: State, limit = Infinity, after = 0): Promise<number[]> {
    return this.#read(async (records) => {
      const index = records.index("state");
      if (!after) return (await resultOf(index.getAllKeys(state, limit < 2 ** 32 ? limit : undefined))) as number[];
      const ids: number[] = [];
      const request = index.openKeyCursor(state);
      while (ids.length < limit) {
        const cursor = await resultOf(request);
        if (!cursor) break;
        const id = cursor.primaryKey as number;
        if (id <= after) cursor.continuePrimaryKey(state, after + 1);
        else if (ids.push(id) < limit) cursor.continue();
      }
      return ids;
    });
  }

  oldestPendingId(): Promise<number | undefined> {
    return this.#read(async (records) => {
      const first = (state: State) => resultOf(records.index("state").getAllKeys(state, 1));
      const ids = [...(await first("new")), ...(await first("failed"))] as number[];
      return ids.length ? Math.min(...ids) : undefined;
    });
  }

  update(key: string, {state, timeouts, error}: Delivery): Promise<boolean> {
    return this.#write("strict", async (records, meta) => {
      const record = await resultOf<StoredRecord | undefined>(records.index("key").get(key));
      if (!record) return false;
      await resultOf(records.put({...record, state, timeouts, error}));
      await countMove(meta, record.state, state);
      return true;
    });
  }

  delete(key: string, mayBeLost: boolean): Promise<boolean> {
    return this.#write(mayBeLost ? "relaxed" : "strict", async (records, meta) => {
      const record = await resultOf<StoredRecord | undefined>(records.index("key").get(key));
      if (!record) return false;
      records.delete(record.id);
      const usedBytes = await resultOf<number>(meta.get("bytes"));
      meta.put(usedBytes - recordBytes(record.data.length), "bytes");
      await countMove(meta, record.state);
      return true;
    });
  }

  totals(): Promise<Totals> {
    const offsets = this.#offsets;
    return this.#read(async (records, meta) => {
      const counts = await readChanges(meta);
      for (const state of Object.keys(counts) as State[]) {
        offsets[state] ??= (await resultOf(records.index("state").count(state))) - counts[state];
        counts[state] += offsets[state];
      }
      return {...counts, bytes: await resultOf(meta.get("bytes"))};
    });
  }

  async asSender(signal: AbortSignal, action: () => Promise<void>): Promise<void> {
    await navigator.locks.request(this.#db.name, {signal}, action);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#channel.close();
    this.#db.close();
  }

  #read<T>(action: Action<T>): Promise<T> {
    return this.#transact("readonly", "relaxed", action);
  }

  async #write<T>(durability: IDBTransactionDurability, action: Action<T>): Promise<T> {
    const result = await this.#transact("readwrite", durability, action);
    if (!this.#isClosed) this.#channel.postMessage("counted");
    return result;
  }

  /** Resolves when the transaction is committed. A request can succeed although the commit fails. */
  async #transact<T>(mode: IDBTransactionMode, durability: IDBTransactionDurability, action: Action<T>): Promise<T> {
    try {
      const transaction = this.#db.transaction(["records", "meta"], mode, {durability});
      const committed = new Promise((resolve, reject) => {
        transaction.oncomplete = resolve;
        transaction.onabort = () => reject(transaction.error);
      });
      const [result] = await Promise.all([action(transaction.objectStore("records"), transaction.objectStore("meta")), committed]);
      return result;
    } catch (e) {
      throw toStoreError(this.#db.name, e);
    }
  }
}

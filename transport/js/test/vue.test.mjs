// Vue wraps the objects in ref, reactive, data() and Pinia in proxies.
import assert from "node:assert/strict";
import {join} from "node:path";
import {test} from "node:test";
import {reactive, ref} from "vue";
import {KleeblattChatTransport} from "../kleeblatt-ai.js";
import {openOutbox} from "../kleeblatt-outbox.js";
import {sync} from "../kleeblatt-sync.js";
import {open, temporaryDir, tokenFor, uniqueUri, until} from "./helpers.mjs";

/** @type {Record<string, <T>(value: T) => T>} */
const wrappers = {ref: (value) => ref(value).value, reactive: (value) => /** @type {any} */ (reactive({value}).value)};

for (const [name, wrap] of Object.entries(wrappers)) {
  test(`a session and its handles work inside ${name}`, {timeout: 60_000}, async (t) => {
    const session = wrap(await open(t, {auth: wrap({ticket: tokenFor("ann")})}));
    const uri = uniqueUri();

    const subscription = wrap(session.subscribe(uri));
    await subscription.ready;
    await session.publish(uri, wrap([{a: [1]}]), wrap({excludeMe: false}));
    assert.deepEqual((await subscription[Symbol.asyncIterator]().next()).value.args, [{a: [1]}]);
    await subscription.unsubscribe();

    const room = wrap(await session.presence(uri, () => {}));
    await room.update(wrap({typing: true}));
    await until(() => room.members[0]?.state.typing);
    await room.leave();

    const synced = wrap(sync(session, uri, {load: async () => ({state: 7})}));
    await until(() => synced.current.state === 7);
    synced.close();

    const record = Promise.withResolvers();
    const registration = wrap(await session.register(uri, ({args}) => record.resolve(args[0])));
    const outbox = wrap(await openOutbox(session, uri, {user: "ann", file: join(temporaryDir(t), "outbox.db")}));
    await outbox.send(wrap({a: 1}));
    assert.deepEqual(await record.promise, {a: 1});
    await outbox.close();
    await registration.unregister();

    async function* count() {
      yield 1;
    }
    const resumable = wrap(await session.register(uri, count, {resumable: true}));

    const items = [];
    for await (const item of wrap(await session.stream(uri))) items.push(item);
    assert.deepEqual(items, [1]);
    await resumable.unregister();

    const transport = wrap(new KleeblattChatTransport({session, procedure: uri}));
    assert.equal(await transport.reconnectToStream({chatId: uri}), null);
    await session.close();
  });
}

// Every login method of the client, against a real node.
import assert from "node:assert/strict";
import {readFileSync} from "node:fs";
import {test} from "node:test";
import {connect} from "../../kleeblatt.js";
import {startCluster} from "../../kleeblatt-testing.js";
import {binary} from "../environment.mjs";
import {until} from "../wait.mjs";

const {url} = await startCluster({binary, config: new URL("auth.yaml", import.meta.url)});
const key = "4d57d97a68f555696620a6d849c0ce582568518d729eb753dc7c732de2804510";
const joe = {authid: "joe", ticket: "ticket1"};

/** @type {[title: string, user: {authid?: string}, method: string, right: unknown, wrong: unknown][]} */
const logins = [
  ["ticket", {authid: "joe"}, "ticket", "ticket1", "other"],
  ["a ticket that is fetched", {authid: "joe"}, "ticket", async () => "ticket1", async () => "other"],
  ["wampcra, salted", {authid: "joe"}, "wampcra", "secret1", "other"],
  ["wampcra", {authid: "ann"}, "wampcra", "secret2", "other"],
  ["scram", {authid: "eva=1,2"}, "scram", "pencil", "other"],
  ["cryptosign", {authid: "joe"}, "cryptosign", key, `00${key.slice(2)}`],
  ["cryptosign by the key alone", {}, "cryptosign", key, `00${key.slice(2)}`],
];

/** Connects, and returns the details of the session. */
async function logIn(auth, serializer) {
  const session = await connect(url, {serializer, auth});
  await session.close();
  return session.details;
}

for (const serializer of ["json", "msgpack"]) {
  for (const [title, user, method, right, wrong] of logins) {
    test(`${serializer}: ${title}`, async () => {
      const {authid, authmethod} = await logIn({...user, [method]: right}, serializer);
      assert.deepEqual([authid, authmethod.replace("wamp-", "")], [user.authid ?? "joe", method]);
      await assert.rejects(logIn({...user, [method]: wrong}, serializer), {uri: "wamp.error.authentication_denied"});
    });
  }
  test(`${serializer}: anonymous`, async () => {
    const {authid, authmethod} = await logIn(undefined, serializer);
    assert(authid);
    assert.equal(authmethod, "anonymous");
  });
}

test("warns of a name without a secret", async (t) => {
  const {mock} = t.mock.method(console, "warn", (_text) => {});

  await logIn();
  await logIn(joe);
  assert.equal((await logIn({authid: "ann"})).authmethod, "anonymous");

  assert.equal(mock.callCount(), 1);
  assert.match(mock.calls[0].arguments[0], /anonymous, not ann.*secret/);
});

test("the manual's recipe lists earlier and later users", async (t) => {
  const sessions = [await connect(url, {auth: joe}), await connect(url)];
  t.after(() => Promise.all(sessions.map((session) => session.close())));
  const [, recipe] = readFileSync(new URL("../../../../docs/build/presence.md", import.meta.url), "utf8").match(/## Online users.*?```js\n(.*?)```/s);

  const online = await until.constructor("session", `${recipe}; return online`)(sessions[1]);
  assert(online.has("joe"), "the list lacks joe, who logged in earlier");
  assert(!online.has("late"), "the list has a user who has not logged in yet");

  await logIn({authid: "late", ticket: "ticket2"}); // the user stays for resume_grace
  await until(() => online.has("late"));
});

test("errors name the supported methods", async () => {
  await assert.rejects(logIn({authid: "ann", scram: "ink"}), /argon2id13.*pbkdf2/);
  await assert.rejects(logIn({authid: "joe", password: "ink"}), /password.*ticket, wampcra, scram/);
});

test("a page without HTTPS can use only a ticket", async (t) => {
  t.mock.getter(crypto, "subtle", () => undefined);
  await assert.rejects(logIn({authid: "eva=1,2", scram: "pencil"}), /https/);
  assert.equal((await logIn(joe)).authid, "joe");
});

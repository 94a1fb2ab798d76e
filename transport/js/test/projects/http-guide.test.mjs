// Runs the code of docs/start/http-backend.md and docs/start/django.md, with their files in docs/examples. PHP and Django have only one worker.
import assert from "node:assert/strict";
import {readFileSync, writeFileSync} from "node:fs";
import {join} from "node:path";
import {test} from "node:test";
import {SignedOut, uriComponent} from "../../kleeblatt.js";
import {open, until} from "../helpers.mjs";
import {bridgeUrl, freeUrl} from "../http.mjs";
import {authorizerCall, signedRequest} from "../webhooks.mjs";
import {codeBlocks, exampleFile, responds, setUpScript, startNodes} from "./guides.mjs";
import {createProject} from "./helpers.mjs";

const otherSecret = `whsec_${"A".repeat(32)}`;
const backends = [
  {language: "php", guide: "http-backend.md", example: "http-backend", files: ["live.php"], snippets: ["removed.php", "logout.php"], command: 'env -i "$(which php)" -S 127.0.0.1:$PORT index.php'},
  {language: "ruby", guide: "http-backend.md", example: "http-backend", files: ["live.rb"], snippets: ["removed.rb", "logout.rb"], command: "rackup -o 127.0.0.1 -p $PORT"},
  {language: "python", guide: "django.md", example: "django", files: ["rooms/live.py", "rooms/members.py"], snippets: [], command: '"$DJANGO_PYTHON" -m gunicorn --preload --no-control-socket -b 127.0.0.1:$PORT website'},
];
const projects = [];
for (const backend of backends) projects.push({...backend, project: await createProject("http-guide")});

/** Logs in like a browser. @param {string} site @param {string} user */
async function logIn(site, user) {
  const cookie = (await fetch(`${site}/login?user=${user}`)).headers.getSetCookie().map((line) => line.split(";")[0]).join("; ");
  const headers = {cookie, "x-csrftoken": /csrftoken=(\w+)/.exec(cookie)?.[1] ?? ""};

  async function ticket() {
    const response = await fetch(`${site}/api/token`, {headers});
    if (response.status === 401) throw new SignedOut();
    return response.text();
  }

  return {ticket, logOut: () => fetch(`${site}/api/logout`, {method: "POST", headers})};
}

for (const {language, guide, example, files, snippets, command, project} of projects) {
  test(`a backend in ${language}`, {timeout: 300_000}, async (t) => {
    const write = (/** @type {string} */ name, /** @type {string} */ text) => writeFileSync(join(project.directory, name), text);
    const members = [["red", "ann"], ["grün+a.b", "ann"], ["red", "bob"]];
    write("members.json", JSON.stringify(members));

    const site = await freeUrl();
    const setUp = setUpScript(guide, site);
    await project.run("bash", "-ec", setUp);

    // The secrets are as an editor on Windows may leave them, in the middle of a rotation.
    const secret = readFileSync(join(project.directory, "deploy/secrets/http.secret"), "utf8").trim();
    write("deploy/secrets/http.secret", `whsec_${"B".repeat(32)}\r\n${secret}\r\n`);
    for (const name of ["backend.password", "token.secret"]) write(`deploy/secrets/${name}`, `\uFEFFthe ${name}: 100%25 secret, with spaces \r\n`);

    const cluster = await startNodes(t, project.directory);
    const withNodes = (/** @type {string} */ code) => code.replace(/http:\/\/127\.0\.0\.1:808(\d)\b/g, (_, node) => bridgeUrl(cluster.nodes[node]));
    for (const file of files) write(file, withNodes(exampleFile(`${example}/${file}`)));
    for (const [i, file] of snippets.entries()) write(file, withNodes(codeBlocks(guide, language)[i]));

    const server = await project.start(t, ["bash", "-ec", `${withNodes(setUp)} PORT=${new URL(site).port}; ${command}`]);
    const openTab = (/** @type {{ticket: () => Promise<string>}} */ {ticket}) => open(t, {url: cluster.urls[2], auth: {ticket}});
    await server.wait(until(() => responds(site)));

    await t.test("checks the signature, the time and the router's mark", async () => {
      const route = `${site}/api/live`;
      const call = authorizerCall("ann", "app.room.red");
      const unsigned = new Request(route, {method: "POST", body: JSON.stringify(call)});
      for (const request of [unsigned, signedRequest(route, otherSecret, call), signedRequest(route, secret, call, 400)]) {
        assert.equal((await fetch(request)).status, 401);
      }

      const reply = async (/** @type {object} */ body) => (await fetch(signedRequest(route, `${otherSecret} ${secret}`, body))).json();
      const {args: [decision]} = await reply(call);
      assert.equal(decision.allow ?? decision, true);
      assert.equal((await reply({...call, router: undefined})).error, "wamp.error.no_such_procedure");

      for (const [uri, action, match] of [["app.room.blue"], ["app.room.%"], ["app.room.red.a"], ["app.room.red", "publish"], ["app.room.red", "subscribe", "prefix"]]) {
        assert.deepEqual(await reply(authorizerCall("ann", uri, action, match)), {args: [false]}, uri);
      }
    });

    await t.test("denies nothing during an outage", async () => {
      write("members.json", "the database is down");
      assert.equal((await fetch(signedRequest(`${site}/api/live`, secret, authorizerCall("ann", "app.room.red")))).status, 500);
      write("members.json", JSON.stringify(members));
    });

    await t.test("a logout ends all tabs of one device", async () => {
      const [laptop, phone] = [await logIn(site, "ann"), await logIn(site, "ann")];
      const [onPhone, ...tabs] = await Promise.all([phone, laptop, laptop].map(openTab));

      assert((await laptop.logOut()).ok, server.output());
      await until(() => tabs.every(({status}) => status.error instanceof SignedOut));

      await onPhone.subscribe("app.user.ann", () => {});
      assert.equal(onPhone.losses(), 0);
    });

    await t.test("removes one member from one room, also without the first node", async () => {
      /** @type {string[]} */
      const seen = [];
      for (const [room, user] of members) {
        const subscription = await (await openTab(await logIn(site, user))).subscribe(`app.room.${uriComponent(room)}`, ({args}) => void seen.push(`${user} reads: ${args[0]}`));
        void subscription.ended.then(() => seen.push(`${user} loses ${room}`));
      }

      await cluster.nodes[0].kill();
      write("members.json", JSON.stringify(members.slice(1)));
      assert.equal((await fetch(`${site}/removed?user=ann`)).status, 200, server.output());

      await until(() => seen.length >= 2);
      assert.deepEqual(seen.toSorted(), ["ann loses red", "bob reads: ann has left"]);
    });
  });
}

import assert from "node:assert/strict";
import {test} from "node:test";
import {createProject, startBackend} from "./helpers.mjs";

const project = await createProject("next");

for (const bundler of ["turbopack", "webpack"]) {
  test(`Next.js builds with ${bundler}, and connects in route handlers and in the browser`, {timeout: 600_000}, async (t) => {
    await startBackend(t);
    assert.doesNotMatch(await project.run("next", "build", `--${bundler}`), /node_modules\/kleeblatt/, "a warning about the client");
    const site = await project.serve(t, "next", "start", "--hostname", "127.0.0.1", "--port", "0");
    const get = async (/** @type {string} */ path) => (await fetch(site + path)).text();

    assert.equal(await get("/api/node"), "grüß dich, route");
    assert.equal(await get("/api/edge"), "grüß dich, route");
    assert.match(await get("/"), /<p>loading<\/p>/);
    assert.deepEqual(await project.reportOf(t, site), ["grüß dich, page", "function", "function"]);
  });
}

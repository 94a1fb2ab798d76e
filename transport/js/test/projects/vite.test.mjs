import assert from "node:assert/strict";
import {cpSync} from "node:fs";
import {join} from "node:path";
import {test} from "node:test";
import {url} from "../helpers.mjs";
import {createProject, startBackend} from "./helpers.mjs";

const project = await createProject("vite", ["react", "react-dom"]);
cpSync(join(import.meta.dirname, "next/app/page.jsx"), join(project.directory, "page.jsx"));

for (const server of ["dev", "preview"]) {
  test(`a page of vite ${server} connects`, {timeout: 300_000}, async (t) => {
    await startBackend(t);
    if (server === "preview") assert.doesNotMatch(await project.run("vite", "build"), /externalized|doesn't exist at build time/);
    const site = await project.serve(t, "vite", server, "--host", "127.0.0.1", "--port", "0");

    assert.deepEqual(await project.reportOf(t, `${site}/?node=${url}`), ["grüß dich, page", "function", "function"]);
  });
}

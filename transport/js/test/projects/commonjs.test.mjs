import assert from "node:assert/strict";
import {test} from "node:test";
import {createProject, startBackend} from "./helpers.mjs";

const project = await createProject("commonjs", ["@types/node", "@types/react", "ai", "react"]);

for (const module of ["node16", "nodenext", "commonjs"]) {
  test(`a CommonJS backend compiles with --module ${module}, and connects`, async (t) => {
    await startBackend(t);
    await project.run("tsc", "--strict", "--skipLibCheck", "--target", "es2022", "--module", module, "service.ts");

    assert.equal(await project.run("node", "service.js"), "grüß dich, service true\n");
    assert.equal(await project.run("node", "--no-experimental-require-module", "service.js"), "grüß dich, service true\n");
  });
}

// The declarations of the AI SDK do need it.
test("the declarations do not need skipLibCheck", async () => {
  const files = ["outbox", "react", "sync", "testing"].map((name) => `node_modules/kleeblatt/kleeblatt-${name}.d.cts`);
  await project.run("tsc", "--noEmit", "--strict", "--module", "node16", ...files);
});

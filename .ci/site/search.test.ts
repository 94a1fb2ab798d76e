// Searches the site that has just been built. Run it with ".ci/site/run check".
import assert from "node:assert/strict";
import {readFileSync} from "node:fs";
import {test} from "node:test";
import {createSearch} from "./search.ts";

const search = createSearch(JSON.parse(readFileSync("site/search.json", "utf8")).items);

for (const [query, page] of [
  ["How do I renew certificates?", "security/tls.html"],
  ["What if a proxy blocks WebSocket?", "operate/troubleshooting.html"],
  ["How do I log a user out everywhere?", "security/withdrawing-access.html"],
  ["retained event", "build/retained-events.html"],
  ["kuberntes", "operate/docker-kubernetes.html"],
  ["limits.min_read_rate", "reference/configuration.html"],
]) {
  test(`"${query}" finds ${page} among the first three hits`, () => {
    const pages = search(query).map(({location}) => location.split("#")[0]);
    const first = pages.slice(0, 3);
    assert(first.includes(page), `the first hits are ${first.join(", ")}`);
  });
}

test("the pages for contributors are not found", () => {
  const hits = search("simulator architecture").filter(({location}) => location.startsWith("internals/"));
  assert.deepEqual(hits, []);
});

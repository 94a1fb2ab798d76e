// Writes the code of the guide for React, Vue and Svelte to the directory manual, where the tests and the type checker import it.
import {mkdirSync, readFileSync, renameSync, writeFileSync} from "node:fs";
import {join} from "node:path";

const filesByHeading = {"Set-up": "setup.tsx", "TanStack Query": "tanstack.ts", Vue: "vue.ts", Svelte: "svelte.ts"};

const sections = readFileSync(join(import.meta.dirname, "../../../../docs/clients/react.md"), "utf8").split(/\n###? /);
const directory = join(import.meta.dirname, "manual");
mkdirSync(directory, {recursive: true});

for (const [heading, file] of Object.entries(filesByHeading)) {
  const section = sections.find((text) => text.startsWith(`${heading}\n`));
  if (!section) throw new Error(`docs/clients/react.md lacks the heading "${heading}"`);

  // The tests and the type checker may run at the same time, so neither must see half a file.
  const temporary = join(directory, `${process.pid}.tmp`);
  writeFileSync(temporary, Array.from(section.matchAll(/^```tsx?\n(.*?)^```/gms), ([, code]) => code).join(""));
  renameSync(temporary, join(directory, file));
}

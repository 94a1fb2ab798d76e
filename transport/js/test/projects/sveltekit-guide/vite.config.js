import {sveltekit} from "@sveltejs/kit/vite";

export default {
  plugins: [sveltekit({compilerOptions: {runes: true}})],
  // The test installs the dependencies in the parent directory.
  server: {fs: {allow: [".."]}},
};

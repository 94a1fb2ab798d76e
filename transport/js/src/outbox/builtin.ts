// The source is compiled without the types of Node.js, because most of it runs in browsers too.
declare const process: {getBuiltinModule?(name: string): any} | undefined;

/** Returns a module of Node.js. Unlike an import, this does not make bundlers look for it. */
export function builtin(name: string): any {
  return typeof process === "undefined" ? undefined : process.getBuiltinModule?.(name);
}

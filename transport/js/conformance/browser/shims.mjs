// Stands in for the adapter's imports that only work in Node.js. The import map of frame.html selects it.
import {openOutbox as openWithOptions} from "../../kleeblatt-outbox.js";

/** Opens an outbox in IndexedDB instead of a file. @type {typeof openWithOptions} */
export const openOutbox = (session, procedure, options) => openWithOptions(session, procedure, {...options, file: undefined});

/** @param {string[]} parts */
export const join = (...parts) => parts.join("/");

/** Yields the lines of the frame's input. @param {{input: ReadableStreamDefaultReader<string>}} options */
export async function* createInterface({input}) {
  for (;;) yield (await input.read()).value;
}

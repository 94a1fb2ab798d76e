import type {Session} from "kleeblatt";
import {sync} from "kleeblatt/sync";
import * as Y from "yjs";
import * as view from "./view.ts";

export function shareDocument(session: Session, room: string, doc: Y.Doc) {
  const uri = `app.room.${room}.document`;
  const unsaved: Uint8Array[] = [];

  function receive(update: Uint8Array) {
    try {
      Y.applyUpdate(doc, update, "remote");
    } catch (error) {
      // Otherwise one malformed update would make every later load fail.
      console.warn("skipped an update that Yjs cannot read", error);
    }
  }

  // The content is in doc, so the synced state is only the version that doc has reached.
  const synced = sync<number>(session, uri, {
    async load({signal}) {
      const {version, updates} = await session.call(`${uri}.load`, [], {idempotent: true, signal});
      for (const update of updates) receive(update);
      return {version, state: version};
    },
    apply(version, {args: [update]}) {
      receive(update);
      return version + 1;
    },
  });

  function compact() {
    const {status, state: version} = synced.current;
    if (status !== "live") return;
    const snapshot = Y.encodeStateAsUpdate(doc);
    session.call(`${uri}.compact`, [version, snapshot], {timeout: 30_000}).catch(console.warn);
  }

  async function save() {
    view.showSaving(true);
    while (unsaved.length > 0) {
      const count = unsaved.length;
      try {
        const options = {idempotent: true, timeout: 10_000};
        const isLogLong = await session.call(`${uri}.append`, [Y.mergeUpdates(unsaved)], options);
        unsaved.splice(0, count);
        if (isLogLong && unsaved.length === 0) compact();
      } catch (error) {
        console.warn("cannot save the document", error);
        if (session.status.state === "closed") return;
        await new Promise((resolve) => setTimeout(resolve, 1000));
      }
    }
    view.showSaving(false);
  }

  function send(update: Uint8Array) {
    unsaved.push(update);
    if (unsaved.length === 1) save();
  }

  const hasEarlyEdits = Y.decodeStateVector(Y.encodeStateVector(doc)).size > 0;
  if (hasEarlyEdits) send(Y.encodeStateAsUpdate(doc));
  doc.on("update", (update, origin) => origin !== "remote" && send(update));
  addEventListener("beforeunload", (event) => unsaved.length > 0 && event.preventDefault());
}

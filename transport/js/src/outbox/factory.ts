// Chooses the IDBFactory through which a page opens its databases.
//
// WebKit serves IndexedDB from its network process. When that process has ended, every open fails
// with UnknownError in the documents that have used it, but not in a new frame.

export interface Factory {
  indexedDB: IDBFactory;
  /** Aborts when the factory's frame is removed. Its requests and transactions then never end. */
  removed: AbortSignal;
}

interface Frame extends Factory {
  remove(): void;
}

/** The hidden frame that all outboxes of this page share, once the document's own factory has failed. */
let frame: Frame | undefined;

/** Runs `open`, and once more with the factory of a new frame if it fails as in WebKit. */
export async function withFactory<T>(open: (factory: Factory) => Promise<T>): Promise<T> {
  const used = frame;
  try {
    return await open(used ?? {indexedDB, removed: new AbortController().signal});
  } catch (e: any) {
    if (e?.name !== "UnknownError" || !globalThis.document) throw e;
  }

  // Another outbox may have replaced the frame meanwhile, and is using the new one.
  if (frame === used) frame?.remove();
  frame ??= addFrame();
  return open(frame);
}

function addFrame(): Frame {
  const element = document.createElement("iframe");
  element.style.display = "none";
  document.documentElement.append(element);

  const controller = new AbortController();
  const forget = () => {
    if (frame?.removed === controller.signal) frame = undefined;
    controller.abort(new DOMException("its frame was removed", "UnknownError"));
  };
  const remove = () => {
    forget();
    element.remove();
  };

  // The application may remove elements that it does not know.
  const {contentWindow} = element;
  contentWindow!.addEventListener("pagehide", ({persisted}) => persisted || forget());
  return {indexedDB: contentWindow!.indexedDB, removed: controller.signal, remove};
}

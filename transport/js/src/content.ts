// Refuses the values whose content the serializers cannot see, such as a Map or a Blob.

export function refuseLoss(type: string): never {
  throw new TypeError(
    `a value of type ${type} loses its content when it is sent: ` +
      "convert it to a plain object, an array, a string or a Uint8Array",
  );
}

/** Returns the built-in type of an object, also if it comes from another realm. */
function tagOf(object: object): string {
  return Object.prototype.toString.call(object).slice(8, -1);
}

export function isBoxed(object: object): boolean {
  return object.constructor !== Object && /^(Number|String|Boolean)$/.test(tagOf(object));
}

/** A class with getters keeps its state in private fields. */
function hasGetters(object: object): boolean {
  const prototype = Object.getPrototypeOf(object);
  if (!prototype || !Object.getPrototypeOf(prototype)) return false;
  return Object.values(Object.getOwnPropertyDescriptors(prototype)).some(({get}) => get) || hasGetters(prototype);
}

/** Checks an object that is about to be encoded as its enumerable properties. */
export function checkContent(object: object): void {
  if (object.constructor === Object && !(Symbol.toStringTag in object)) return;

  const tag = tagOf(object);
  const isLost = Object.keys(object).length
    ? /^(Map|Set|Error|Blob|File|Promise)$/.test(tag)
    : tag !== "Object" || Symbol.iterator in object || hasGetters(object);
  if (isLost && !isBoxed(object)) refuseLoss(tag === "Object" ? object.constructor?.name : tag);
}

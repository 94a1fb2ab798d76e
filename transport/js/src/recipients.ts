import type {Dict} from "./protocol.ts";

const resemblesFilter = /^(el+[ie]g|exclud)/i;
const knownOption = /^(eligible|exclude)(_authid|_authrole)?$|^exclude(_m|M)e$/;

/**
 * Rejects the options of a publication if the router would ignore a recipient filter, and send the event to all
 * subscribers. `toWireName` converts a name to the spelling in which it is sent.
 */
export function checkRecipients(options?: Dict | null, toWireName = (name: string) => name): void {
  for (const name in options) {
    if (!resemblesFilter.test(name)) continue;
    if (!knownOption.test(toWireName(name))) {
      throw new TypeError(`${name} is not a recipient filter: use eligible or exclude, or add _authid or _authrole`);
    }

    const value = options[name];
    if (name.startsWith("eligible") && !Array.isArray(value?.toJSON?.() ?? value)) {
      throw new TypeError(`${name} must be an array: pass [] for no subscriber, or omit the option for all`);
    }
  }
}

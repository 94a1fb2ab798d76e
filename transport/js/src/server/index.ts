// The entry point kleeblatt/server.

import type * as api from "../../kleeblatt-server.js";
import {Bridge} from "./bridge.ts";
import {createHandler} from "./handler.ts";
import {checkKeys} from "./settings.ts";
import {signToken} from "./signatures.ts";

export {BridgeError} from "./errors.ts";
export {PublishAllError} from "./lists.ts";

export const createBackend: typeof api.createBackend = (settings) => {
  checkKeys("createBackend", settings, [
    "url",
    "authid",
    "password",
    "tokenSecret",
    "issuer",
    "audience",
    "httpSecret",
    "realm",
  ]);
  const bridge = new Bridge(settings);
  return {
    token: (user, options = {}) => signToken(settings, user, options),
    publish: (topic, args = [], options = {}) => bridge.publish(topic, args, options),
    publishAll: (publications, options = {}) => bridge.publishAll(publications, options),
    call: (procedure, args = [], options = {}) => bridge.call(procedure, args, options),
    recheck: (user, options = {}) => bridge.recheck(user, options),
    handler: (options) => createHandler(settings, options as api.HandlerOptions),
  };
};

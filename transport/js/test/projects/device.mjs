// Runs a React Native bundle in a context of Node.js that has only the globals of Hermes. React Native's own JavaScript adds
// WebSocket, URL, AbortController and the others. This file stands in for the native code below it.
import assert from "node:assert/strict";
import {randomBytes} from "node:crypto";
import {createContext, runInContext} from "node:vm";
import {WebSocket} from "ws";

/** Returns the native half of WebSocket, which exchanges binary messages as base64. @param {(type: string, event: object) => void} emit */
function webSocketModule(emit) {
  /** @type {WebSocket[]} */
  const sockets = [];
  return {
    /** @param {string} url @param {string[]} protocols @param {object} _options @param {number} id */
    connect(url, protocols, _options, id) {
      // Android and iOS send the server's own origin.
      const socket = new WebSocket(url, [...protocols], {origin: new URL(url.replace("ws", "http")).origin});
      sockets[id] = socket;

      socket.on("open", () => emit("websocketOpen", {id, protocol: socket.protocol}));
      socket.on("message", (data, isBinary) => emit("websocketMessage", {id, type: isBinary ? "binary" : "text", data: data.toString(isBinary ? "base64" : "utf8")}));
      socket.on("close", (code, reason) => emit("websocketClosed", {id, code, reason: `${reason}`}));
      socket.on("error", ({message}) => emit("websocketFailed", {id, message}));
    },
    send: (/** @type {string} */ text, /** @type {number} */ id) => sockets[id].send(text),
    sendBinary: (/** @type {string} */ base64, /** @type {number} */ id) => sockets[id].send(Buffer.from(base64, "base64")),
    close: (/** @type {number} */ code, /** @type {string} */ reason, /** @type {number} */ id) => sockets[id].close(code, reason),
  };
}

/** Starts an application, and returns a function that evaluates code in it. @param {string} bundle */
export function startDevice(bundle) {
  /** @type {Record<string, object>} */
  const nativeModules = {
    WebSocketModule: webSocketModule((type, event) => evaluate("__rctDeviceEventEmitter").emit(type, event)),
    RNGetRandomValues: {getRandomBase64: (/** @type {number} */ bytes) => randomBytes(bytes).toString("base64")},
    ExceptionsManager: {reportException: (/** @type {{message: string}} */ {message}) => assert.fail(message)},
    NativeReactNativeFeatureFlagsCxx: new Proxy({}, {get: () => () => undefined}),
    PlatformConstants: {getConstants: () => ({})},
    NativeMicrotasksCxx: {queueMicrotask},
    NativePerformanceCxx: {now: () => performance.now(), timeOrigin: () => performance.timeOrigin},
  };

  const hermes = {TextEncoder, TextDecoder, atob, btoa, HermesInternal: {hasPromise: () => true}};
  const context = createContext({
    ...hermes,
    setTimeout,
    clearTimeout,
    setInterval,
    clearInterval,
    RN$Bridgeless: true,
    RN$registerCallableModule() {},
    nativeLoggingHook: (/** @type {string} */ text) => console.log(text),
    nativeModuleProxy: nativeModules,
  });

  const evaluate = (/** @type {string} */ code) => runInContext(code, context);
  evaluate(bundle);
  return evaluate;
}

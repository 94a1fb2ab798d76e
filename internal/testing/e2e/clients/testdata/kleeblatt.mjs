// Our own client, from transport/js, under the names that scenarios.mjs uses.
import {connect, Result, WampError} from "./kleeblatt/kleeblatt.js";

export async function open(url, serializer) {
  const session = await connect(url, {serializer});
  return {
    subscribe: async (topic, match, handler) => {
      const s = await session.subscribe(topic, ({args, kwargs, topic}) => handler({args, kwargs, name: topic}), {match});
      return () => s.unsubscribe();
    },
    publish: (topic, args, kwargs) => session.publish(topic, args, {kwargs, acknowledge: true}),
    register: async (procedure, options, handler) => {
      const answer = async ({args, kwargs, procedure, progress}) => {
        const out = await handler({args, kwargs, name: procedure}, progress);
        if (out.error) throw new WampError(out.error, out.args);
        return new Result(out.args, out.kwargs);
      };
      const r = await session.register(procedure, answer, options).catch((e) => Promise.reject({error: e.uri}));
      return () => r.unregister();
    },
    call: (procedure, args, kwargs, onprogress) => {
      const stop = new AbortController();
      const outcome = (v) => (v instanceof Result ? v : {args: v === undefined ? [] : [v], kwargs: {}});
      const options = {kwargs, signal: stop.signal, onprogress: onprogress && ((v) => onprogress(outcome(v)))};
      return {answer: session.call(procedure, args, options).then(outcome), cancel: () => stop.abort(new WampError("wamp.error.canceled"))};
    },
    close: () => session.close(),
  };
}

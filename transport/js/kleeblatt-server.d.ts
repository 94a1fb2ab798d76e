// The side of a backend that holds no connection to a node. It needs only fetch and Web Crypto. Never import it in a page.

/** Opens no connection. Each setting is checked when it is used, so a build needs no secrets. */
export function createBackend(options: BackendOptions): Backend;

/** The defaults match the configuration that `kleeblatt init` writes. */
export interface BackendOptions {
  /** The HTTP URL of a node or of the proxy, without `/publish`. With a list, a request that had no effect goes to the next URL. */
  url?: string | readonly string[] | undefined;
  /** The backend's user at the bridge. The default is "backend". */
  authid?: string | undefined;
  /** That user's password, from secrets/backend.password. */
  password?: string | undefined;
  /** Signs users' tokens with HS256, from secrets/token.secret. */
  tokenSecret?: string | undefined;
  /** The `iss` claim. The default is "app". */
  issuer?: string | undefined;
  /** The `aud` claim. The default is "kleeblatt". */
  audience?: string | undefined;
  /** Verifies the router's requests, from secrets/http.secret. Separate several with white space. */
  httpSecret?: string | undefined;
  /** Restricts tokens, requests and the handler to one realm. By default, requests go to the bridge's realm. */
  realm?: string | undefined;
}

export interface Backend {
  /** Signs a token with which the user logs in. A numeric id becomes a string. */
  token(user: UserId, options?: TokenOptions): Promise<string>;
  /** Resolves when a node has accepted the event. It rejects with a BridgeError. */
  publish(topic: string, args?: unknown[], options?: RequestOptions): Promise<Published>;
  /**
   * Publishes any number of events in order, with as few requests as possible. `timeout` applies to each request. It checks all
   * events before it sends any, and rejects with a PublishAllError unless a node has accepted all.
   */
  publishAll(publications: readonly Publication[], options?: Pick<RequestOptions, "timeout">): Promise<Published[]>;
  /** Resolves with a single result as it is, and with anything more as a `Result`. It rejects with a BridgeError. */
  call<T = any>(procedure: string, args?: unknown[], options?: RequestOptions): Promise<T>;
  /**
   * Makes all nodes authorize the user's subscriptions and registrations again. Call it after the commit. It rejects with a
   * BridgeError if a node stays unconfirmed. It cannot withdraw a right that is in the user's token.
   */
  recheck(user: UserId, options?: Pick<RequestOptions, "timeout"> | RecheckOptions): Promise<void>;
  /** Returns the function that serves the URL of `http_procedures`. */
  handler<Patterns>(options: HandlerOptions<Patterns>): (request: Request) => Promise<Response>;
}

export type UserId = string | number | bigint;

export interface TokenOptions {
  /** Further claims. They may include `jti`, but none of the other claims that `token` sets. */
  claims?: Record<string, unknown>;
  /** The lifetime in seconds. The default is 900. */
  expiresIn?: number;
}

export interface RequestOptions {
  kwargs?: Record<string, unknown>;
  /** The WAMP options of PUBLISH or CALL, such as `{retain: true}`. */
  options?: Record<string, unknown>;
  /** Milliseconds for all attempts together. The default is 5,000. */
  timeout?: number;
}

export interface Publication extends Omit<RequestOptions, "timeout"> {
  topic: string;
  args?: unknown[];
}

export interface Published {
  id: number;
  /** Why a history of the topic has not recorded the event. */
  not_recorded?: string;
}

export interface RecheckOptions extends Pick<RequestOptions, "timeout"> {
  /**
   * By default, `recheck` resolves when every node has applied the decisions, for which the nodes call your backend. It retries
   * until `timeout`. With false, the cluster finishes it later, and the user gets events until then.
   */
  wait?: boolean;
}

/** A request to the bridge has failed. This is not a WampError, so a procedure does not pass it on to its caller. */
export class BridgeError extends Error {
  protected constructor();
  name: "BridgeError";
  /** After the URIs that end in timeout, network_failure and may_have_run, the request may have taken effect. */
  uri: string;
  /** The status of the response, if there was one. */
  status: number | undefined;
  args: any[];
  /** After an incomplete recheck, `unconfirmed` lists the nodes of the latest result. */
  kwargs: Record<string, any>;
}

/** Not all events of `publishAll` were published. `uri` is that of the first event in doubt, or else of the first failure. */
export class PublishAllError extends BridgeError {
  private constructor();
  /** The result or the error of each event, in the order of the list. */
  results: (Published | BridgeError)[];
  /** The indexes of the events that a node has accepted. */
  published: number[];
  /** The indexes of the events that were refused or not sent. Sending them again causes no duplicate. */
  notPublished: number[];
  /** The indexes of the events that may have been published. */
  inDoubt: number[];
}

export interface HandlerOptions<Patterns = Record<string, unknown>> {
  /**
   * The authorizer. A key is a URI in which `:name` matches one component. A function allows only an exact subscription. Among the
   * entries that name the action, the most specific one decides. Everything else is denied.
   */
  allow?: {[Pattern in keyof Patterns]: Check<Params<Pattern>> | Entry<Params<Pattern>>};
  /** The procedures that clients call, by their whole URI. Throw a WampError to send the caller an error. */
  procedures?: Record<string, (call: Call) => unknown>;
  /** The authenticator. Return null to reject the client. */
  authenticate?: (login: Login) => Identity | null | PromiseLike<Identity | null>;
  /** Passes a login with an empty ticket to `authenticate`, where `details.ticket` is then undefined. By default, it is denied. */
  allowEmptyTicket?: boolean;
  /** Gets the cause of each response with status 500. The default is `console.error`. */
  onerror?: (error: unknown) => void;
}

type Names<Pattern> = Pattern extends `${infer Head}.${infer Tail}`
  ? Names<Head> | Names<Tail>
  : Pattern extends `:${infer Name}`
    ? Name
    : never;

/** The percent-decoded components of a URI. The client chooses them. */
export type Params<Pattern> = Record<string extends Pattern ? string : Names<Pattern>, string>;

export type Action = "subscribe" | "publish" | "call" | "register";

/** Only `true` grants. An exception is a failure of the backend, which neither grants nor withdraws anything. */
export type Check<P = Record<string, string>> = (
  user: string,
  params: P,
  access: Access,
) => boolean | PromiseLike<boolean>;

export interface Entry<P = Record<string, string>> extends Partial<Record<Action, Check<P>>> {
  /** "prefix" also covers the URIs below the key, and the patterns that match only such URIs. */
  match?: "exact" | "prefix";
  /** Reveals the user to subscribers and callees. */
  disclose?: boolean;
  /** Lets the node reuse a grant until the authorizer's `cache` time has passed, or until a recheck. Denials are never cached. */
  cache?: boolean;
}

/** The request that a check decides about. */
export interface Access {
  realm: string;
  authrole: string;
  claims: Record<string, any>;
  uri: string;
  action: Action;
  match: "exact" | "prefix" | "wildcard";
}

export interface Call {
  realm: string;
  procedure: string;
  args: any[];
  kwargs: Record<string, any>;
  /** It is null unless the caller is disclosed. */
  caller: {session: number; authid: string; authrole: string} | null;
  /** The call's `x_` options, such as `x_key`, the key of an outbox's record. The caller chooses them. */
  details?: Record<string, any>;
  /** The signal of the HTTP request. The router aborts the request when the call is canceled. */
  signal: AbortSignal;
}

export interface Login {
  realm: string;
  /** The name that the client claims. */
  authid: string;
  /** Has `authmethod`. Check it, because only the method "ticket" has a `ticket`. */
  details: Record<string, any>;
}

/** Challenge-response methods also need the user's credentials in it. */
export interface Identity {
  role: string;
  authid?: string;
  claims?: Record<string, unknown>;
  [credential: string]: unknown;
}

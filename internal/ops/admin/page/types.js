// The responses of the admin port, for the type checker. The Go types in internal/ops/admin document the fields.

/**
 * @typedef {{name: string, about?: string, severity: string, since: string, text: string, remedy: string, lasts: string}} Alarm
 * @typedef {{name: string, state: string, label: string, lasts: string, sessions: number, apart: string[], link: string,
 *   via: string, rtt_us: number, traffic: number, lost: number, missed: boolean, zone?: string}} Member
 * @typedef {{name: string, evaluated: number, average_us: number, refused: number, dropped: number, changed: number, failed: number}} Plugin
 * @typedef {{node: string, version: string, uptime: string, token: boolean, grade: string, summary: string, about: string, alarms: Alarm[],
 *   nodes: Member[], plugins: Plugin[], obstacles?: {text: string, remedy: string}[]}} Status
 * @typedef {{at: number, events: number, calls: number, failed: number, p99_ms: number, dropped: number, sessions: number, memory: number}} Point
 * @typedef {{at: number, kind: string, text: string}} TimelineEvent
 * @typedef {{time: string, node: string, kind: string, text: string, realm?: string, authid?: string, agent?: string, uri?: string, error?: string,
 *   receivers?: {sent: number, withheld: number, exact: boolean}, payload?: string, result?: string}} TailLine
 * @typedef {{points: Point[], events: TimelineEvent[]}} Timeline
 *
 * @typedef {{sessions: number, publications_per_s: number, deliveries_per_s: number, calls_per_s: number, errors_per_s: number,
 *   denials_per_s: number, dropped_per_s: number}} Rates
 * @typedef {Rates & {name: string, missing: string}} NodeTraffic
 * @typedef {{at: string, window_seconds: number, shortest_window_seconds: number, nodes: NodeTraffic[], total: Rates}} Summary
 * @typedef {{id: string, node: string, authid: string, agent?: string}} SessionRef
 * @typedef {{at: string, uri: string, text: string, caller: SessionRef, callee?: SessionRef}} LatestError
 * @typedef {{kind: string, text: string, realm: string, uri: string, session: string, ordinary?: boolean, latest_error?: LatestError}} Finding
 * @typedef {{realm: string, uri: string, calls_per_s: number, errors_per_s: number, timeouts_per_s: number,
 *   errors: {uri: string, per_s: number}[], p50_ms: number, p99_ms: number, callees: number, in_flight: number, estimated: boolean,
 *   by_callee?: (SessionRef & {calls: number, failed: number, mean_ms: number})[], latest_error?: LatestError}} Procedure
 * @typedef {{realm: string, uri: string, publications_per_s: number, deliveries_per_s: number, bytes_per_s: number,
 *   subscribers: number, estimated: boolean, last_publisher?: SessionRef}} Topic
 * @typedef {{members: number, histories: {topic: string, match: string, events: number, bytes: number, incomplete?: boolean}[],
 *   retained?: {timestamp: string, expires?: string, size: number, filtered?: boolean, args?: unknown, kwargs?: unknown}}} TopicDetail
 * @typedef {{id: string, node: string, realm: string, authid: string, authrole: string, agent?: string, queue_bytes: number,
 *   messages_in_per_s?: number, messages_out_per_s?: number, bytes_in_per_s?: number, bytes_out_per_s?: number,
 *   slow?: boolean, closed?: boolean, dropped?: number, denials?: number, estimated?: boolean}} Session
 * @typedef {{name: string, sessions: number, publications_per_s: number, deliveries_per_s: number, calls_per_s: number, errors_per_s: number}} Realm
 * @typedef {Summary & {findings: Finding[], procedures: Procedure[], topics: Topic[], sessions: Session[], realms: Realm[],
 *   more_procedures: boolean, more_topics: boolean}} Traffic
 *
 * @typedef {{sessions: {session: number, authid: string, authrole: string, agent?: string, realm: string, node: string, queue: number}[],
 *   more: boolean, missing?: string}} SessionList
 * @typedef {{id: string, node: string, realm: string, authid: string, authrole: string, peer: string, transport: string, serializer: string,
 *   since: string, subscriptions: {uri: string, match: string}[], registrations: {uri: string, match: string, invoke: string}[],
 *   subscriptions_total: number, registrations_total: number, agent?: string, old_secret?: boolean, token?: {issuer: string, expires: string},
 *   denials: {at: string, action: string, uri: string, match: string, rule: string, count: number}[]}} SessionDetail
 *
 * @typedef {{session: number, authid?: string, authrole?: string, node?: string, state?: string, why?: string}} Receiver
 * @typedef {{node: string, state?: string, sessions?: Receiver[], sessions_total?: number}} Subscribers
 * @typedef {{match: string, topic: string, sessions: Receiver[], sessions_total: number, nodes: Subscribers[]}} Subscription
 * @typedef {{session?: string, node?: string, authid?: string, verdict: string, text: string, notes?: string[]}} Verdict
 * @typedef {{node: string, publication?: Subscription[], call?: {procedure: string, match: string, callees?: Receiver[], why?: string} | null,
 *   verdicts?: Verdict[], more?: boolean, missing?: {node: string, reason: string}[]}} Explanation
 */
export {};

package wamp

// Error URIs (basic/uri_reference.md, advanced/uris.md). Their comments are published in
// docs/reference/errors.md.
const (
	// ErrAuthenticationDenied means that the credentials are wrong, the user is unknown, a JSON Web
	// Token was rejected, or HELLO lacks the authid that the method needs. A wrong secret and an
	// unknown user get the same response.
	//
	// Remedy: Check the authid and the secret. For a token, the node's log has the reason.
	ErrAuthenticationDenied = "wamp.error.authentication_denied"

	// ErrAuthenticationFailed means that the node could not check the credentials. The
	// authenticator is not registered or did not respond, the authentication details in HELLO are
	// malformed or too long, or the client requested a channel binding that is not available.
	//
	// Remedy: If the message names the authenticator, make sure that it is running and reconnect.
	// Otherwise correct the client's HELLO.
	ErrAuthenticationFailed = "wamp.error.authentication_failed"

	// ErrAuthenticationRequired means that the client offered no authentication method, and the
	// node does not accept anonymous clients.
	//
	// Remedy: Send `authmethods` and `authid` in HELLO, or set `anonymous` in the node's
	// configuration.
	ErrAuthenticationRequired = "wamp.error.authentication_required"

	// ErrAuthorizationFailed means that the role's authorizer returned no decision, for example
	// because it is not registered or timed out. The request was not executed.
	//
	// Remedy: Make sure that the authorizer is running, then retry.
	ErrAuthorizationFailed = "wamp.error.authorization_failed"

	// ErrRevoked means that `kleeblatt.user.revoke` or `kleeblatt.token.revoke` has revoked the
	// client's user or token. It is the reason in GOODBYE for an open session, and in ABORT for a
	// login. It also refuses a token that was issued before the cluster started without its earlier
	// revocations. A node that is mounted in a Go application sends it if the user is not logged
	// in.
	//
	// Remedy: Get a new token or cookie. Do not retry with the same one.
	ErrRevoked = "kleeblatt.error.revoked"

	// ErrCanceled means that the caller canceled the call, the callee disconnected, the callee's
	// node became unreachable, an HTTP backend failed, or the caller read its progressive results
	// too slowly. The call may have run.
	//
	// Remedy: Retry only if the procedure is safe to run twice.
	ErrCanceled = "wamp.error.canceled"

	// ErrFeatureNotSupported means that the call needs progressive invocations or payload passthru
	// mode, and the other party did not announce that feature. Meta procedures support neither.
	//
	// Remedy: Announce the feature in the HELLO of both clients, or call without the option.
	ErrFeatureNotSupported = "wamp.error.feature_not_supported"

	// ErrHistoryUnavailable means that `wamp.subscription.get_events` was called with Crossbar's
	// positional limit, and the subscription has no history.
	//
	// Remedy: Add an entry that matches the realm and the topic to the setting `history`.
	ErrHistoryUnavailable = "wamp.error.history_unavailable"

	// ErrInvalidArgument means that an option or an argument of a meta procedure has an invalid
	// value, or the receiver's serializer cannot represent the payload of a call or result. Plugins
	// also use it by default when they reject a message.
	//
	// Remedy: Correct the value that the message names.
	ErrInvalidArgument = "wamp.error.invalid_argument"

	// ErrInvalidURI means that a topic, procedure or realm name is not a valid URI, or a client
	// tried to publish or register under the reserved prefixes `wamp.` and `kleeblatt.`.
	//
	// Remedy: Use non-empty components separated by dots, without white space or `#`. A realm with
	// `strict_uri` allows only `a-z`, `0-9` and `_`.
	ErrInvalidURI = "wamp.error.invalid_uri"

	// ErrNetworkFailure means that the HTTP bridge lost its session during a request, or the
	// JavaScript client could not reach a node.
	//
	// Remedy: Check the URLs and the network. If the node rejected the connection, its log has the
	// reason. A request to the bridge may have been executed.
	ErrNetworkFailure = "wamp.error.network_failure"

	// ErrNoAvailableCallee means that every callee that the router tried responded with
	// `wamp.error.unavailable`.
	//
	// Remedy: Retry later, or add callees to the shared registration.
	ErrNoAvailableCallee = "wamp.error.no_available_callee"

	// ErrNoMatchingAuthMethod means that the realm accepts none of the `authmethods` in HELLO.
	//
	// Remedy: Offer a method for which the node has users, token keys or an authenticator.
	ErrNoMatchingAuthMethod = "wamp.error.no_matching_auth_method"

	// ErrNoSuchProcedure means that the node knows no reachable callee for the procedure.
	//
	// Remedy: Check the URI and the realm, and that the callee is connected. `kleeblatt explain
	// URI` shows how the node routes the call. If the call directly follows a registration in
	// another region, register with `x_barrier`.
	ErrNoSuchProcedure = "wamp.error.no_such_procedure"

	// ErrNoSuchRealm means that the node does not serve the realm, or templates have already
	// created `limits.realms` realms.
	//
	// Remedy: Check the name, which is case-sensitive. Add the realm to the configuration or raise
	// the limit.
	ErrNoSuchRealm = "wamp.error.no_such_realm"

	// ErrNoSuchRegistration means that the session does not hold the registration in UNREGISTER, or
	// a meta procedure got an unknown registration id.
	//
	// Remedy: Use the id from REGISTERED. The error is harmless if the router has already revoked
	// the registration.
	ErrNoSuchRegistration = "wamp.error.no_such_registration"

	// ErrNoSuchRole means that HELLO requested an `authrole` that the client cannot have, or an
	// authenticator returned a role that it may not assign.
	//
	// Remedy: Omit `authrole` from HELLO, or add the role to the authenticator's `roles`.
	ErrNoSuchRole = "wamp.error.no_such_role"

	// ErrNoSuchSession means that the realm has no session with this id, the session does not hold
	// the subscription or registration to remove, or a session tried to kill itself.
	//
	// Remedy: Get current ids from `wamp.session.list`. A session ends itself with GOODBYE.
	ErrNoSuchSession = "wamp.error.no_such_session"

	// ErrNoSuchSubscription means that the session does not hold the subscription in UNSUBSCRIBE,
	// or a meta procedure got an unknown subscription id.
	//
	// Remedy: Use the id from SUBSCRIBED or from `wamp.subscription.lookup`.
	ErrNoSuchSubscription = "wamp.error.no_such_subscription"

	// ErrNotAuthorized means that the role's rules or authorizer deny the request. It is also the
	// reason given when a reload revokes a subscription or registration. The HTTP bridge returns it
	// for an origin that is not allowed.
	//
	// Remedy: If the role's authorizer has denied the request, change the data from which it
	// decides. Otherwise add a rule that allows the action to the session's role, or add the origin
	// to `allowed_origins`.
	ErrNotAuthorized = "wamp.error.not_authorized"

	// ErrDiscloseMeDisallowed means that the client set `disclose_me` or `disclose_caller` in a
	// realm with `disclose: never`.
	//
	// Remedy: Omit the option, or change the realm's `disclose` setting.
	ErrDiscloseMeDisallowed = "wamp.error.option_disallowed.disclose_me"

	// ErrPayloadSizeExceeded means that a message is larger than the node, the role or the
	// receiving client accepts, or a testament or required retained event is too large. In ABORT it
	// can also mean that incomplete messages have used up `limits.input_total`.
	//
	// Remedy: Send smaller messages, use progressive results, or raise the limit that the message
	// names.
	ErrPayloadSizeExceeded = "wamp.error.payload_size_exceeded"

	// ErrProcedureAlreadyExists means that another session has registered the procedure exclusively
	// or with a different `invoke` policy. It is also the reason given when a registration loses a
	// conflict after a partition.
	//
	// Remedy: To share the procedure, register all callees with the same `invoke` policy. To
	// replace the client's own previous session, use `x_owner` or `force_reregister`.
	ErrProcedureAlreadyExists = "wamp.error.procedure_already_exists"

	// ErrProtocolViolation means that the client sent a malformed message, or one that is not
	// allowed in the session's current state. The node sends ABORT and closes the connection.
	//
	// Remedy: Fix the client. The message in ABORT describes the violation.
	ErrProtocolViolation = "wamp.error.protocol_violation"

	// ErrTimeout means that a call got no response within its `timeout`. The call may have run. In
	// ABORT it means that the client did not send HELLO or AUTHENTICATE within `limits.hello`.
	//
	// Remedy: Raise the timeout, or check the callee. Retry only if the procedure is safe to run
	// twice.
	ErrTimeout = "wamp.error.timeout"

	// ErrUnavailable means that a limit was reached, all callees are busy or moving to another
	// node, a plugin failed, a peer did not respond, an HTTP backend is unreachable, or the
	// client's address has too many failed logins. The message names the cause.
	//
	// Remedy: Retry with backoff. If the error persists, raise the limit that the message names or
	// add callees.
	ErrUnavailable = "wamp.error.unavailable"

	// ErrCutOff means that the HTTP bridge has declined a publication with the query parameter
	// `majority`, because the node is cut off from most of its cluster. Nothing was published.
	//
	// Remedy: Publish through another node. If all decline, omit the parameter. The backend
	// libraries do both.
	ErrCutOff = "kleeblatt.error.cut_off"

	// ErrNoHistory means that a client requested the last events of a topic that has no history of
	// its own, or tried to clear that history.
	//
	// Remedy: Add an entry with `per_topic` that matches the realm and the topic to the setting
	// `history`.
	ErrNoHistory = "kleeblatt.error.no_history"

	// ErrRelaySkipped means that a publication of the PostgreSQL relay follows a refused one.
	//
	// Remedy: None. The relay sends it again.
	ErrRelaySkipped = "kleeblatt.error.skipped"

	// ErrUnregistered means that another session took over the registration with `x_owner` or
	// `force_reregister`. It appears as the reason in UNREGISTERED, as it does in Crossbar.
	//
	// Remedy: None is needed after a reconnect. Otherwise check for a second running instance of
	// the callee.
	ErrUnregistered = "wamp.error.unregistered"
)

// Close URIs: the reasons in GOODBYE.
const (
	// CloseRealm means that the client is ending its session. The bundled clients send it when you
	// close them.
	CloseRealm = "wamp.close.close_realm"

	// CloseGoodbyeAndOut means that the sender acknowledges the other side's GOODBYE.
	CloseGoodbyeAndOut = "wamp.close.goodbye_and_out"

	// CloseKilled means that an operator or the meta API ended the session, its token expired, or a
	// reload removed its realm or its user or changed the user's role.
	//
	// Remedy: Read the message in GOODBYE. If the token expired, reconnect with a new one.
	CloseKilled = "wamp.close.killed"

	// CloseNormal means that the client is ending its session. Autobahn clients send it by default.
	CloseNormal = "wamp.close.normal"

	// CloseSystemShutdown means that the node is draining or shutting down. A client that tries to
	// join at that time gets it in ABORT.
	//
	// Remedy: Reconnect to another node.
	CloseSystemShutdown = "wamp.close.system_shutdown"

	// CloseEventsLost means that events for the session's subscriptions may have been lost. Nodes
	// close [other libraries' sessions](../start/guarantees.md#lost-events) for this, and so does
	// the [sidecar](../clients/sidecar.md).
	//
	// Remedy: Reconnect, and load the application's state again.
	CloseEventsLost = "kleeblatt.close.events_lost"

	// CloseDisksUnavailable means that a publication to a history with `disks` has waited 5 s for
	// its acknowledgement. It may still be stored. Only clients that subscribe to
	// `kleeblatt.node.on_drain`, as kleeblatt's own do, are disconnected for this.
	//
	// Remedy: Reconnect to another node, and resend the publications that have `x_once`. See the
	// alarm `acks_withheld`.
	CloseDisksUnavailable = "kleeblatt.close.disks_unavailable"
)

// Error URIs that only the clients and command-line tools create.
const (
	// ErrClientClosed means that the application used a session of the JavaScript client after
	// closing it.
	//
	// Remedy: Call `connect` to open a new session.
	ErrClientClosed = "kleeblatt.error.closed"

	// ErrEvicted means that a reader of a resumable call is more than the callee's `buffer` behind
	// the fastest reader, so the callee no longer has its next item.
	//
	// Remedy: Raise `buffer` in the registration, or start a new run.
	ErrEvicted = "kleeblatt.error.evicted"

	// ErrExecFailed means that the command behind a procedure of `kleeblatt register` failed. The
	// arguments are the exit status and the command's standard error.
	//
	// Remedy: Fix the command or its input.
	ErrExecFailed = "kleeblatt.error.exec_failed"

	// ErrMayHaveRun means that a client lost its connection before it got the response to a call or
	// an acknowledged publication, or a node refused the retry of a `once` publication. The HTTP
	// bridge returns it if a publication has waited 5 s for disks.
	//
	// Remedy: Set `idempotent` on calls that may run twice, so that the client retries them. It
	// retries publications unless `once` is turned off.
	ErrMayHaveRun = "kleeblatt.error.may_have_run"

	// ErrOutboxFull means that an outbox has refused a record, because it has reached its size
	// limit or the disk is full.
	//
	// Remedy: Wait until the backlog has been delivered, remove rejected records, or raise the
	// limit.
	ErrOutboxFull = "kleeblatt.error.outbox_full"

	// ErrRejected means that a callee has permanently refused a record of an outbox. The outbox
	// moves the record to its rejected list and stops sending it.
	//
	// Remedy: List the rejected records, and retry or remove them.
	ErrRejected = "kleeblatt.error.rejected"

	// ErrRunFailed means that the handler of a resumable call has failed, or the run was canceled.
	// The arguments are the number of items, and the URI, arguments and keyword arguments of the
	// handler's error. The clients report that error to the application instead of this one.
	//
	// Remedy: See the handler's error.
	ErrRunFailed = "kleeblatt.error.run_failed"

	// ErrRunLost means that the callee of a resumable call has forgotten the run, or another user
	// opened it. The handler may have run.
	//
	// Remedy: Start a new run if the handler is safe to run twice. To keep unread runs longer,
	// raise `keepFor`.
	ErrRunLost = "kleeblatt.error.run_lost"

	// ErrRunUnreachable means that the callee of a resumable call has been absent for 30 s. The
	// handler may have run, or may still be running.
	//
	// Remedy: Attach to the handle again later. If the callee's process has ended, its runs are
	// lost.
	ErrRunUnreachable = "kleeblatt.error.run_unreachable"

	// ErrSignedOut means that the token function of a client has reported `SignedOut`, so the
	// client stopped reconnecting.
	//
	// Remedy: Sign the user in again, then connect.
	ErrSignedOut = "kleeblatt.error.signed_out"

	// ErrUserChanged means that a client has reconnected under another authid. It fails the
	// requests of the previous user instead of sending them as the new one. An outbox reports it
	// while the session is not logged in as the outbox's user.
	//
	// Remedy: Reload the application's state for the new user, or close the session.
	ErrUserChanged = "kleeblatt.error.user_changed"

	// ErrRuntime means that the callee's handler failed with an error that has no URI of its own.
	//
	// Remedy: See the callee's log. Some libraries send the error message as the first argument.
	ErrRuntime = "wamp.error.runtime_error"
)

// Package backend sends the calls of the procedures that a URL serves (the setting
// http_procedures).
//
// A [Client] has one endpoint for each entry. An endpoint survives a reload, so its limits also
// hold during one. It queues each call, waits for a free slot, and sends the call as one POST that
// is signed as Standard Webhooks specifies. Only a request in flight has a goroutine.
//
// Clients' calls, the router's decisions and rechecks each have a queue. Rechecks also have a
// reserve of slots, so that a wave of reconnecting clients cannot delay the withdrawal of a grant.
// Within a queue, the realms take turns, and so do the users of each realm. Rechecks that hang
// leave slots to those of other users (rechecks.go).
//
// A backend with few workers queues requests, and also runs those that the node has aborted. The
// router's own calls are therefore paced (pace.go): they wait in the node, where their expiry costs
// the backend nothing.
//
// A call therefore cannot always use the whole timeout and concurrency of its entry:
//
//   - The node does not send a call that has waited for four fifths of its time, or a paced one
//     that would probably time out.
//   - Pacing starts with four requests, and underuses a large backend that suddenly becomes slow.
//   - One user, or one realm of a template, gets at most about three quarters of the requests. For
//     logins and anonymous sessions, each address counts as a user.
//   - An eighth of an authorizer's requests is reserved for rechecks. Retries of hanging rechecks
//     use at most half of the rechecks' capacity.
//
// A call is never repeated once a byte of it may have left the node. Its error is
// wamp.error.unavailable only if none has.
package backend

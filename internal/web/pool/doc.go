// Package pool provides the node-wide pools of the HTTP bridge and of long polling. It adds to a [reserve.Pool] what
// concurrent requests need: a mutex, waiting, a refusal that names the limit, and a count of the refusals.
//
// A session is charged to its realm and user ([User]). Until a client has logged in, it is charged to its network address
// ([Stranger]), because it could claim any name.
package pool

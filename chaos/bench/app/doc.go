// Package app generates the load of a web application for kleeblatt, Centrifugo or the floor. Users
// log in with tokens, load pages and chat in rooms, and a backend publishes over HTTP.
//
// Before each operation, the generator enters the deliveries that it must cause in a ledger. A step
// ends when all have arrived. It fails at any other delivery, and at any refusal, gap or lost
// connection.
package app

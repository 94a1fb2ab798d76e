// Package websocket is a minimal WebSocket client for the load generators. It supports neither TLS
// nor fragmented messages.
package websocket

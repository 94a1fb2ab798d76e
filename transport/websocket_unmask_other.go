//go:build !amd64 || purego

package transport

// unmask applies a WebSocket masking key to a whole payload, in place.
func unmask(p []byte, mask uint32) { unmaskWords(p, mask) }

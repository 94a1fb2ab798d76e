package auth

import "time"

// BridgeIdleTimeout is how long the HTTP bridge keeps a session for the next request with the same
// credentials, so that a program that sends a request every few seconds logs in only once. It is
// defined here because the detection of lockouts needs it, also in builds without the bridge.
const BridgeIdleTimeout = time.Minute

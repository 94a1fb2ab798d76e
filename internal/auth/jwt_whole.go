package auth

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"strings"
)

// IsWholeToken reports whether a text is a JWT rather than the id of one, which may have dots too. The token may follow a prefix
// such as "Bearer ". The SQL function kleeblatt.revoke_token makes the same check.
func IsWholeToken(text string) bool {
	const base64Characters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	for range 2 { // the claims, and then the header
		rest, found := strings.CutSuffix(text[:strings.LastIndexByte(text, '.')+1], ".")
		rest = strings.TrimRight(rest, "=")
		text = strings.TrimRight(rest, base64Characters)
		part, err := base64.RawURLEncoding.DecodeString(rest[len(text):])
		if !found || err != nil || !bytes.HasPrefix(bytes.TrimSpace(part), []byte("{")) || !json.Valid(part) {
			return false
		}
	}
	return true
}

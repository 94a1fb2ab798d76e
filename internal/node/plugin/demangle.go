//go:build !slim

package plugin

import (
	"strconv"
	"strings"
)

// rustEscapes decodes Rust's escapes for characters that linkers may not accept.
var rustEscapes = strings.NewReplacer("..", "::", "$LT$", "<", "$GT$", ">", "$RF$", "&", "$C$", ",", "$u20$", " ",
	"$u7b$", "{", "$u7d$", "}")

// demangleRustSymbol converts a Rust symbol such as _ZN4chat2kb5judge17h0123456789abcdefE to
// chat::kb::judge. It returns other names unchanged.
func demangleRustSymbol(name string) string {
	rest, isRustSymbol := strings.CutPrefix(name, "_ZN")
	var parts []string
	for isRustSymbol {
		lengthDigitCount := len(rest) - len(strings.TrimLeft(rest, "0123456789"))
		n, err := strconv.Atoi(rest[:lengthDigitCount])
		if err != nil || n > len(rest)-lengthDigitCount {
			break
		}

		part := rest[lengthDigitCount : lengthDigitCount+n]
		if strings.HasPrefix(part, "_$") {
			part = part[1:]
		}
		parts = append(parts, rustEscapes.Replace(part))
		rest = rest[lengthDigitCount+n:]
	}

	if len(parts) < 2 || !strings.HasPrefix(rest, "E") {
		return name
	}
	return strings.Join(parts[:len(parts)-1], "::") // the last part is a hash
}

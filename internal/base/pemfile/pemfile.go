package pemfile

import (
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"regexp"
	"strings"
)

const beginMarker, endMarker = "-----BEGIN", "-----END "

var (
	endLinePattern   = regexp.MustCompile(endMarker + `.*?-----`)
	lineEndUnescaper = strings.NewReplacer(`\r\n`, "\n", `\n`, "\n")
)

// Blocks returns the PEM blocks of a decoded text, and ignores other text and the blocks that are
// commented out with #. It accepts indented blocks, \n in place of line ends, as in an environment
// variable, and files that were joined without a line end. The text of an error has no subject, so
// the caller must prepend the file's name.
func Blocks(text []byte) (blocks []*pem.Block, err error) {
	separated := endLinePattern.ReplaceAllString(lineEndUnescaper.Replace(string(text)), "$0\n")

	var current []byte // the lines of the block that has begun
	for line := range strings.Lines(separated) {
		line = strings.TrimSpace(line)
		begins := strings.HasPrefix(line, beginMarker)
		switch {
		case current == nil && strings.HasPrefix(line, "#"):
			continue
		case current != nil && begins:
			return nil, damagedBlockError(len(blocks)+1, "has no END line")
		case current != nil || begins:
			current = append(append(current, line...), '\n')
		}
		if !strings.Contains(line, endMarker) {
			continue
		}

		if current == nil {
			return nil, damagedBlockError(len(blocks)+1, "has no BEGIN line")
		}
		block, _ := pem.Decode(current)
		if block == nil {
			return nil, damagedBlockError(len(blocks)+1, "has lost or gained characters or line ends")
		}
		blocks = append(blocks, block)
		current = nil
	}

	if current != nil {
		return nil, fmt.Errorf("is truncated in PEM block %d: restore it", len(blocks)+1)
	}
	return blocks, nil
}

func damagedBlockError(number int, fault string) error {
	return fmt.Errorf("is damaged, because PEM block %d %s: copy that block again, or remove it", number, fault)
}

// IsDER reports whether b is one key, certificate or other ASN.1 structure in binary form.
func IsDER(b []byte) bool {
	var elements []asn1.RawValue
	rest, err := asn1.Unmarshal(b, &elements)
	return err == nil && len(rest) == 0
}

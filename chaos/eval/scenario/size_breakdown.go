package scenario

import (
	"bytes"
	"debug/elf"
	"debug/gosym"
	"errors"
	"strings"
)

// share is the size of one part of a binary.
type share struct {
	of    string
	bytes uint64
}

// codeGroups attributes machine code to a group by package path. The first
// match wins, and the last group matches everything.
var codeGroups = []struct {
	of    string
	paths []string
}{
	{"code of this router", []string{"kleeblatt/", "main"}},
	{
		"code of TLS and cryptography", []string{
			"crypto", "vendor/golang.org/x/crypto", "golang.org/x/crypto", "math/big", "encoding/asn1", "encoding/pem",
		},
	},
	{
		"code of HTTP", []string{
			"net/http", "net/textproto", "vendor/golang.org/x/net", "vendor/golang.org/x/text", "mime", "compress",
		},
	},
	{
		"code of membership", []string{
			"github.com/hashicorp", "github.com/miekg", "github.com/google/btree", "github.com/sean-", "net/rpc",
			"encoding/gob", "golang.org/x/net",
		},
	},
	{"code of YAML", []string{"github.com/goccy"}},
	{"code of other libraries", []string{"github.com", "golang.org"}},
	{"code of Go itself", []string{""}},
}

// sizeBreakdown divides a Go ELF binary into the code of each group, the
// pclntab, and everything else (types, constants and data). It works on
// stripped binaries. The parts add up to the file size.
func sizeBreakdown(binary []byte) (all []share, err error) {
	f, err := elf.NewFile(bytes.NewReader(binary))
	if err != nil {
		return nil, err
	}
	text := f.Section(".text")
	lines := f.Section(".gopclntab")
	if text == nil || lines == nil {
		return nil, errors.New("not a Go binary")
	}
	table, err := lines.Data()
	if err != nil {
		return nil, err
	}
	symbols, err := gosym.NewTable(nil, gosym.NewLineTable(table, text.Addr))
	if err != nil {
		return nil, err
	}
	for _, m := range codeGroups {
		all = append(all, share{of: m.of})
	}
	known := lines.FileSize
	for _, fn := range symbols.Funcs {
		all[codeGroup(fn.Name)].bytes += fn.End - fn.Entry
		known += fn.End - fn.Entry
	}
	if known > uint64(len(binary)) {
		return nil, errors.New("the binary's functions are larger than its file")
	}
	return append(all, share{"tables of functions and lines", lines.FileSize},
		share{"types, constants and data", uint64(len(binary)) - known}), nil
}

// codeGroup returns a function's index in codeGroups. Compiler-generated
// equality functions count toward the package of their type.
func codeGroup(function string) int {
	function = strings.TrimPrefix(function, "type:.eq.")
	for i, m := range codeGroups {
		for _, path := range m.paths {
			if strings.HasPrefix(function, path) {
				return i
			}
		}
	}
	return len(codeGroups) - 1
}

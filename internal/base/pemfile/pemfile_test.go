package pemfile

import (
	"encoding/pem"
	"strings"
	"testing"
)

func block(content string) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte(content)}))
}

var first, second, third = block("a"), block("b"), block("c")

func prefixLines(prefix, text string) string {
	return prefix + strings.ReplaceAll(strings.TrimSpace(text), "\n", "\n"+prefix) + "\n"
}

func TestBlocks(t *testing.T) {
	for form, c := range map[string]struct{ text, want string }{
		"plain":                   {first + second + third, "abc"},
		"joined":                  {first + strings.TrimSpace(second) + strings.TrimSpace(third), "abc"},
		"joined with a preamble":  {strings.TrimSpace(first) + "subject=CN = b\n" + second, "ab"},
		"indented":                {prefixLines("\t  ", first+second), "ab"},
		"escaped":                 {strings.ReplaceAll(first+second, "\n", `\n`), "ab"},
		"escaped Windows endings": {strings.ReplaceAll(first+second, "\n", `\r\n`), "ab"},
		"commented out":           {first + prefixLines("# ", second) + third, "ac"},
		"markers commented out":   {first + strings.ReplaceAll("\n"+second, "\n-----", "\n#-----") + third, "ac"},
		"no block":                {"hello\n", ""},
	} {
		blocks, err := Blocks([]byte(c.text))

		got := ""
		for _, b := range blocks {
			got += string(b.Bytes)
		}
		if err != nil || got != c.want {
			t.Errorf("%s: got the blocks %q and the error %v, want %q", form, got, err, c.want)
		}
	}
}

// TestNoBlockIsSkipped deletes each character of a block in the middle of a bundle.
func TestNoBlockIsSkipped(t *testing.T) {
	for i := range second {
		damaged := second[:i] + second[i+1:]

		blocks, err := Blocks([]byte(first + damaged + third))

		if err == nil && len(blocks) != 3 {
			t.Errorf("with %q, got %d of 3 blocks and no error", damaged, len(blocks))
		}
		if err != nil && !strings.Contains(err.Error(), "block 2 ") {
			t.Errorf("with %q, the error is %q, want it to name block 2", damaged, err)
		}
	}
}

func TestTruncatedFile(t *testing.T) {
	for n := len(beginMarker); n < len(second)-1; n++ {
		if _, err := Blocks([]byte(first + second[:n])); err == nil || !strings.Contains(err.Error(), "block 2") {
			t.Errorf("a file that ends with %q gave the error %v, want one that names block 2", second[:n], err)
		}
	}
}

func FuzzBlocks(f *testing.F) {
	f.Add(first + strings.TrimSpace(second))
	f.Add("# " + first)
	f.Fuzz(func(t *testing.T, text string) {
		blocks, err := Blocks([]byte(text + "\n" + third))
		if err == nil && (len(blocks) == 0 || string(blocks[len(blocks)-1].Bytes) != "c") {
			t.Errorf("the block behind %q was skipped without an error", text)
		}
	})
}

//go:build !slim

package plugin

import "testing"

func TestDemangle(t *testing.T) {
	for name, want := range map[string]string{
		"_ZN1w2kb6Reader4skip17h1cefc9b24117cf28E(i32,i32) i32":                              "w::kb::Reader::skip",
		"_ZN38_$LT$w..W$u20$as$u20$w..kb..Plugin$GT$5judge3sum17h84825f698ba0488aE(i32) i64": "<w::W as w::kb::Plugin>::judge::sum",
		"kb_message(i32) i64":         "kb_message(i32) i64",
		"_ZN9223372036854775807aE":    "_ZN9223372036854775807aE",
		"_ZN99999999999999999999aE()": "_ZN99999999999999999999aE()",
		"_ZN3abc3de":                  "_ZN3abc3de",
		"_ZN":                         "_ZN",
	} {
		if got := demangleRustSymbol(name); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
}

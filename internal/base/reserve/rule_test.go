package reserve

import "testing"

func TestDeprecatedRequestFields(t *testing.T) {
	rule := Rule{Limit: 1 << 20, UserWeight: BytePoolUserWeight}
	const realm = 100 << 10
	for _, c := range []struct {
		name    string
		used    int64
		request Request
		want    bool
	}{
		{"few bytes", 900 << 10, Request{Bytes: 100, Realm: realm}, true},
		{"more bytes than the limit", 0, Request{Bytes: 2 << 20}, false},
		{"a session that holds much", 900 << 10, Request{Bytes: 100, Session: 50 << 10, Realm: realm}, false},
		{"lingering bytes outside the reserve", 700 << 10, Request{Bytes: 100, Realm: realm, Lingers: true}, true},
		{"lingering bytes in the last eighth", 900 << 10, Request{Bytes: 100, Realm: realm, Lingers: true}, false},
	} {
		if got := rule.Admits(c.used, c.request); got != c.want {
			t.Errorf("%s: Admits returns %v", c.name, got)
		}
	}
}

package wire

import "testing"

// FuzzParseMember checks that a member has exactly one encoding, and that its realm is where
// ParseElement expects it.
func FuzzParseMember(f *testing.F) {
	f.Add((&Member{
		Realm:               "r",
		Topic:               "a.b",
		Session:             300,
		AuthID:              "joe",
		State:               "\x80",
		ClientTokenHash:     "hash",
		JoinCount:           2,
		ElementRevision:     1 << 40,
		StateSequenceNumber: 3,
	}).Encode())
	f.Add((&Member{Realm: "r", Topic: "a.b", Session: 1, State: "\x80", HasLeft: true}).Encode())
	f.Add("\x01\x0d\x81\x00")
	f.Fuzz(func(t *testing.T, s string) {
		m, err := ParseMember(s)
		if err != nil {
			return
		}
		if again := m.Encode(); again != s {
			t.Fatalf("%x is also written as %x", s, again)
		}
		if e, _ := ParseElement(s); e.Kind != Presence || e.Realm != m.Realm {
			t.Fatalf("ParseElement returns %+v for %+v", e, m)
		}
	})
}

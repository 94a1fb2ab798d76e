package admin

import (
	"net/url"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
)

func TestTrafficQuery(t *testing.T) {
	for text, want := range map[string]*TrafficQuery{
		"":                          {Limit: DefaultTrafficRows},
		"limit=7&realm=a&session=9": {Limit: 7, Realm: "a", Session: 9},
		"q=a+b&node=n1":             {Limit: DefaultTrafficRows, Search: "a b", Node: "n1"},
		"uri=a.&match=prefix":       {Limit: DefaultTrafficRows, URI: "a.", Match: wamp.Prefix},
		"match=regexp":              nil,
		"limit=0":                   nil,
		"limit=201":                 nil,
		"limit=all":                 nil,
		"session=0":                 nil,
		"session=joe":               nil,
	} {
		v, _ := url.ParseQuery(text)
		if q, err := parseTrafficQuery(v); (err != nil) != (want == nil) || (err == nil && q != *want) {
			t.Errorf("parsing the query %q gave %+v (error %v), want %+v (nil for an error)", text, q, err, want)
		}
	}
}

func TestFormats(t *testing.T) {
	for _, c := range [][2]string{
		{FormatRate(0), "0"}, {FormatRate(0.01), "0.1"}, {FormatRate(99.96), "100"}, {FormatRate(999.6), "1.0k"},
		{FormatRate(2.5e6), "2.5M"},
		{FormatBytes(512), "512 B"}, {FormatBytes(1.5 * (1 << 20)), "1.5 MiB"},
		{FormatDuration(250 * time.Millisecond), "250 ms"}, {FormatDuration(1500 * time.Millisecond), "1.5 s"},
	} {
		if c[0] != c[1] {
			t.Errorf("got %s, want %s", c[0], c[1])
		}
	}
}

package codec

import (
	"testing"

	"kleeblatt/internal/wamp"
)

// Earlier releases ignore x_timeout and x_late_response, so no value of them is a syntax error.
func TestLenientOptions(t *testing.T) {
	values := []string{`true`, ` true `, `false`, `null`, `1`, `-1`, `1.5`, `"true"`, `[true]`, `{"a":true}`}
	for _, s := range []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR} {
		for i, value := range values {
			for _, text := range []string{
				`[49,1,{"x_timeout":` + value + `,"mode":"skip"}]`,
				`[64,1,{"x_late_response":` + value + `,"invoke":"last"},"a"]`,
			} {
				b := []byte(text)
				if s != wamp.JSON {
					b, _ = FromJSON(nil, s, b)
				}

				var m Message
				err := new(Parser).Parse(s, b, &m)
				isSet := m.Options.TimedOut || m.Options.LateResponse
				if err != nil || isSet != (i < 2) || len(m.Options.Mode)+len(m.Options.Invoke) != 4 {
					t.Errorf("%v %s: set is %t, error %v", s, text, isSet, err)
				}
			}
		}
	}
}

func TestAppendLateResponseAndTimeout(t *testing.T) {
	cancel := AppendTimeoutCancel(nil, wamp.JSON, 7, wamp.CancelKillNoWait)
	if want := `[49,7,{"mode":"killnowait","x_timeout":true}]`; string(cancel) != want {
		t.Errorf("got %s, want %s", cancel, want)
	}

	var m Message
	register := AppendRegister(nil, wamp.MsgPack, 7, &RegisterOptions{Concurrency: 8, LateResponse: true}, "a")
	if err := new(Parser).Parse(wamp.MsgPack, register, &m); err != nil || !m.Options.LateResponse {
		t.Errorf("parsing the REGISTER %x gave late response=%v (error %v), want true",
			register, m.Options.LateResponse, err)
	}
}

package codec

import (
	"testing"

	"kleeblatt/internal/wamp"
)

func TestPublishOptionsOfARepeat(t *testing.T) {
	o := &PublishOptions{Acknowledge: true, OnceSequence: "ab", OnceSequenceNumber: 7, AfterReceipt: "r"}
	want := `[16,1,{"acknowledge":true,"x_once":["ab",7],"x_after":"r"},"t"]`
	if got := string(AppendPublish(nil, wamp.JSON, 1, o, "t", Payload{})); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	for _, s := range []wamp.Serializer{wamp.MsgPack, wamp.CBOR} {
		var m Message
		if err := new(Parser).Parse(s, AppendPublish(nil, s, 1, o, "t", Payload{}), &m); err != nil ||
			string(m.URI) != "t" {
			t.Errorf("%v: topic %q, %v", s, m.URI, err)
		}
	}
}

func TestReceiptOfPublished(t *testing.T) {
	var p Parser
	var m Message // reused, as a client does
	for _, c := range []struct {
		s              wamp.Serializer
		frame, receipt string
	}{
		{wamp.JSON, `[17,1,2,{"x_receipt":"r"}]`, "r"},
		{wamp.JSON, `[17,1,2]`, ""},
		{wamp.MsgPack, "\x94\x11\x01\x02\x81\xa9x_receipt\xa1r", "r"},
		{wamp.MsgPack, "\x93\x11\x01\x02", ""},
		{wamp.CBOR, "\x84\x11\x01\x02\xa1\x69x_receipt\x61r", "r"},
		{wamp.JSON, `[17,1,2,{"x_receipt":5}]`, ""},
	} {
		if err := p.Parse(c.s, []byte(c.frame), &m); err != nil || m.ID != 2 ||
			ReceiptFromDetails(c.s, m.Dict) != c.receipt {
			t.Errorf("%q: receipt %q, %v", c.frame, ReceiptFromDetails(c.s, m.Dict), err)
		}
	}
}

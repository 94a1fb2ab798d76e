package bridge

import (
	"encoding/binary"
	"reflect"
	"strings"
	"testing"

	"kleeblatt/transport/sse"
)

const testUser = 7

var sampleID = eventID{
	joinNumber: 3, memberToken: [memberTokenBytes]byte{1, 2, 3}, position: "a-position",
	topics: []topicProgress{
		{topicDigest: 9, stateDigest: 5, stateOrder: 1 << 40, historyCount: 50, historyIsStale: true},
		{topicDigest: 10, hasRetained: true}, {topicDigest: 11, retainedCursor: "m"},
	},
	seen:   []topicEvent{newTopicEvent(0, 1), newTopicEvent(1, maxPublicationID)},
	passed: []topicEvent{newTopicEvent(2, 78)},
}

// sampleIDText must stay readable for one release, because clients keep their ids during an upgrade.
const sampleIDText = "1.AwECAwAAAAAAAAAAAAMAAAAJATKAgICAgCAAAAAFAAAACgIAAAAAAAsEAAABbQIAAAAAAAAAAQEgAAAAAAAAAQEAAAAAAABNAQIAAAAAAABOmON5uQ.a-position"

func TestEventIDFormat(t *testing.T) {
	for _, text := range []string{sampleIDText, string(sampleID.appendText(nil, testUser))} {
		if id, ok := parseEventID(text, testUser); !ok || !reflect.DeepEqual(id, sampleID) {
			t.Errorf("%s is decoded as %+v", text, id)
		}
	}

	buffer := make([]byte, 0, 1<<10)
	if n := testing.AllocsPerRun(10, func() { sampleID.appendText(buffer, testUser) }); n > 0 {
		t.Errorf("%v allocations per id", n)
	}
}

func listed(name string, version uint64, digest uint32) listedValue {
	return listedValue{value: value{version: version, digest: digest}, name: name}
}

var idWithValues = eventID{position: "a-position", topics: []topicProgress{
	{topicDigest: 9, list: valueList{isExact: true, values: []listedValue{listed("", 1<<50, 5)}}},
	{topicDigest: 10, list: valueList{values: []listedValue{listed("b", 1<<50, 1<<23), listed("", 7, 6)}}},
	{topicDigest: 11, list: valueList{isOverflown: true}},
	{topicDigest: 12, retainedCursor: "m", list: valueList{
		isOverflown: true, hasDigest: true, unlistedDigest: 77, values: []listedValue{listed("x", 9, 8)},
	}},
}}

// idWithValuesText must stay readable too.
const idWithValuesText = "1.AAgAAAAJAICAgICQgIACAAAAAAoAAAAAAAALAAAAAAAADAQAAAFt____9QQAABMBYoCAgICAgIAEAPH_______8D____9AQAAAD____zBAAAAAAAAAAEAAAVAAAFgAAAAAAGAAcAAABNAXgSAAAIAAAABNUzBw.a-position"

func TestEventIDListsTheValues(t *testing.T) {
	if text := string(idWithValues.appendText(nil, testUser)); text != idWithValuesText {
		t.Errorf("encoded as %s", text)
	}
	if got, ok := parseEventID(idWithValuesText, testUser); !ok || !reflect.DeepEqual(got, idWithValues) {
		t.Errorf("decoded as %+v, want %+v", got, idWithValues)
	}
}

func TestEventIDOfTheMostPatternsIsUsable(t *testing.T) {
	id := eventID{position: "a-position"}
	for i := range uint32(maxStreamTopics) {
		list := valueList{values: []listedValue{listed("a", 7, 5)}}
		id.topics = append(id.topics, topicProgress{topicDigest: 1 + i, list: list})
	}

	got, ok := parseEventID(string(id.appendText(nil, testUser)), testUser)

	if !ok || got.topics[maxStreamTopics-1].list.values[0].version != 7 {
		t.Errorf("decoded as %+v", got)
	}
}

func TestDamagedEventIDsAreUnusable(t *testing.T) {
	texts := []string{sse.UnusableID, "2" + sampleIDText[1:]}
	for i := range len(sampleIDText) {
		texts = append(texts, sampleIDText[:i], sampleIDText[:i]+string(rune(sampleIDText[i]^1))+sampleIDText[i+1:])
	}
	for _, text := range texts {
		if _, ok := parseEventID(text, testUser); ok {
			t.Errorf("accepted %q", text)
		}
	}
	if _, ok := parseEventID(sampleIDText, testUser+1); ok {
		t.Error("accepted the id of another user")
	}
}

func TestEventIDSizeLimit(t *testing.T) {
	id := sampleID
	id.position += strings.Repeat("p", sse.MaxIDBytes-len(id.appendText(nil, testUser)))
	if _, ok := parseEventID(string(id.appendText(nil, testUser)), testUser); !ok {
		t.Error("the longest id is unusable")
	}
	id.position += "p"
	if text := string(id.appendText([]byte("id: "), testUser)); text != "id: "+sse.UnusableID {
		t.Errorf("a longer id became %.40q", text)
	}
}

// FuzzEventID gives its input a valid checksum, as a client could.
func FuzzEventID(f *testing.F) {
	f.Add(sampleID.appendBody(nil), sampleID.position)
	f.Add(sampleID.appendBody(nil), "a\nevent: end")
	f.Add([]byte{}, sampleIDText)
	f.Add(idWithValues.appendBody(nil), sampleID.position)
	f.Fuzz(func(t *testing.T, body []byte, position string) {
		parseEventID(position, testUser)
		body = binary.BigEndian.AppendUint32(body[:len(body):len(body)], eventIDChecksum(testUser, body, position))
		id, ok := parseEventID(eventIDPrefix+eventIDEncoding.EncodeToString(body)+"."+position, testUser)
		if !ok {
			return
		}
		text := string(id.appendText(nil, testUser))
		if again, ok := parseEventID(text, testUser); !ok || !reflect.DeepEqual(id, again) ||
			strings.ContainsAny(text, "\r\n\x00") {
			t.Fatalf("%+v became %q", id, text)
		}
		var k keptStream
		k.addTopics([]subscription{{topic: "a", keep: true, last: 1, presence: "true"}})
		k.topics[0].topicDigest = id.topics[0].topicDigest
		k.inheritProgress(&id)
		k.id.position = position
		next := string(k.id.appendText(nil, testUser))
		if _, ok := parseEventID(next, testUser); !ok && next != sse.UnusableID {
			t.Fatalf("the id that follows %+v is unusable", id)
		}
	})
}

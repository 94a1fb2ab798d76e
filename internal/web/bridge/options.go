package bridge

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// maxOptions limits an optionList. Dropping further keys hides nothing, because the codec refuses a
// list of this length.
const maxOptions = 2 * codec.MaxOptionKeys

// acknowledgeOption is added to every publication, because the router does not report a refusal
// otherwise.
var acknowledgeOption = newOption("acknowledge", "true")

var retainRequiredOption = newOption(wamp.OptionRetainRequired, "true")

func newOption(key, encodedValue string) jsonField {
	return jsonField{key, []byte(`"` + key + `"`), []byte(encodedValue)}
}

// optionList holds the options of a request, sorted by key.
type optionList []jsonField

func (l optionList) search(key string) (index int, found bool) {
	return slices.BinarySearchFunc(l, key, func(f jsonField, key string) int { return strings.Compare(f.key, key) })
}

// get returns the value of an option, or nil.
func (l optionList) get(key string) []byte {
	if i, found := l.search(key); found {
		return l[i].value
	}
	return nil
}

// set adds or replaces an option.
func (l *optionList) set(f jsonField) {
	if i, found := l.search(f.key); found {
		(*l)[i] = f
	} else if len(*l) < maxOptions {
		*l = slices.Insert(*l, i, f)
	}
}

func (l *optionList) remove(key string) {
	*l = slices.DeleteFunc(*l, func(f jsonField) bool { return f.key == key })
}

// appendJSON appends the options without white space, which would count toward the size limit of
// custom options.
func (l optionList) appendJSON(dst []byte) []byte {
	dst = append(dst, '{')
	for i, f := range l {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = append(append(dst, f.quotedKey...), ':')
		dst, _, _ = new(jsonArrayScanner).appendElement(dst, f.value)
	}
	return append(dst, '}')
}

// checkFeatures rejects the features that the session has not announced, because the router would
// end it.
func (l optionList) checkFeatures() error {
	for _, f := range l {
		switch {
		case strings.HasPrefix(f.key, "ppt_"):
			return unsupportedOption(f.key, "payload passthru mode")
		case (f.key == "receive_progress" || f.key == "progress") && string(f.value) != "false":
			return unsupportedOption(f.key, "progressive calls or results")
		}
	}
	return nil
}

func unsupportedOption(key, feature string) error {
	return httpError{
		http.StatusNotImplemented, fmt.Sprintf("options.%s: the HTTP bridge does not support %s", key, feature),
	}
}

// requireRetention makes x_retain_required the default of a retained publication. Otherwise one
// that cannot be retained would succeed, and delete the topic's value.
func (l *optionList) requireRetention() {
	lifetime, _ := strconv.ParseFloat(string(l.get(wamp.OptionRetainFor)), 64)
	isRetained := string(l.get("retain")) == "true" || lifetime > 0
	if isRetained && isAbsent(l.get(wamp.OptionRetainRequired)) {
		l.set(retainRequiredOption)
	}
}

// limitCallTimeout gives the timeout option its default or reduces it to maxCallTimeout, and
// returns it. If isUnlimited is set, there is no default and no maximum, and the result may be 0.
func (l *optionList) limitCallTimeout(isUnlimited bool) (time.Duration, error) {
	var timeout time.Duration
	if t := l.get("timeout"); t != nil {
		ms, err := strconv.ParseUint(string(t), 10, 32)
		if err != nil {
			return 0, badRequestQuoting("options.timeout must be an integer number of milliseconds",
				", not "+excerptForError(t))
		}
		timeout = time.Duration(ms) * time.Millisecond
	}

	if !isUnlimited {
		timeout = min(cmp.Or(timeout, defaultCallTimeout), maxCallTimeout)
	}
	l.set(newOption("timeout", strconv.FormatInt(timeout.Milliseconds(), 10)))
	return timeout, nil
}

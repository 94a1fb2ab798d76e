package bridge

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"kleeblatt/internal/base/spelling"
	"kleeblatt/internal/wamp"
)

// The bridge ignores unknown keys, except those that were meant to select a publication's
// recipients. Ignoring one of those would send a private event to all subscribers.

const (
	// filterTypos is the edit distance up to which a key counts as a misspelled filter.
	filterTypos = 2
	// filterSearchDepth is how many levels of objects below an ignored key are searched for a
	// filter.
	filterSearchDepth = 2
)

// These names have only the letters of a key, in lower case.
var (
	filterNames = []string{
		"eligible", "eligibleauthid", "eligibleauthrole", "exclude", "excludeauthid", "excludeauthrole",
	}
	// The bridge's session has no subscriptions, so exclude_me changes no recipient.
	harmlessNames = []string{"excludeme", "include"}
)

// resemblesFilter reports whether a key starts with the name of a recipient filter, or nearly
// equals it.
func resemblesFilter(key string) bool {
	letters := strings.Map(func(r rune) rune {
		if r < 'a' || r > 'z' {
			return -1
		}
		return r
	}, strings.ToLower(key))

	singular := strings.TrimSuffix(letters, "s")
	if slices.Contains(harmlessNames, singular) {
		return false
	}

	return slices.ContainsFunc(filterNames, func(name string) bool {
		hasSimilarLength := max(len(singular)-len(name), len(name)-len(singular)) <= filterTypos
		return strings.HasPrefix(letters, name) ||
			(hasSimilarLength && spelling.Distance(singular, name) <= filterTypos)
	})
}

// findFilter returns the path of a key in f that resembles a recipient filter, or "".
func findFilter(f jsonField, depth int) string {
	excludesNoSubscriber := isAbsent(f.value) && strings.HasPrefix(strings.ToLower(f.key), "ex")
	if resemblesFilter(f.key) && !excludesNoSubscriber {
		return excerptForError([]byte(f.key))
	}

	var path string
	if depth > 0 && f.value[0] == '{' {
		object := jsonReader{unread: f.value, isWellFormed: true}
		object.readObject(func(inner jsonField) { path = cmp.Or(path, findFilter(inner, depth-1)) })
	}
	if path == "" {
		return ""
	}
	return excerptForError([]byte(f.key)) + "." + path
}

// checkIgnoredField returns an error if a field that has no effect holds a recipient filter. prefix
// is the path to the field.
func (p *requestParser) checkIgnoredField(prefix string, f jsonField) error {
	if p.msgType != wamp.Publish || p.isBatch { // an array accepts no unknown key
		return nil
	}
	if path := findFilter(f, filterSearchDepth); path != "" {
		return ignoredFilterError("the key", prefix+path)
	}
	return nil
}

// checkEligibleLists rejects a list of recipients that is null, which the router would treat as no
// filter. Some encoders, such as Go's, write an empty list that way.
func (l optionList) checkEligibleLists() error {
	for _, key := range [...]string{"eligible", "eligible_authid", "eligible_authrole"} {
		if string(l.get(key)) == "null" {
			return badRequest("options." + key + " is null, so nothing was published; " +
				"send [] for no subscriber, or omit the option for all")
		}
	}
	return nil
}

// checkQueryForFilters returns an error if the URL of a publication has a recipient filter.
func checkQueryForFilters(r *http.Request) error {
	if r.URL.RawQuery == "" || pathOf(r) != publishPath {
		return nil
	}
	for name := range r.URL.Query() {
		if resemblesFilter(strings.TrimPrefix(name, "options")) {
			return ignoredFilterError("the URL's parameter", excerptForError([]byte(name)))
		}
	}
	return nil
}

func ignoredFilterError(kind, name string) error {
	return badRequest(fmt.Sprintf(
		"%s %q looks like a recipient filter but would have no effect, so nothing was published; put eligible, "+
			"eligible_authid, eligible_authrole, exclude, exclude_authid or exclude_authrole "+
			"directly into the body's options",
		kind, name))
}

// Package recent provides a map of bounded size that forgets its oldest entries.
package recent

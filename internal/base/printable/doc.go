// Package printable decides which characters of a client's text are shown to an operator as they
// are. The others are escaped, because they could control a terminal, reverse the text direction,
// or let one name pose as another. The status page has the same rule in its dom.js.
package printable

// Package browser builds the messages that kleeblatt.js sends, in its default serializer,
// MessagePack, and follows its schedule of pings. Load generators use it where a JavaScript runtime
// per page would be too large.
package browser

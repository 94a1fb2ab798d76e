// Package textfile turns the bytes of users' files and input into text.
//
// Text is UTF-8, or UTF-16 with a byte order mark. [ToUTF8] is the only function that converts it,
// and it guesses no encoding. The bytes of a legacy code page stay unchanged, and the caller
// validates them. [Decode] also normalizes the line endings of a file.
//
// [DecodeSecret] must return the same bytes for a file in every release, or an error. Other bytes
// would split a cluster during an upgrade, and its nodes would refuse their stores.
package textfile

// Package spelling compares words, to recognize misspelled keys and names.
package spelling

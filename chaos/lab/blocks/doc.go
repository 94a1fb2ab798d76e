// Package blocks updates the generated parts of a Markdown page, and formats their tables. A block
// is the text between two markers:
//
//	<!-- generated: NAME -->
//	<!-- end generated -->
package blocks

// Package report turns the raw result files of an evaluation into tables and charts. It draws no
// conclusions.
//
// This package is not a public API, so its names can change in any release.
//
//	raw files ─▶ Load ─▶ Book: cells (scenario × conditions × system), each with its runs
//	                        ├─▶ Print: the main figures, for a terminal
//	                        ├─▶ Files: the same with charts as Markdown, and all figures as CSV and HTML
//	                        └─▶ WritePages: the generated blocks and charts of the manual
//
// The package measures nothing. Every number is in a raw file, or is the median, minimum or maximum
// of such numbers, except for the bound from the busiest loop, which is the quotient of two.
// Invalid runs are listed but not used. The same input always produces the same bytes.
//
// docs/internals/evaluation.md and this directory's evaluation-figures.md are written by hand,
// around generated blocks. [Publish] stores raw results in testdata, and TestPagesMatchResults
// checks the blocks and charts against them. -rewrite updates the pages.
package report

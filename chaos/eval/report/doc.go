// Package report turns the raw result files of an evaluation into tables and charts. It draws no
// conclusions.
//
// This package is not a public API, so its names can change in any release.
//
//	raw files ─▶ Load ─▶ Book: cells (scenario × length × nodes × system), each with its runs
//	                        ├─▶ Markdown: the main tables
//	                        ├─▶ Chart: the main chart
//	                        ├─▶ Figures: all tables (median, minimum and maximum)
//	                        └─▶ HTML: all of the above with plots, in one self-contained page
//
// The package measures nothing. Every number is in a raw file, or is the median, minimum or maximum
// of such numbers, except for the bound from the busiest loop, which is the quotient of two.
// Invalid runs are listed but not used. The same input always produces the same bytes.
//
// docs/internals/evaluation.md and this directory's evaluation-figures.md are written by hand,
// around generated blocks. TestPagesMatchResults checks the blocks and charts against the raw
// results in testdata, and updates them with -rewrite.
//
// Imports: chaos/lab/raw, chaos/eval/scenario (titles), the standard library.
package report

// Package report turns the raw result files of an evaluation into verdicts, tables and charts. It generates
// docs/evaluation.md, docs/evaluation-figures.md and an HTML report.
//
//	raw files ─▶ Load ─▶ Book: cells (scenario × length × nodes × system), each with its runs
//	                        ├─▶ Markdown: the summary, a verdict for each property, limitations
//	                        ├─▶ Chart: the advantages of each protocol
//	                        ├─▶ Figures: the method and all tables (median, minimum and maximum)
//	                        └─▶ HTML: all of the above with plots, in one self-contained page
//
// The package measures nothing. Every number is in a raw file, or is the median, minimum or maximum of such numbers.
// Invalid runs are listed but not used. The same input always produces the same bytes.
//
// Imports: chaos/raw, chaos/scenario (titles), the standard library.
package report

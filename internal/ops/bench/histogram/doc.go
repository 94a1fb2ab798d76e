// Package histogram counts durations in buckets of a bounded relative width, so that it computes
// percentiles of any number of values in constant memory.
//
// The buckets are log-linear: each power of two is divided into the same number of equal buckets,
// and each value below the first such power has its own bucket. Every percentile is therefore at
// most 1/64 above the true one, from nanoseconds to hours:
//
//	0 1 2 … 63 | 64 65 … 127 | 128 130 … 254 | 256 260 … 508 | …
//	exactly      width 1       width 2         width 4
//
// A [Histogram] is not safe for concurrent use. The package imports no other package of this
// module.
package histogram

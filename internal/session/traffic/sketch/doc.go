// Package sketch finds the heavy hitters of a stream of names in bounded memory.
//
// A Table is a set-associative variant of Space-Saving (Metwally, Agrawal and El Abbadi, 2005). A
// name's hash selects a bucket of k = EntriesPerBucket entries. A new name takes a free entry, or
// else replaces the one with the lowest weight and inherits that weight. So every operation takes
// constant time, and for a bucket that has received a total weight of N:
//
//   - a name whose true weight exceeds N/k is in the table;
//   - its true weight is between Weight-InheritedWeight and Weight, and InheritedWeight is at most
//     N/k.
//
// Distinct names spread evenly over the buckets, so N/k is typically the stream's weight divided by
// the capacity.
//
// Owner: one goroutine per Table. The package has no clocks or randomness.
package sketch

// Package bare has the requests that the benchmarks send through a [client.BareSession].
package bare

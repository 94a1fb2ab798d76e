//go:build !amd64 || purego

package codec

// validateJSONPayloadValue validates the Arguments or ArgumentsKw at b[i]. This build has no AVX2
// fast path, so it calls validateJSONValue.
func validateJSONPayloadValue(b []byte, i int) (int, string) { return validateJSONValue(b, i, 0) }

// SkipCompactJSON returns 0, because this build has no fast path.
func SkipCompactJSON([]byte) int { return 0 }

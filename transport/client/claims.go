package client

import (
	"bytes"
	"encoding/json"
	"strconv"
)

// maxExactInteger is the integer up to which a float64 represents all integers.
const maxExactInteger = 1 << 53

// accessDetails is the target for an authorizer's first argument. Its field Claims hides that of
// Access.
type accessDetails struct {
	*Access
	Claims *exactClaims
}

// exactClaims decodes like a map, except that it does not round large integers. Those are usually
// ids, so neighboring ones would become equal.
type exactClaims map[string]any

func (c *exactClaims) UnmarshalJSON(text []byte) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode((*map[string]any)(c)); err != nil {
		return err
	}

	convertNumbers(map[string]any(*c))
	return nil
}

// convertNumbers replaces each json.Number in value with the type that Access.Claims documents.
func convertNumbers(value any) any {
	switch v := value.(type) {
	case json.Number:
		return convertNumber(v)
	case []any:
		for i := range v {
			v[i] = convertNumbers(v[i])
		}
	case map[string]any:
		for key := range v {
			v[key] = convertNumbers(v[key])
		}
	}
	return value
}

func convertNumber(number json.Number) any {
	if n, err := number.Int64(); err == nil && (n > maxExactInteger || n < -maxExactInteger) {
		return n
	}
	if n, err := strconv.ParseUint(number.String(), 10, 64); err == nil && n > maxExactInteger {
		return n
	}

	f, _ := number.Float64() // the node has validated the number
	return f
}

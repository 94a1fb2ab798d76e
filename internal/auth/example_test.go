package auth_test

import (
	"fmt"

	"kleeblatt/internal/auth"
)

func ExampleAnonymous() {
	p := auth.Anonymous(4711)
	fmt.Println(len(p.AuthID), p.AuthRole, p.AuthMethod, p.AuthProvider)
	// Output: 16 anonymous anonymous static
}

package applications

import (
	"testing"

	"kleeblatt/internal/testing/e2e"
)

func TestMain(m *testing.M) { e2e.Main(m, 3) }

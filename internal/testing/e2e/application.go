package e2e

import (
	"testing"

	"kleeblatt/transport/client"
)

// DialApplication connects the public Go client, and closes it when the test ends.
func DialApplication(t *testing.T, o *client.Options, urls ...string) *client.Client {
	t.Helper()
	ctx, cancel := Context(t)
	defer cancel()
	c, err := client.Dial(ctx, urls, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

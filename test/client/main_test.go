// These tests of the Go client need a server. Inside the package client, they would add all of the server's
// modules to the go.sum of its users, because go mod tidy follows the tests of imported packages.
package client_test

import (
	"testing"

	"nekoq/services/testkit/leaks"
)

func TestMain(m *testing.M) { leaks.Main(m) }

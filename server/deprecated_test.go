package server_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/server"
	"nekoq/services/app"
)

//lint:file-ignore SA1019 This file tests the deprecated package.

// Both names must be one variable, which is also what lets -X nekoq/services/app.Version take effect.
func TestVersionCanBeSetByItsReleasedName(t *testing.T) {
	original := server.Version()
	require.Equal(t, original, app.Version)
	t.Cleanup(func() { app.Version = original })

	app.Version = "v9.9.9"
	require.Equal(t, "v9.9.9", server.Version())
}

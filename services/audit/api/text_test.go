package api

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSentenceForBackup(t *testing.T) {
	line := Line{Who: "root", Action: "backup", Kind: "system", Name: "backup*"}
	require.Equal(t, "root backed up system", line.Say())
}

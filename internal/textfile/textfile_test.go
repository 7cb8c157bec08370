package textfile_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/textfile"
)

func TestToUTF8(t *testing.T) {
	for saved, want := range map[string]string{
		"":                              "",
		"a":                             "a",
		"\xff\xfe\xfd\xff":              "\ufffd",
		"\ufeff":                        "",
		"\ufeffä\r\n":                   "ä\r\n",
		"\ufffd\x00":                    "\ufffd\x00",
		"\xff\xfea\x00\x3d\xd8\x00\xde": "a😀",
		"\xfe\xff\x00a\xd8\x3d\xde\x00": "a😀",
	} {
		got, err := textfile.ToUTF8([]byte(saved))
		require.NoError(t, err, "%q", saved)
		require.Equal(t, want, string(got))
	}
}

func TestToUTF8NamesTheCause(t *testing.T) {
	for saved, want := range map[string]string{
		"a=1\nb=gr\xfc\xdfe\n":                  "invalid UTF-8 at line 2, column 5",
		"\ufeffa\xc3":                           "invalid UTF-8 at line 1, column 2",
		strings.Repeat("ä\n", 50000) + "ab\xff": "invalid UTF-8 at line 50001, column 3",
		"\xff\xfea\x00b":                        "invalid UTF-16",
		"\xff\xfe\x00\x00a\x00\x00\x00":         "invalid UTF-16",
	} {
		_, err := textfile.ToUTF8([]byte(saved))
		require.ErrorContains(t, err, want)
	}
}

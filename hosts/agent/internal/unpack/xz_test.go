package unpack

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/crc32"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

func xzOf(t *testing.T, content []byte, options ...string) []byte {
	if _, err := exec.LookPath("xz"); err != nil {
		t.Skip("xz is not installed")
	}
	cmd := exec.Command("xz", append([]string{"-0", "-T1"}, options...)...)
	cmd.Stdin = bytes.NewReader(content)
	out, err := cmd.Output()
	require.NoError(t, err)
	return out
}

func tarXZOf(t *testing.T, entries ...entry) []byte { return xzOf(t, tarOf(t, entries...)) }

func TestXZVariants(t *testing.T) {
	plain := tarOf(t, file("a", "text"))
	for _, archive := range [][]byte{
		xzOf(t, plain, "-T2", "--block-size=512"),
		xzOf(t, plain, "--check=sha256"),
		xzOf(t, plain, "--x86", "--lzma2=preset=0"),
		slices.Concat(xzOf(t, plain[:100]), make([]byte, 4), xzOf(t, plain[100:])),
	} {
		assertFile(t, filepath.Join(mustUnpack(t, archive), "a"), "text", 0o644)
	}
}

func TestXZDictionaryIsBounded(t *testing.T) {
	small := tarXZOf(t, file("a", "text"))
	large := slices.Clone(small)
	blockHeader := large[12:24]
	blockHeader[4] = 31 // a dictionary of 192 MiB
	binary.LittleEndian.PutUint32(blockHeader[8:], crc32.ChecksumIEEE(blockHeader[:8]))

	assertFails(t, large, errs.TooLarge, "limit of 128 MiB")
	assertFails(t, slices.Concat(small, large), errs.TooLarge, "limit of 128 MiB")
}

func TestFormatsWithLargeWindowsTakeTurns(t *testing.T) {
	content := file("a", "text")
	archives := [][]byte{tarXZOf(t, content), tarZstOf(t, content)}

	require.NoError(t, withLargeWindow(t.Context(), func() error {
		mustUnpack(t, tarGzOf(t, content))
		for _, archive := range archives {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			_, err := run(ctx, t, archive, Options{UID: -1, GID: -1})
			cancel()
			require.ErrorIs(t, err, context.DeadlineExceeded)
		}
		return nil
	}))

	for _, archive := range archives {
		mustUnpack(t, archive)
	}
}
